//go:build system

package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/highwater/highwater/internal/testkit/history"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// groups lists the groups that copy records. The franz-go groups are named after their protocol.
// Long runs also include a group of Java clients, which uses either of the first two protocols.
var groups = []string{"consumer", "classic", "eager"}

// TestHistory records the operations of producers, copiers and readers while nodes and clients are
// killed, paused and disconnected, and disks lose power, fill up and slow down. It then looks for
// the anomalies defined in package history. Each group copies the same topic in transactions. Every
// committed record should have exactly one copy in each target.
func TestHistory(t *testing.T) {
	if *faults > 0 {
		groups = append(groups, "java")
	}
	if *hintedHistory {
		kinds = append(kinds, hintedSilence)
	}
	nodes := 3
	if *together {
		nodes, kinds = regionSize, append(kinds, featureKinds...)
		if !*tieredHistory {
			nodes, kinds = 2*regionSize, append(kinds, standbyKinds...)
		}
	}
	if !inNetwork(t, nodes) {
		return
	}
	s := newScene(t, random(t), places(nodes))
	topics := []string{"in"}
	for _, name := range groups {
		topics = append(topics, "out-"+name)
	}
	for _, name := range topics {
		createReplicated(t, s.Nodes[0].Addr(), name, partitions, 3, topicConfigs(name)...)
	}
	for _, r := range s.regions {
		r.topics = topics
		r.await(3)
	}

	s.start(job{Role: "write", Name: "writer-1", To: "in"})
	s.start(job{Role: "write", Name: "writer-2", To: "in"})
	s.start(job{Role: "transact", Name: "transactor-1", To: "in"})
	s.start(job{Role: "transact", Name: "transactor-2", To: "in"})
	s.start(job{Role: "read", Name: "reader", From: strings.Join(topics, ",")})
	for i, name := range groups {
		protocol := name
		if name == "java" {
			protocol = groups[s.rng.IntN(2)]
		} else {
			s.start(job{Role: "follow", Name: "follower-" + name, From: "in", Group: "follow-" + name, Protocol: name})
		}
		for m := range 2 {
			s.start(job{Role: "copy", Name: fmt.Sprintf("copier-%s-%d", name, m), From: "in", To: "out-" + name, Group: "copy-" + name, Protocol: protocol,
				Static: m == 0 && i%2 == 0, Java: name == "java"})
		}
	}
	for _, name := range groups { // every group must work before the first fault
		s.awaitCommitted("copy-"+name, map[int32]int64{0: 1})
	}
	planned, happened := schedule(s.rng), map[string]int{}
	if *hintedHistory {
		planned = append(planned, hintedSilence) // a restart resets the counters of hints
	}
	var backup *backupRun
	if *backedUp {
		backup = s.startBackup()
	}
	healStore := s.troubleStore()
	for _, f := range planned {
		begin := time.Now()
		if len(s.regions) > 1 && s.rng.IntN(3) == 0 {
			s.region = s.regions[1]
		}
		what := f.happen(s)
		s.region = s.regions[0]
		t.Logf("%s: %s, for %v", f.name, what, time.Since(begin).Round(time.Millisecond))
		happened[f.name]++
		pause(time.Duration(s.rng.IntN(2000)) * time.Millisecond)
		s.committed("copy-" + groups[s.rng.IntN(len(groups))])
	}
	healStore()
	s.await(3) // a disk that was slow or full must prove itself first

	s.stop("write", "transact")
	stopped := time.Now()
	last := s.readBack("in")
	for _, name := range groups {
		s.awaitCommitted("copy-"+name, last)
		if name != "java" {
			s.awaitCommitted("follow-"+name, last)
		}
	}
	t.Logf("all groups had caught up %v after the last record", time.Since(stopped).Round(time.Millisecond))
	s.stop("copy", "follow", "read")
	var copies []history.Copy
	for _, to := range topics[1:] {
		s.readBack(to)
		copies = append(copies, history.Copy{From: "in", To: to})
	}
	s.report()
	ops := s.recording.Ops()
	found := history.Check(ops, copies...)
	for i, a := range found {
		if i == 30 {
			t.Errorf("… %d anomalies in all", len(found))
			break
		}
		t.Error(a)
	}
	counts := map[string]int{}
	for _, op := range ops {
		counts[fmt.Sprintf("%s %s", op.Kind, op.Result)]++
	}
	t.Logf("%d operations: %v", len(ops), counts)
	t.Logf("%d anomalies after %d faults:", len(found), len(planned))
	for _, k := range kinds {
		t.Logf("%4d %s", happened[k.name], k.name)
	}
	if *hintedHistory {
		s.expectHints(`library="franz-go",hint="alias"`)
	}
	if *together {
		s.checkCopies(ops)
	}
	if backup != nil {
		backup.check()
	}
	s.Stop(s.allNodes()...)
	if s.store != nil {
		s.checkStore() // the local logs begin at different offsets
	} else if !*together {
		s.compare()
	}
}

