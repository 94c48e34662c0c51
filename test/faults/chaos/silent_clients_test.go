//go:build system

package chaos

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/test/peer"
)

var (
	silentClientRounds = flag.Int("silent-clients", 0, "how often TestSilentClients freezes a node, and how often it drops a node's packets")
	silentDefaults     = flag.Bool("silent-defaults", false, "leave the clients of TestSilentClients at their default settings")
)

// TestSilentClients measures how long clients with the settings in failover.md take to follow when
// a node falls silent that leads their partitions and coordinates their groups. In every second
// round, the node is the active controller too. Without -silent-clients, it only reads the page.
func TestSilentClients(t *testing.T) {
	pairs := documentedPairs(t)
	if *silentClientRounds == 0 || !inNetwork(t, 3) {
		return
	}
	rng := random(t)
	took := map[string][]time.Duration{}
	for _, fault := range []string{"frozen", "dropped"} {
		for round := range *silentClientRounds {
			t.Run(fault, func(t *testing.T) {
				active := round%2 == 1
				for what, d := range followSilence(t, rng, pairs, fault, active) {
					what = fmt.Sprintf("%s, %s, active controller %v", what, fault, active)
					took[what] = append(took[what], d.Round(10*time.Millisecond))
				}
			})
		}
	}
	for _, what := range slices.Sorted(maps.Keys(took)) {
		t.Logf("%s: %s of %v", what, spread(took[what]), took[what])
	}
}

// documentedPairs reads the table of settings in failover.md. Its columns are the library, the
// settings for producers and consumers, and those only for producers.
func documentedPairs(t *testing.T) (pairs []clientPair) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/applications/failover.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n### Shorter timeouts\n")
	settings := func(cells string) string {
		if *silentDefaults {
			return ""
		}
		return strings.Join(regexp.MustCompile(`[\w.]+=\w+`).FindAllString(cells, -1), " ")
	}
	for _, row := range regexp.MustCompile(`(?m)^\| (\S+) [^|]*\|([^|]*=[^|]*)\|([^|]*)\|$`).FindAllStringSubmatch(section, -1) {
		p := clientPair{library: row[1], name: row[1], producer: settings(row[2] + row[3]), consumer: settings(row[2])}
		pairs = append(pairs, p)
		if p.library != "franz-go" {
			p.name, p.consumer = p.name+" with group.protocol=consumer", p.consumer+" group.protocol=consumer"
			pairs = append(pairs, p)
		}
	}
	if len(pairs) != 5 {
		t.Fatalf("failover.md should have the settings of three libraries: %v", pairs)
	}
	return pairs
}

// followSilence starts a cluster and the clients, and silences a node. It returns how long each
// client took to write, to read and to commit again.
func followSilence(t *testing.T, rng *rand.Rand, pairs []clientPair, fault string, active bool) map[string]time.Duration {
	c := newClusterAt(t, places(3), "min.insync.replicas=2")
	victim := c.activeController()
	if victim == nil {
		t.Fatal("there is no active controller")
	}
	if !active {
		victim = c.Nodes[victim.ID()%3]
	}
	c.coordinateAt(victim)
	c.topics = nil
	libraries := map[string]map[string]clientPair{}
	for i, p := range pairs {
		name := fmt.Sprintf("%s-%d", p.library, i)
		createReplicated(t, victim.Addr(), name, partitions, 3)
		c.topics = append(c.topics, name)
		if libraries[p.library] == nil {
			libraries[p.library] = map[string]clientPair{}
		}
		libraries[p.library][name] = p
	}
	c.await(3)

	j := &journal{}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	for library, its := range libraries {
		wg.Go(func() { j.fail(runPairs(ctx, library, its, c.Addrs(), j)) })
	}
	_, err := j.await(c.topics)
	c.must(err)
	pause(time.Duration(rng.IntN(3000)) * time.Millisecond) // anywhere between two heartbeats
	defer c.silence(victim, fault)()
	times, err := j.await(c.topics)
	if err != nil && *silentDefaults {
		t.Log(err) // a member may wait for so long that it loses its session
	} else if err != nil {
		t.Error(err)
	}
	took := map[string]time.Duration{}
	for a, d := range times {
		took[pairs[slices.Index(c.topics, a.topic)].name+": "+a.verb] = d
	}
	return took
}

