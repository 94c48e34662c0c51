//go:build integration

package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

// TestBrokersComeAndGo adds a broker, restarts one and removes one, all under load.
func TestBrokersComeAndGo(t *testing.T) {
	play(t, func(c *cluster) {
		c.set("leader.imbalance.check.interval.seconds=1")
		c.addVoter(1)
		c.add(2)
		c.add(3)
		c.start(1, 2, 3)
		c.expect("brokers", "1,2,3")
		c.expect("elr", fmt.Sprint(c.elr))
		c.create("orders", "1:2:3,2:3:1")
		finish := c.load("orders", 2)
		addBroker(c)
		preferredLeaderReturns(c)
		removeBroker(c)
		finish()
	})
}

func addBroker(c *cluster) {
	c.add(101, "broker.rack=new")
	c.start(101)
	c.expect("brokers", "1,2,3,101")

	// Only the new broker has a rack, so the tool proposes a plan only if it may ignore racks.
	topics := filepath.Join(c.home, "topics.json")
	c.check(os.WriteFile(topics, []byte(`{"version":1,"topics":[{"topic":"orders"}]}`), 0o644))
	const generate = "reassign-partitions --generate --broker-list 1,2,3,101 --topics-to-move-json-file"
	c.until("refusal of --generate", func() (string, bool) {
		out, ok := c.try(generate, topics)
		return out, !ok && strings.Contains(out, "Not all brokers have rack information")
	})
	c.tool(generate, topics, "--disable-rack-aware")

	verify := c.execute(plan{"orders": {{1, 2, 101}, {2, 3, 101}}}, "--throttle", "50000000")
	c.expect("replicas orders", "[[1, 2, 101], [2, 3, 101]]")
	c.expect("state orders", "leader=1 isr=1,2,101; leader=2 isr=2,3,101")
	throttles := func(ofTopic, ofBrokers string) {
		c.expect("throttles TOPIC orders", ofTopic)
		for _, id := range []int{1, 2, 3, 101} {
			c.expect(fmt.Sprint("throttles BROKER ", id), ofBrokers)
		}
	}
	// The throttles outlast the move, until --verify removes them.
	throttles("follower.replicas=0:101,1:101 leader.replicas=0:1,0:2,0:3,1:1,1:2,1:3", "follower.rate=50000000 leader.rate=50000000")
	c.note(verify())
	throttles("", "")
	c.progress()
}

// preferredLeaderReturns needs no command to get a broker its partition back.
func preferredLeaderReturns(c *cluster) {
	c.stop(2)
	c.expect("state orders", "leader=1 isr=1,101; leader=3 isr=3,101")
	c.progress()
	c.start(2)
	c.expect("state orders", "leader=1 isr=1,2,101; leader=2 isr=2,3,101")
	c.progress()
}

// removeBroker uses highwater drain for Kafka too, which has no such tool.
func removeBroker(c *cluster) {
	c.until("drain", func() (string, bool) {
		return c.exec(peer.Highwater, "drain", "3", "--yes", "--bootstrap-server", c.servers)
	})
	c.until("broker 3 deletes its replica", func() (string, bool) {
		files, err := filepath.Glob(filepath.Join(c.Node(3).Data(), "orders-?"))
		c.check(err)
		return fmt.Sprint(files), len(files) == 0
	})
	c.stop(3)
	c.note(c.tool("cluster unregister --id 3"))
	c.expect("brokers", "1,2,101")
	c.expect("state orders", "leader=1 isr=1,2,101; leader=2 isr=1,2,101")
	c.expect("in-sync orders __consumer_offsets", "3 of 3")
}

// alone is the properties of a cluster with one node.
var alone = []string{"offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1"}

// TestStandaloneGrows begins with a node that was formatted with --standalone.
func TestStandaloneGrows(t *testing.T) {
	play(t, func(c *cluster) {
		c.place(1, 2, 3)
		c.configure(1, combined, append([]string{c.controllers(1)}, alone...)...)
		c.format(1, "--standalone")
		c.start(1)
		grow(c, false)
	})
}

// TestDevGrows begins with the node of highwater dev. Its counterpart is a Kafka node that is the
// only static voter.
func TestDevGrows(t *testing.T) {
	play(t, func(c *cluster) {
		c.place(1, 2, 3)
		n := c.Node(1)
		if c.software == peer.Highwater {
			dev := peer.Tool(peer.Highwater, "dev", "--dir", n.Home(), "--port", strconv.Itoa(c.places[1].Broker))
			c.check(dev.Err)
			c.runWith(1, dev.Args...)
		} else {
			c.configure(1, combined, append([]string{c.voters(1)}, alone...)...)
			c.format(1)
		}
		c.start(1)
		if !c.elr {
			c.tool("features disable --feature eligible.leader.replicas.version")
		}
		grow(c, true)
	})
}

// grow follows docs/operations/maintenance/one-to-three.md under load. Then the first node dies, to
// show that nothing depends on it any more.
func grow(c *cluster, static bool) {
	c.expect("elr", fmt.Sprint(c.elr))
	c.tool("topics --create --if-not-exists --topic orders --partitions 3")
	c.tool("topics --create --if-not-exists --topic payments")
	c.must("write payments old 10 transactional.id=shop")
	finish := c.load("orders", 3)

	if static {
		c.note(c.tool("features upgrade --feature kraft.version=1"))
	}
	c.id = strings.TrimSpace(strings.TrimPrefix(c.tool("cluster cluster-id"), "Cluster ID:"))
	c.set(c.controllers(1, 2, 3))
	for _, id := range []int{2, 3} {
		c.configure(id, combined)
		c.format(id, "--no-initial-controllers")
	}
	c.start(2, 3)
	c.expect("brokers", "1,2,3")
	c.expect("voters", "1")
	for _, id := range []int{2, 3} {
		c.until("add a controller", func() (string, bool) {
			// An attempt that timed out may still succeed.
			out, ok := c.try("metadata-quorum --command-config", c.Node(id).Config(), "add-controller")
			return out, ok || strings.Contains(out, "DuplicateVoterException")
		})
		c.progress()
	}
	c.expect("voters", "1,2,3")

	topics := []string{"orders", "payments", "__consumer_offsets", "__transaction_state"}
	p := plan{}
	for _, topic := range topics {
		for range c.replicas(topic) {
			p[topic] = append(p[topic], []int{1, 2, 3})
		}
	}
	verify := c.execute(p, "--throttle", "50000000")
	verify()
	inSync := "in-sync " + strings.Join(topics, " ")
	c.expect(inSync, "3 of 3")
	c.note(c.tool("configs --alter --entity-type brokers --entity-default --add-config min.insync.replicas=2"))
	c.alter("__transaction_state", "min.insync.replicas=2")
	c.until("balance", func() (string, bool) {
		return c.exec(peer.Highwater, "balance", "--leaders-only", "--yes", "--bootstrap-server", c.servers)
	})
	c.progress()

	c.kill(1)
	c.expect(inSync, "2 of 3")
	c.progress()
	c.must("write payments new 10 transactional.id=shop")
	c.expect("read payments 0", "old:0-9 new:0-9")

	c.configure(1, combined)
	c.runWith(1)
	c.start(1)
	c.expect(inSync, "3 of 3")
	c.expect("voters", "1,2,3")
	finish()
}
