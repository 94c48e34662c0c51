//go:build integration

package scenarios

import (
	"flag"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

var older = flag.String("older", "", "the absolute path of an older highwater binary, for TestUpgrade")

// TestUpgrade changes three combined nodes from an older binary to this one, node by node and under
// load, and back again. Without -short, they are upgraded once more, and then go to Kafka. Without
// -older, the older one is built from the last release.
func TestUpgrade(t *testing.T) {
	newer, err := peer.Binary()
	if err != nil {
		t.Fatal(err)
	}
	previous := *older
	if previous == "" {
		if previous, err = peer.Released(peer.LastRelease); err != nil {
			t.Fatal(err)
		}
	}
	eachELR(t, func(t *testing.T, elr bool) {
		c := newCluster(t, peer.Highwater, elr)
		ids := []int{1, 2, 3}
		c.place(ids...)
		// Each binary has to load snapshots that the other has written.
		c.set(c.voters(ids...), "metadata.log.max.record.bytes.between.snapshots=1000")
		for _, id := range ids {
			c.configure(id, combined)
			if out, err := exec.Command(previous, append([]string{"storage"}, c.formatArgs(id)...)...).CombinedOutput(); err != nil {
				t.Fatalf("format node %d: %v\n%s", id, err, out)
			}
			c.installer(previous)(id)
		}
		c.start(ids...)
		c.expect("brokers", "1,2,3")
		c.expect("elr", fmt.Sprint(elr))
		c.create("orders", "1:2:3,2:3:1,3:1:2")
		c.create("payments", "1:2:3")
		finish := c.load("orders", 3)
		var payments []string
		pay := func() {
			label := fmt.Sprint("step", len(payments))
			c.must("write payments " + label + " 10 transactional.id=shop")
			payments = append(payments, label+":0-9")
			c.expect("read payments 0", strings.Join(payments, " "))
		}
		pay()

		route := []func(id int){c.installer(newer), c.installer(previous)}
		if !testing.Short() {
			route = append(route, c.installer(newer), c.installKafka)
		}
		for _, install := range route {
			for _, id := range ids {
				c.stop(id)
				c.progress()
				install(id)
				c.start(id)
				c.expect("in-sync orders payments __consumer_offsets __transaction_state", "3 of 3")
				// Now each software leads a partition that the other follows.
				c.tool("leader-election --election-type preferred --all-topic-partitions")
				c.expect("state orders", "leader=1 isr=1,2,3; leader=2 isr=1,2,3; leader=3 isr=1,2,3")
				c.progress()
				pay()
			}
		}
		finish()
	})
}

// installer returns a function that gives a stopped node a binary of Highwater.
func (c *cluster) installer(binary string) func(id int) {
	return func(id int) { c.runWith(id, binary, "server-start", c.Node(id).Config()) }
}

// installKafka gives a stopped node to Kafka, with the same file.
func (c *cluster) installKafka(id int) {
	e := c.places[id]
	e.Software = peer.Kafka
	c.Open(e)
}