// silence freezes a node, or drops its packets, until end is called or the test has ended.
func (c *cluster) silence(n peer.Node, fault string) (end func()) {
	if fault == "frozen" {
		c.Freeze(n)
		return func() { c.Thaw(n) }
	}
	// These rules are in the node's namespace, so that they apply to the clients' packets too.
	enter := places(len(c.Nodes))[n.ID()-1].Exec
	c.must(nft("table ip dark {\nchain in { type filter hook input priority 0; policy drop; }\n"+
		"chain out { type filter hook output priority 0; policy drop; }\n}\n", enter...))
	end = sync.OnceFunc(func() { c.must(nft("delete table ip dark\n", enter...)) })
	c.t.Cleanup(end)
	return end
}

// coordinateAt makes a node the coordinator of all groups.
func (c *cluster) coordinateAt(n peer.Node) {
	c.t.Helper()
	id := int32(n.ID())
	offsets := peer.NewTopic("__consumer_offsets", -1, -1, "cleanup.policy=compact")
	offsets.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{id, id%3 + 1, (id+1)%3 + 1}}}
	a, err := call(n.Addr(), peer.CreateTopics(offsets), 4)
	c.must(err)
	c.must(kerr.ErrorForCode(a.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode))
}

// activity is one thing that a pair of clients does: write, read or commit.
type activity struct{ topic, verb string }

// journal notes when clients first complete something that they began after a given moment.
type journal struct {
	ignored []activity

	mu    sync.Mutex // guards the fields below
	since time.Time
	first map[activity]map[int32]time.Duration // by partition, counted from since
	// latest and longest are the last time that each partition was used, and its longest pause.
	latest, longest map[usage]time.Duration
	err             error
}

type usage struct {
	activity
	partition int32
}

func (j *journal) note(a activity, partition int32, began time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if first := j.first[a]; first != nil && first[partition] == 0 && began.After(j.since) {
		first[partition] = time.Since(j.since)
	}
	u, now := (usage{a, partition}), time.Since(j.since)
	if j.latest != nil {
		j.longest[u], j.latest[u] = max(j.longest[u], now-j.latest[u]), now
	}
}

// longestPauses returns the longest pause of each activity since reset, in any partition.
func (j *journal) longestPauses() map[activity]time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	pauses := map[activity]time.Duration{}
	for a := range j.first {
		for p := range int32(partitions) {
			if a.verb != "commit" || p == 0 {
				u := (usage{a, p})
				pauses[a] = max(pauses[a], j.longest[u], time.Since(j.since)-j.latest[u])
			}
		}
	}
	return pauses
}

func (j *journal) fail(err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.err = errors.Join(j.err, err)
}

// await waits until the clients of each topic have written a new record to each partition, have
// read it, and have committed. It returns how long each of these took. A client's error ends the
// wait.
func (j *journal) await(topics []string) (map[activity]time.Duration, error) {
	j.reset(topics)
	for end := time.Now().Add(90 * time.Second); ; pause(20 * time.Millisecond) {
		took, missing, err := j.result()
		if err == nil && len(missing) > 0 && time.Now().Before(end) {
			continue
		}
		if len(missing) > 0 {
			err = errors.Join(err, fmt.Errorf("still waiting for %v", missing))
		}
		return took, err
	}
}

func (j *journal) reset(topics []string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.since, j.first = time.Now(), map[activity]map[int32]time.Duration{}
	j.latest, j.longest = map[usage]time.Duration{}, map[usage]time.Duration{}
	for _, name := range topics {
		for _, verb := range []string{"write", "read", "commit"} {
			if a := (activity{name, verb}); !slices.Contains(j.ignored, a) {
				j.first[a] = map[int32]time.Duration{}
			}
		}
	}
}

func (j *journal) result() (took map[activity]time.Duration, missing []activity, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	took = map[activity]time.Duration{}
	for a, first := range j.first {
		if len(first) == partitions || (a.verb == "commit" && len(first) > 0) {
			took[a] = slices.Max(slices.Collect(maps.Values(first)))
		} else {
			missing = append(missing, a)
		}
	}
	return took, missing, j.err
}
