//go:build integration

package millions

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/test/peer"
)

var (
	partitions = flag.Int("partitions", 2000, "the number of partitions")
	brokers    = flag.Int("brokers", 10, "the number of brokers with replicas; each round uses up two")
	rounds     = flag.Int("rounds", 1, "how often each event is measured")
	warmUps    = flag.Int("warm-ups", 0, "the rounds before those, which let a JVM compile its code")
	kafka      = flag.Int("kafka", 0, "the number of Kafka's controllers; 0 leaves Kafka out")
	kafkaHeap  = flag.String("kafka-heap", "6g", "the largest heap of each")
	profiles   = flag.String("profiles", "", "a directory for perf's recordings of the active controller")
)

// figures is one column of the table. All times but that of failover are CPU times.
type figures struct {
	creation, empty, fencing, shutdown, failover, takeover samples
	peakMiB                                                int
}

// TestMillions fails only if an event doesn't have its effect. The times depend on the machine.
func TestMillions(t *testing.T) {
	if 2*(*warmUps+*rounds)+3 > *brokers {
		t.Fatalf("-brokers must be at least %d for these rounds", 2*(*warmUps+*rounds)+3)
	}
	var ours, theirs figures
	t.Run("highwater", func(t *testing.T) { ours = run(start(t, peer.Highwater, 3)) })
	if *kafka > 0 {
		t.Run("kafka", func(t *testing.T) { theirs = run(start(t, peer.Kafka, *kafka)) })
	}
	var table strings.Builder
	row := func(name, goal string, ours, theirs any) {
		fmt.Fprintf(&table, "| %s | %v | %v | %s |\n", name, ours, theirs, goal)
	}
	row(fmt.Sprintf("%d partitions on %d brokers", *partitions, *brokers), "goal for two million on 200", "Highwater", "Kafka")
	row("---", "---", "---", "---")
	row("CPU to create them", "", ours.creation, theirs.creation)
	row("CPU to fence and unfence a broker without replicas", "10 ms", ours.empty, theirs.empty)
	row(fmt.Sprintf("CPU to fence one with %d replicas", 3**partitions / *brokers), "300 ms", ours.fencing, theirs.fencing)
	row("CPU for its controlled shutdown", "500 ms", ours.shutdown, theirs.shutdown)
	row("from a kill of the active controller to the next committed change", "1000 ms", ours.failover, theirs.failover)
	row("CPU of its successor meanwhile", "", ours.takeover, theirs.takeover)
	row("peak memory of a controller, MiB", "1024", ours.peakMiB, theirs.peakMiB)
	t.Log("\n" + table.String())
}

func run(c *cluster) (f figures) {
	c.addBrokers(*brokers)
	f.creation = samples{c.measure("creation", *partitions, func() { c.fill(*partitions) })}
	c.addBrokers(1)
	empty := c.brokers[*brokers]
	for round := range *warmUps + *rounds {
		// A broker never rejoins its ISRs, so each event needs another one.
		crashing, leaving := c.brokers[2*round], c.brokers[2*round+1]
		const flaps = 20
		f.empty = append(f.empty, c.measure("empty", 2*flaps, func() {
			for range flaps {
				c.grant(empty, toBeFenced)
				c.grant(empty, toServe)
			}
		})/flaps)
		f.fencing = append(f.fencing, c.measure("fencing", crashing.replicas, func() { c.grant(crashing, toBeFenced) }))
		c.grant(crashing, toServe)
		for i, b := range c.brokers { // Kafka forgets how far a broker has read when it unfences it
			if hasLeft := i%2 == 1 && i < 2*round; !hasLeft {
				c.grant(b, toServe)
			}
		}
		f.shutdown = append(f.shutdown, c.measure("shutdown", leaving.replicas, func() {
			c.heartbeat(leaving, toShutDown) // moves its leaders
			c.grant(leaving, toShutDown)
		}))
	}
	f.empty, f.fencing, f.shutdown = f.empty[*warmUps:], f.fencing[*warmUps:], f.shutdown[*warmUps:]
	for round := range *rounds {
		for _, n := range c.Nodes {
			f.peakMiB = max(f.peakMiB, c.peakMiB(n))
		}
		if len(c.Nodes) >= 3 {
			wall, cpu := c.failOver(fmt.Sprint("after-failover-", round))
			f.failover, f.takeover = append(f.failover, wall), append(f.takeover, cpu)
		}
	}
	return f
}

// grant sends a heartbeat whose wish the controller must grant.
func (c *cluster) grant(b broker, w wish) {
	c.t.Helper()
	if !c.heartbeat(b, w) {
		c.t.Fatalf("the controller has refused wish %d of broker %d", w, b.id)
	}
}

// failOver kills the active controller, creates a topic, and then starts that controller again. It
// returns the time until the topic existed, and the CPU time of the successor until then.
func (c *cluster) failOver(topic string) (wall, cpu time.Duration) {
	c.quorum()
	old := c.Nodes[c.active]
	var before []time.Duration
	for _, n := range c.Nodes {
		before = append(before, c.cpu(n))
	}
	began := time.Now()
	c.Kill(old)
	c.create(peer.NewTopicOn(topic, []int32{c.brokers[*brokers-1].id}))
	wall, cpu = time.Since(began), c.cpu(c.Nodes[c.active])-before[c.active]
	c.Start(old)
	c.rest()
	return wall, cpu
}