// topicConfigs returns the configs of one of the clients' topics.
func topicConfigs(name string) []string {
	switch {
	case *together && name == compactedTopic:
		return []string{"cleanup.policy=compact"}
	case *tieredHistory:
		return tieredTopics
	}
	return []string{"segment.bytes=1048576"}
}

// shuffledNodes returns the nodes in random order.
func (s *scene) shuffledNodes() (nodes []peer.Node) {
	for _, i := range s.rng.Perm(len(s.Nodes)) {
		nodes = append(nodes, s.Nodes[i])
	}
	return nodes
}

// coordinator returns the node that coordinates a random group or transactional ID.
func (s *scene) coordinator() (peer.Node, string) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
	defer cancel()
	var found kadm.FindCoordinatorResponses
	name := fmt.Sprintf("copier-%s-%d", groups[s.rng.IntN(len(groups))], s.rng.IntN(2))
	if s.rng.IntN(2) == 0 {
		found = s.admin.FindTxnCoordinators(ctx, name)
	} else {
		name = "copy-" + groups[s.rng.IntN(len(groups))]
		found = s.admin.FindGroupCoordinators(ctx, name)
	}
	if c, ok := found[name]; ok && c.Err == nil && c.NodeID > 0 {
		return s.byID(c.NodeID), "the coordinator of " + name
	}
	return s.shuffledNodes()[0], "without a known coordinator"
}

// victim returns a random node, or one with a special role.
func (s *scene) victim() (peer.Node, string) {
	switch s.rng.IntN(4) {
	case 0:
		if n := s.activeController(); n != nil {
			return n, fmt.Sprintf("node %d, the active controller", n.ID())
		}
	case 1, 2:
		if s.region == s.regions[0] { // a standby has no coordinators
			n, why := s.coordinator()
			return n, fmt.Sprintf("node %d, %s", n.ID(), why)
		}
	}
	n := s.shuffledNodes()[0]
	return n, fmt.Sprintf("node %d", n.ID())
}

// byRole returns the active controller, if there is one, and then the others in random order.
func (s *scene) byRole() []peer.Node {
	nodes := s.shuffledNodes()
	if n := s.activeController(); n != nil {
		return append([]peer.Node{n}, except(nodes, n)...)
	}
	return nodes
}

// upTo returns a random duration below the limit.
func (s *scene) upTo(limit time.Duration) time.Duration {
	return time.Duration(s.rng.Int64N(int64(limit)))
}

// pauseNode pauses a node's process and calls during before resuming it.
func (s *scene) pauseNode(n peer.Node, d time.Duration, during func()) {
	s.Freeze(n)
	pause(d)
	during()
	s.Thaw(n)
}

// restart starts a node that was killed or stopped. With Kafka, the clients are paused until then,
// because a JVM that competes with them for two processors may need minutes.
func (s *scene) restart(n peer.Node) {
	s.t.Helper()
	if n.Software() == peer.Kafka {
		for _, p := range s.clients {
			s.must(p.cmd.Process.Signal(syscall.SIGSTOP))
			defer func() { s.must(p.cmd.Process.Signal(syscall.SIGCONT)) }()
		}
	}
	_, err := n.Start()
	s.must(err)
}

// faultKind is a type of fault in a cluster or its clients.
type faultKind struct {
	name  string
	times int // number of occurrences in a deck
	// happen injects one fault, ends it, and returns its description.
	happen func(*scene) string
}

// hintedSilence gives the nodes their leaders back first, because only lost leaders cause hints.
var hintedSilence = faultKind{"silence with hints", 12, func(s *scene) string {
	s.restoreLeaders()
	pause(2 * time.Second)
	n, who := s.victim()
	end := s.silence(n, []string{"frozen", "dropped"}[s.rng.IntN(2)])
	pause(3*time.Second + s.upTo(2*time.Second))
	end()
	return who
}}

