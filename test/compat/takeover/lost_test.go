//go:build integration

package takeover

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var lostQuorums = flag.Int("lost-quorums", 0, "how many new quorums begin from a Kafka node that lost the two others during changes; 0: one")

// TestLostQuorum deletes the metadata logs of two out of three Kafka nodes. One new controller
// starts from the third node's copy, and Kafka's nodes should then find everything again.
func TestLostQuorum(t *testing.T) {
	d := unpack(t, "cluster-4.4", true)
	for _, id := range []int{1, 2} {
		if err := os.RemoveAll(filepath.Join(d.homes[id].logDirs()[0], "__cluster_metadata-0")); err != nil {
			t.Fatal(err)
		}
	}
	binary, err := peer.Binary()
	if err != nil {
		t.Fatal(err)
	}
	d.homes[1].open(t, peer.Kafka, "") // writes server.properties
	recover := func(args ...string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), binary, append(append([]string{"quorum-recover"}, args...), d.logDirs()...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return string(out)
	}
	before := d.files(t)
	if out := recover(); !strings.Contains(out, "may be missing: only 1 of the 3 controllers (1, 2, 3) are included") {
		t.Errorf("printed\n%s", out)
	}
	d.unchanged(t, before, "")
	recover("--yes", "--controller", filepath.Join(d.homes[1].path, "server.properties"))

	// As controllers, the other two could lead beside the new quorum.
	for _, h := range []*home{d.homes[2], d.homes[3]} {
		h.properties += fmt.Sprintf("\nprocess.roles=broker\nlisteners=PLAINTEXT://127.0.0.1:%d", h.broker)
		h.controller = 0
	}
	n := d.startTogether(t, peer.Kafka, quiet...)
	// The copy was not provably complete, so the operator confirms the configs.
	confirm := peer.Tool(peer.Highwater, "configs", "--bootstrap-server", n.Addr(), "--alter", "--entity-type", "brokers",
		"--entity-default", "--delete-config", "highwater.recovery.hold.deletions")
	if out, err := confirm.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	want, back := expected(t, "cluster-4.4.expect"), d.ask(t, n)
	sameRecords(t, want, back)
	sameOffsets(t, want, back, false)
	sameAdmin(t, want, back, "cluster", "features", "quotas", "scram", "acls")
	sameConfigs(t, want, back, "TOPIC", "BROKER", "GROUP", "CLIENT_METRICS")
	keepsGroups(t, want, back)
	for _, h := range d.ordered() {
		h.noComplaints(t, false)
	}
}

// changes are quotas and topics that a client creates at a steady rate.
type changes struct {
	mu    sync.Mutex           // guards the fields below
	acked map[string]time.Time // when the creation of a quota or topic was acknowledged
}

// change creates 50 objects per second until ctx ends. Every tenth object is a topic with three
// partitions, and the others are two quotas of a user.
func (c *changes) change(ctx context.Context, t *testing.T, addrs []string) {
	const workers = 5
	var wg sync.WaitGroup
	defer wg.Wait()
	for worker := range workers {
		cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...))
		if err != nil {
			t.Error(err)
			return
		}
		admin := kadm.NewClient(cl)
		wg.Go(func() {
			defer cl.Close()
			tick := time.NewTicker(time.Second * workers / 50)
			defer tick.Stop()
			for i := 0; ; i++ {
				select {
				case <-ctx.Done():
					return
				case <-tick.C:
				}
				name := fmt.Sprintf("lost-%d-%04d", worker, i) // no name is part of another
				var err error
				if i%10 == 0 {
					_, err = admin.CreateTopic(ctx, 3, 2, nil, name)
				} else {
					var altered kadm.AlteredClientQuotas
					altered, err = admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
						Entity: kadm.ClientQuotaEntity{{Type: "user", Name: &name}},
						Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1000}, {Key: "consumer_byte_rate", Value: 2000}},
					}})
					if err == nil {
						err = altered[0].Err
					}
				}
				if err == nil {
					c.mu.Lock()
					c.acked[name] = time.Now()
					c.mu.Unlock()
				}
			}
		})
	}
}

func (c *changes) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.acked)
}

