//go:build system

package chaos

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var hintsMatrix = flag.Duration("hints-matrix", 0, "how long TestHintsMatrix freezes a node")

// TestHintsWithRacks freezes the coordinator of a Java 3.9 consumer with client.rack. It must go on
// reading from the healthy leaders, in the round of hints before the fencing and in the one after.
// Its timeouts are longer than the test, so a rebalance would stop it for good.
func TestHintsWithRacks(t *testing.T) {
	t.Parallel()
	if peer.Software(*brokerFlag) != peer.Highwater {
		t.Skip("Kafka gives no hints")
	}
	if !inNetwork(t, 3) {
		return
	}
	c, victim, survivors := newRackedCluster(t, true)
	c.coordinateAt(victim)
	c.createLedBy("racked", survivors...)
	c.await(3)
	c.restoreLeaders()

	j := &journal{ignored: []activity{{"racked", "commit"}}}
	pair := clientPair{producer: noProducer, consumer: "client.rack=rack1 request.timeout.ms=600000 session.timeout.ms=600000"}
	defer runAll(t, c, j, map[string]map[string]clientPair{"Java 3.9.2": {"racked": pair}})()
	progress := func() {
		t.Helper()
		_, err := j.await(c.topics)
		c.must(err)
	}
	progress()
	c.restoreLeaders()
	defer c.silence(victim, "frozen")()
	wait.For(t, "the fencing", func() error { return c.leads(survivors[0], waitsForFencing) })
	pause(time.Second) // a rebalance would have begun by now, unless the machine is slow
	progress()
}

// waitsForFencing has two replicas. So it causes a second round of hints when its leader is fenced.
const waitsForFencing = "two-replicas"

// newRackedCluster has a rack for each node. The victim isn't the active controller.
func newRackedCluster(t *testing.T, hints bool) (c *cluster, victim peer.Node, survivors []peer.Node) {
	c, _ = newHintingCluster(t, hintedSetup{nodes: 3, racks: true, hintsOff: !hints})
	active := c.activeController()
	if active == nil {
		t.Fatal("there is no active controller")
	}
	victim = c.Nodes[active.ID()%3]
	survivors = []peer.Node{active, c.Nodes[victim.ID()%3]}
	c.createAssigned(waitsForFencing, []int32{int32(victim.ID()), int32(active.ID())})
	c.topics = nil
	return c, victim, survivors
}

func (c *cluster) createAssigned(name string, replicas ...[]int32) {
	c.t.Helper()
	topic := peer.NewTopic(name, -1, -1)
	for p, ids := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: ids})
	}
	a, err := call(c.Nodes[0].Addr(), peer.CreateTopics(topic), 4)
	c.must(err)
	c.must(kerr.ErrorForCode(a.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode))
}

// createLedBy adds a topic to c.topics that has replicas on all three nodes.
func (c *cluster) createLedBy(name string, leaders ...peer.Node) {
	c.t.Helper()
	var replicas [][]int32
	for p := range partitions {
		id := int32(leaders[p%len(leaders)].ID())
		replicas = append(replicas, []int32{id, id%3 + 1, (id+1)%3 + 1})
	}
	c.createAssigned(name, replicas...)
	c.topics = append(c.topics, name)
}

// leads returns an error unless a node knows that it leads the first partition of a topic.
func (c *cluster) leads(n peer.Node, topic string) error {
	one := *c
	one.topics = []string{topic}
	m, err := one.view(n)
	if err != nil {
		return err
	}
	if parts := m.Topics[0].Partitions; len(parts) == 0 || parts[0].Leader != int32(n.ID()) {
		return fmt.Errorf("%s has the partitions %+v", topic, parts)
	}
	return nil
}