// kinds is the deck that a long run deals its faults from. Two fifths of them are kills.
var kinds = append([]faultKind{
	{"kill of a node", 4, func(s *scene) string {
		n, who := s.victim()
		s.must(n.Kill())
		pause(s.upTo(2 * time.Second))
		s.restart(n)
		return who
	}},
	{"kill of a client", 3, func(s *scene) string {
		c := s.client()
		s.kill(c)
		pause(s.upTo(500 * time.Millisecond))
		s.start(c.job)
		return c.Name
	}},
	// The restarted client gets a new coordinator, which may not know how the previous run ended.
	{"kill of a client and a node", 3, func(s *scene) string {
		c := s.client()
		n, who := s.victim()
		s.kill(c)
		s.must(n.Kill())
		s.start(c.job)
		pause(s.upTo(2 * time.Second))
		s.restart(n)
		return c.Name + " and " + who
	}},
	{"pause of a node", 1, func(s *scene) string {
		n, who := s.victim()
		s.pauseNode(n, s.upTo(5*time.Second), func() {})
		return who
	}},
	// The node wakes up while the others are deciding about it.
	{"pause of a node around the silence", 1, func(s *scene) string {
		n, who := s.victim()
		s.pauseNode(n, silence-400*time.Millisecond+s.upTo(time.Second), func() {})
		return who
	}},
	// Two nodes must agree without the paused one, and one of the two has just been restarted.
	{"pause of a node, kill of another", 1, func(s *scene) string {
		n, who := s.victim()
		other := except(s.shuffledNodes(), n)[0]
		s.pauseNode(n, s.upTo(2*time.Second), func() {
			s.must(other.Kill())
			pause(s.upTo(time.Second))
		})
		s.restart(other)
		return fmt.Sprintf("%s, and node %d", who, other.ID())
	}},
	{"pause of a client", 1, func(s *scene) string {
		c := s.client()
		s.must(c.cmd.Process.Signal(syscall.SIGSTOP))
		pause(s.upTo(9 * time.Second)) // the session timeout is 6 s
		s.must(c.cmd.Process.Signal(syscall.SIGCONT))
		return c.Name
	}},
	{"cut in one direction", 1, func(s *scene) string {
		nodes, cuts := s.shuffledNodes(), oneWay(s.rng)
		for i, c := range cuts {
			cuts[i] = cut{nodes[c.from-1].ID(), nodes[c.to-1].ID()}
		}
		return s.cut(cuts)
	}},
	{"cut between two brokers", 1, func(s *scene) string {
		nodes := s.byRole()
		return s.cut(between(nodes[1:2], nodes[2:]))
	}},
	{"cut from the active controller", 1, func(s *scene) string {
		nodes := s.byRole()
		return s.cut(between(nodes[1:2], nodes[:1]))
	}},
	{"isolation of a node", 1, func(s *scene) string {
		n, who := s.victim()
		return who + " " + s.cut(between([]peer.Node{n}, except(s.Nodes, n)))
	}},
	{"election of the preferred leaders", 1, func(s *scene) string {
		ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
		defer cancel()
		_, err := s.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, nil)
		return fmt.Sprintf("error %v", err)
	}},
	{"restart of all nodes in turn", 1, func(s *scene) string {
		for _, n := range s.Nodes {
			s.must(n.Stop())
			s.restart(n)
			s.await(3)
		}
		return ""
	}},
	{"reassignment", 1, (*scene).reassign},
}, diskKinds...)

// schedule returns the faults that the flags ask for, in random order.
func schedule(rng *rand.Rand) (out []faultKind) {
	switch {
	case *faults > 0:
		return deal(rng, *faults)
	case *eachFault > 0:
		out = slices.Repeat(kinds, *eachFault)
	default:
		out = append(deal(rng, 4), diskKinds...)
	}
	rng.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out
}

// deal returns n faults. Every deck contains each kind as many times as it specifies.
func deal(rng *rand.Rand, n int) (out []faultKind) {
	for len(out) < n {
		var deck []faultKind
		for _, k := range kinds {
			deck = append(deck, slices.Repeat([]faultKind{k}, k.times)...)
		}
		rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		out = append(out, deck...)
	}
	return out[:n]
}

// client returns a random client.
func (s *scene) client() *process {
	return s.clients[slices.Sorted(maps.Keys(s.clients))[s.rng.IntN(len(s.clients))]]
}

func (s *scene) cut(cuts []cut) string {
	err := apply(cuts...)
	pause(silence/2 + s.upTo(4*time.Second))
	s.must(errors.Join(err, apply()))
	return fmt.Sprint(cuts)
}

// reassign removes a replica from a partition and then adds it back. The other two replicas may
// swap places, so the partition may get a different preferred leader. Half of the partitions belong
// to coordinators.
func (s *scene) reassign() string {
	s.t.Helper()
	topic, partition := s.topics[s.rng.IntN(len(s.topics))], int32(s.rng.IntN(partitions))
	if s.rng.IntN(2) == 0 {
		topic, partition = coordinatorTopics[s.rng.IntN(2)], int32(s.rng.IntN(coordinatorPartitions))
	}
	var to []int32
	for _, n := range s.shuffledNodes() {
		to = append(to, int32(n.ID()))
	}
	for _, replicas := range [][]int32{to[:2], {to[1], to[0], to[2]}} {
		var moves kadm.AlterPartitionAssignmentsReq
		moves.Assign(topic, partition, replicas)
		wait.For(s.t, fmt.Sprintf("the move of %s-%d to %v", topic, partition, replicas), func() error {
			ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
			defer cancel()
			a, err := s.admin.AlterPartitionAssignments(ctx, moves)
			if err != nil {
				return err
			}
			return a.Error()
		})
		pause(s.upTo(time.Second)) // an incomplete reassignment may get the next target
	}
	return fmt.Sprintf("%s-%d by way of %v", topic, partition, to[:2])
}
