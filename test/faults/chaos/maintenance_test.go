//go:build integration

package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/wait"
)

func (c *cluster) fill(name string, records int) {
	c.t.Helper()
	c.expectTool(fmt.Sprintf("producer-perf-test --topic %s --num-records %d --record-size 1000 --throughput -1", name, records), 0)
}

// placement counts the replicas and the leaders of each node.
func (c *cluster) placement() string {
	c.t.Helper()
	c.await(2)
	m, err := c.describe()
	if err != nil {
		c.t.Fatal(err)
	}
	var replicas, leaders [3]int
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			leaders[p.Leader-1]++
			for _, id := range p.Replicas {
				replicas[id-1]++
			}
		}
	}
	return fmt.Sprint(replicas, leaders)
}

// TestMaintenanceMoves drains a broker, with an interruption, and fills it again.
func TestMaintenanceMoves(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "broker.heartbeat.interval.ms=200", "offsets.topic.replication.factor=2", "offsets.topic.num.partitions=1")
	c.awaitTool("topics --create --topic "+topic+" --replica-assignment 1:2,2:3,3:1,1:3,2:1,3:2", 0)
	c.await(2)
	c.fill(topic, 2000)
	c.awaitTool("safe drain 3", 0, "Yes, it is safe to drain broker 3.")
	c.expectTool("drain 9 --yes", 2, "node 9 is not a broker")
	c.expectTool("drain 2 3 --yes --force", 1, "lower the replication factor")
	c.expectTool("drain 3", 1, "Plan: reassign 4 partitions", "Nothing was changed")
	c.expectTool("drain 3 --dry-run --yes", 0, "Nothing was changed")

	// The tool is killed after its first moves have begun. Wherever that hits, a second run ends
	// the work, and removes the throttle without being asked to.
	first := c.operate("drain 3 --yes --parallel 1 --throttle 50000000")
	first.await("0 of 4 partitions done")
	_ = first.cmd.Process.Kill() // on a busy machine, it may have ended
	first.wait()
	c.awaitTool("drain 3 --yes", 0, "No replicas are left on broker 3.")
	for _, kind := range []string{"topics", "brokers"} {
		wait.Until(t, "the end of the throttles on "+kind, func() bool {
			r := c.operate("configs --describe --entity-type " + kind)
			return r.ends(0) && !strings.Contains(r.output, "throttled")
		})
	}
	createReplicated(t, c.Nodes[0].Addr(), "later", 6, 2)
	c.topics = append(c.topics, "later")
	if got := c.placement(); !strings.HasPrefix(got, "[12 12 0]") {
		t.Fatalf("replicas and leaders after the drain: %s", got)
	}
	c.expectTool("drain 3 --undo --yes", 0)
	c.awaitTool("balance --yes --throttle 50000000", 0, "Removed the throttle.")
	if got := c.placement(); got != "[8 8 8] [4 4 4]" {
		t.Fatalf("replicas and leaders after balancing: %s", got)
	}
	c.awaitTool("balance", 0, "There is nothing to do.")
	if r := c.operate("console-consumer --from-beginning --max-messages 2000 --formatter org.apache.kafka.tools.consumer.NoOpMessageFormatter --topic " + topic); !r.ends(0, "2000 messages") {
		t.Fatal("records are missing")
	}

	// A dead broker can be drained, too.
	if err := c.Nodes[2].Kill(); err != nil {
		t.Fatal(err)
	}
	c.expectTool("drain 3 --yes", 0, "Broker 3 is down", "No replicas are left on broker 3.")
	if got := c.placement(); !strings.HasPrefix(got, "[12 12 0]") {
		t.Fatalf("replicas and leaders without broker 3: %s", got)
	}
}