// found returns the names of the objects that exist. Each must be complete.
func found(t *testing.T, n peer.Node) []string {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	topics, err := kadm.NewClient(cl).ListTopics(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	quotas, err := kadm.NewClient(cl).DescribeClientQuotas(t.Context(), false, []kadm.DescribeClientQuotaComponent{{Type: "user", MatchType: kmsg.QuotasMatchTypeAny}})
	if err != nil {
		t.Fatal(err)
	}
	names := topics.Names()
	for name, d := range topics {
		if strings.HasPrefix(name, "lost-") && len(d.Partitions) != 3 {
			t.Errorf("%s has %d partitions", name, len(d.Partitions))
		}
	}
	for _, q := range quotas {
		names = append(names, *q.Entity[0].Name)
		if len(q.Values) != 2 {
			t.Errorf("%s has the quotas %v", q.Entity, q.Values)
		}
	}
	return names
}

var mayMiss = regexp.MustCompile(`Changes after offset \d+ \((\S+)\) may be missing: only 1 of the 3 controllers \(1, 2, 3\) are included`)

// TestLostKafkaQuorum kills three Kafka nodes one after the other, during 50 metadata changes per
// second. From each of them, as if the two others were lost, quorum-recover begins a new quorum.
// Kafka must open it, and find everything that the node had.
func TestLostKafkaQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: TestLostQuorum recovers a recorded quorum")
	}
	seed := chooseSeed()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	for left := max(*lostQuorums, 1); left > 0; left -= 3 {
		cluster := peer.NewCluster(t, 3, peer.Options{Software: peer.Kafka, Properties: append(slices.Clone(quiet),
			fmt.Sprintf("metadata.log.max.record.bytes.between.snapshots=%d", 5000+rng.IntN(100_000)))})
		cluster.Start()
		nodes, addrs := cluster.Nodes, cluster.Addrs()
		c := &changes{acked: map[string]time.Time{}}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		done := make(chan struct{})
		go func() { c.change(ctx, t, addrs); close(done) }()
		grown := func(n int) {
			before := c.count()
			wait.Until(t, "more changes", func() bool { return c.count() >= before+n || ctx.Err() != nil })
		}
		grown(100 + rng.IntN(200))
		order := rng.Perm(3)
		for i, at := range order {
			cluster.Kill(nodes[at])
			if i == 0 {
				grown(1 + rng.IntN(50)) // the first one lacks changes
			}
		}
		cancel()
		<-done
		for _, at := range order[:min(left, 3)] {
			c.recover(t, nodes[at])
		}
	}
}

var activation = regexp.MustCompile(`(?m)^\[([^]]+)\] .*Performing controller activation`)

// recover begins a new quorum with what one node has, and checks it with Kafka.
func (c *changes) recover(t *testing.T, n peer.Node) {
	t.Helper()
	var held []byte
	for _, pattern := range []string{"*.log", "*.checkpoint"} {
		files, err := filepath.Glob(filepath.Join(n.Data(), "__cluster_metadata-0", pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			b, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			held = append(held, b...)
		}
	}
	own, err := os.ReadFile(n.Config())
	if err == nil {
		err = os.WriteFile(n.Config(), fmt.Appendf(own, "controller.quorum.voters=%d@%s\n", n.ID(), n.Controller()), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	said, err := peer.Tool(peer.Highwater, "quorum-recover", "--yes", "--controller", n.Config(), n.Data()).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	took := time.Since(begin)
	m := mayMiss.FindSubmatch(said)
	if m == nil {
		t.Fatalf("printed\n%s", said)
	}
	until, err := time.Parse(time.RFC3339Nano, string(m[1]))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Start(); err != nil {
		t.Fatal(err)
	}
	// The broker serves much later than the quorum, because it waits for its old session to end.
	served := time.Since(begin)
	line := activation.FindStringSubmatch(n.Output())
	if line == nil {
		t.Fatal("Kafka's controller did not become active")
	}
	active, err := time.ParseInLocation(time.DateTime, line[1], time.Local)
	if err != nil {
		t.Fatal(err)
	}
	now := found(t, n)
	lost := 0
	for name, at := range c.acked {
		if slices.Contains(now, name) {
			continue
		}
		lost++
		if bytes.Contains(held, []byte(name)) || at.Before(until) {
			t.Errorf("%s is missing; it was acknowledged at %v, and the copy reaches %v", name, at, until)
		}
	}
	t.Logf("node %d: quorum-recover took %v, Kafka's controller is active after %v, its broker serves after %v and has %d objects; it never had %d of those acknowledged", n.ID(), took.Round(time.Millisecond),
		active.Sub(begin).Round(time.Millisecond), served.Round(time.Millisecond), len(now), lost)
	if err := n.Kill(); err != nil {
		t.Fatal(err)
	}
}