// runAll runs the pairs of each library until stop is called. franz-go writes for those that have
// no producer.
func runAll(t *testing.T, c *cluster, j *journal, libraries map[string]map[string]clientPair) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for library, pairs := range libraries {
		wg.Go(func() { j.fail(runPairs(ctx, library, pairs, c.Addrs(), j)) })
		for name, p := range pairs {
			if p.producer == noProducer {
				wg.Go(func() { j.fail(franzWrite(ctx, name, clientPair{}, c.Addrs(), j)) })
			}
		}
	}
	return func() { cancel(); wg.Wait() }
}

// TestHintsMatrix freezes a node under the oldest and the newest release of each library that gets
// hints, with and without client.rack. No client may pause for longer with hints than without, and
// all must go on after the node's return.
func TestHintsMatrix(t *testing.T) {
	if *hintsMatrix == 0 {
		t.Skip("needs -hints-matrix")
	}
	if !inNetwork(t, 3) {
		return
	}
	const noise = 2 * time.Second
	for _, role := range []string{"coordinator", "bystander"} {
		pauses := map[bool]map[activity]time.Duration{}
		for _, hints := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s-hints-%v", role, hints), func(t *testing.T) { pauses[hints] = longestPauses(t, role == "coordinator", hints) })
		}
		for _, a := range slices.SortedFunc(maps.Keys(pauses[true]), func(a, b activity) int { return strings.Compare(a.topic+a.verb, b.topic+b.verb) }) {
			with, without, report := pauses[true][a], pauses[false][a], t.Logf
			if with > without+noise {
				report = t.Errorf
			}
			report("%s, %s %s: %.1f s with hints, %.1f s without", role, a.topic, a.verb, with.Seconds(), without.Seconds())
		}
	}
}

// matrixPairs returns the pairs by library and topic. The frozen node leads no partition of a topic
// whose name ends in "healthy".
func matrixPairs() map[string]map[string]clientPair {
	libraries := map[string]map[string]clientPair{}
	for _, library := range []string{"Java 3.9.0", "Java", "librdkafka 2.10.0", "librdkafka", "franz-go"} {
		libraries[library] = map[string]clientPair{}
		for _, variant := range []string{"plain", "rack", "new-plain", "new-rack"} {
			var p clientPair
			rack, newProtocol := strings.HasSuffix(variant, "rack"), strings.HasPrefix(variant, "new")
			switch {
			case library == "franz-go" && newProtocol:
				continue
			case library == "franz-go" && rack:
				p.options = []kgo.Opt{kgo.Rack("rack1")}
			case rack:
				p.consumer = "client.rack=rack1"
			}
			if newProtocol {
				p.consumer += " group.protocol=consumer"
			}
			name := strings.ReplaceAll(library, " ", "-") + "-" + variant
			libraries[library][name+"-healthy"] = p
			if strings.HasPrefix(library, "Java") {
				p.producer = noProducer // it would wait for the frozen node, and leave nothing to read
			}
			libraries[library][name+"-spread"] = p
		}
	}
	return libraries
}

// longestPauses returns the longest time for which each client left a partition unused.
func longestPauses(t *testing.T, coordinates, hints bool) map[activity]time.Duration {
	c, victim, survivors := newRackedCluster(t, hints)
	if coordinates {
		c.coordinateAt(victim)
	} else {
		c.coordinateAt(survivors[0])
	}
	libraries := matrixPairs()
	for _, pairs := range libraries {
		for name := range pairs {
			if strings.HasSuffix(name, "healthy") {
				c.createLedBy(name, survivors...)
			} else {
				c.createLedBy(name, c.Nodes...)
			}
		}
	}
	c.await(3)
	j := &journal{}
	defer runAll(t, c, j, libraries)()
	progress := func() {
		t.Helper()
		c.restoreLeaders()
		_, err := j.await(c.topics)
		c.must(err)
	}
	progress()
	progress() // starting the clients may have moved leaders

	j.reset(c.topics)
	thaw := c.silence(victim, "frozen")
	pause(*hintsMatrix)
	pauses := j.longestPauses()
	thaw()
	progress()
	return pauses
}
