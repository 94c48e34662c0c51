//go:build integration

package scenarios

import (
	"fmt"
	"slices"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

// TestRackFails loses one of three racks, and replaces it. Rack 1 has the brokers 10 and 11, rack 2
// has 20 and 21, and so on. Node 10 is also the controller.
func TestRackFails(t *testing.T) {
	play(t, func(c *cluster) {
		c.start(slices.Concat(c.addRack(1), c.addRack(2), c.addRack(3))...)
		c.expect("brokers", "10,11,20,21,30,31")
		c.expect("elr", fmt.Sprint(c.elr))
		c.tool("topics --create --if-not-exists --topic orders --partitions 6 --replication-factor 3 --config min.insync.replicas=2")
		finish := c.load("orders", 6)
		const inSync = "in-sync orders __consumer_offsets"
		c.expect(inSync, "3 of 3")

		p := plan{"orders": c.replicas("orders"), "__consumer_offsets": c.replicas("__consumer_offsets")}
		for topic, assignment := range p {
			for i, replicas := range assignment {
				if r := slices.Sorted(slices.Values(replicas)); r[0]/10 != 1 || r[1]/10 != 2 || r[2]/10 != 3 {
					c.t.Fatalf("%s-%d is not in all racks: %v", topic, i, replicas)
				}
				replicas[slices.Index(replicas, slices.Max(replicas))] += 10 // from rack 3 to 4
			}
		}

		c.kill(30, 31)
		c.expect(inSync, "2 of 3")
		c.progress()

		c.start(c.addRack(4)...)
		c.expect("brokers", "10,11,20,21,40,41")
		c.expect(inSync, "2 of 3") // nothing moves by itself
		verify := c.execute(p)
		c.note(verify())
		c.expect(inSync, "3 of 3")

		// Now another rack may fail.
		c.kill(20, 21)
		c.expect(inSync, "2 of 3")
		finish()
	})
}

// addRack prepares two brokers, and returns the nodes to start. Kafka's two share one process.
func (c *cluster) addRack(rack int) []int {
	first, second, property := 10*rack, 10*rack+1, fmt.Sprint("broker.rack=rack-", rack)
	if rack == 1 {
		c.addVoter(first, property)
	} else {
		c.add(first, property)
	}
	c.add(second, property)
	if c.software == peer.Highwater {
		return []int{first, second}
	}
	java, err := peer.Java("java/Rack.java", c.Node(first).Config(), c.Node(second).Config())
	c.check(err)
	c.runWith(second, java.Args...)
	return []int{second}
}