// TestMaintenanceRoll restarts a cluster under load, and then asks about it without one node.
func TestMaintenanceRoll(t *testing.T) {
	c := newCluster(t, "min.insync.replicas=2")
	changes := c.operate("run-class kafka.tools.IsrChangeDetector")
	changes.await("Watching")
	fromLog := startTool(t, "isr-changes", "--bootstrap-controller", c.Nodes[0].Controller()+","+c.Nodes[1].Controller())
	fromLog.await("Watching")
	l := c.load([]kind{fast})
	c.awaitTool("safe stop 1", 0, "Yes, it is safe to stop node 1.", "without node 2, the controllers would lose their majority")

	c.roll(0, func(node int) {
		m, err := c.view(c.Nodes[node])
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range m.Topics[0].Partitions {
			if len(p.ISR) < 3 {
				t.Errorf("node %d is restarted while partition %d has the ISR %v", node+1, p.Partition, p.ISR)
			}
		}
	})
	l.end()
	// Each node has left and joined the ISR. No change is missing, although the controller changed.
	for _, changes := range []*toolRun{changes, fromLog} {
		for epoch := 1; epoch <= 6; epoch++ {
			if rest, _ := changes.next(c.topics[0] + "-0: "); !strings.HasSuffix(rest, fmt.Sprint("partition epoch ", epoch)) {
				t.Fatalf("change %d is %q", epoch, rest)
			}
		}
		changes.interrupt()
	}

	if err := c.Nodes[2].Kill(); err != nil {
		t.Fatal(err)
	}
	safe, minISR, roll := c.operate("safe stop 2"), c.operate("safe min-isr 3 --json"), c.operate("roll --yes --restart", "false {id}")
	if !safe.ends(1, "No, it is not safe", "majority", "-0 would stop accepting writes") || !minISR.ends(1, `"kind":"no-writes"`) || !roll.ends(1, "Broker 3 is down and is left out.", "Refused.") {
		t.Error("a dangerous step was not refused right after a kill")
	}
	c.awaitTool("roll 3 --dry-run --restart {id}", 0, "Node 3 is not in service. If it doesn't run, start it first.")
	c.awaitTool("doctor", 1, "Broker 3 has 6 replicas out of sync", "It is fenced", "Controller 3 is not in sync")
}

// TestMaintenanceOwnMinISR lets the leader need one in-sync replica, while its follower would need
// two.
func TestMaintenanceOwnMinISR(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "min.insync.replicas=2")
	c.awaitTool("topics --create --topic "+topic+" --replica-assignment 1:2", 0)
	if r := startTool(t, "features", "--bootstrap-server", c.Nodes[0].Addr(), "disable", "--feature", "eligible.leader.replicas.version"); !r.ends(0) {
		t.Fatal(r.output)
	}
	c.awaitTool("configs --alter --broker 1 --add-config min.insync.replicas=1", 0)
	c.awaitTool("safe stop 2", 0, "Yes, it is safe")
	c.expectTool("safe stop 1", 1, "would stop accepting writes")
}

// TestMaintenanceVerification changes one byte of a follower's log.
func TestMaintenanceVerification(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.awaitTool("topics --create --topic "+topic+" --replica-assignment 1:2:3", 0)
	c.await(3)
	c.fill(topic, 100)
	verify := func() string {
		r := startTool(t, "replica-verification", "--broker-list", c.Nodes[0].Addr(), "--time", "-2", "--report-interval-ms", "0", "--max-wait-ms", "50")
		r.await("max lag is 0 for partition " + topic + "-0 at offset 100 among 1 partitions")
		r.interrupt()
		return r.output
	}
	if strings.Contains(verify(), "unmatched") {
		t.Error("equal replicas don't match")
	}
	f, err := os.OpenFile(filepath.Join(c.Nodes[2].Data(), topic+"-0", "00000000000000000000.log"), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte{0}, 500); err != nil {
		t.Fatal(err)
	}
	if out := verify(); strings.Count(out, "unmatched checksum") != 1 || !strings.Contains(out, "replica 3's checksum") {
		t.Error("the damage was not found")
	}
}

// roll checks its rights with an election for no partitions. That must not count as one for all.
func TestMaintenanceDryRollElectsNobody(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "auto.leader.rebalance.enable=false")
	c.awaitTool("topics --create --topic "+topic+" --replica-assignment 1:2:3", 0)
	if err := c.Nodes[0].Stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	c.awaitTool("doctor", 0, "All replicas and controllers are in sync.")
	c.awaitTool("roll --dry-run --restart {id}", 0, "Nothing was changed")
	c.awaitTool("leader-election --election-type preferred --all-topic-partitions", 0, "Successfully completed leader election")
}
