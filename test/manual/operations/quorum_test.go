//go:build integration

package operations

import (
	"os"
	"regexp"
	"testing"

	"github.com/highwater/highwater/test/manual"
)

const (
	threeControllers = "controller.quorum.bootstrap.servers=c1.example.com:9093,c2.example.com:9093,c3.example.com:9093"
	addController    = "highwater metadata-quorum --command-config /etc/highwater/server.properties add-controller"
)

var (
	combined = []string{"process.roles=broker,controller", "listeners=PLAINTEXT://$ON:9092,CONTROLLER://$ON:9093"}
	// Any voter may lead, and the observers come in any order.
	replication = manual.VaryColumns("NodeId", "LogEndOffset", "Lag")
	threeVoters = shows(`(?s)Leader.*Follower.*Follower(.*Observer){3}`)
)

// withThreeControllers returns the cluster of the production guide, with the topic orders.
func withThreeControllers(t *testing.T, brokerProperties ...string) *cluster {
	c := newCluster(t)
	c.quorum = threeControllers
	for id := 101; id <= 103; id++ {
		c.add(id, "controller.quorum.auto.join.enable=true")
	}
	for id := 1; id <= 3; id++ {
		c.add(id, brokerProperties...)
	}
	c.await("highwater metadata-quorum describe --replication | grep -z 'Follower.*Follower'")
	c.createOrders()
	return c
}

func TestVoters(t *testing.T) {
	c := newCluster(t)
	c.quorum = threeControllers
	form := c.page("operations/quorum/form", replication)
	form.Once("random-uuid")
	c.configure(101)
	form.Once("--standalone")
	c.start(101)
	for _, id := range []int{1, 2, 3, 102} {
		c.add(id)
	}
	c.await(addController)

	page := c.page("operations/quorum/add-controller", replication)
	c.configure(103)
	page.Once("format")
	page.Once("systemctl start")
	page.Await("describe", shows(`103 .*Observer`))
	page.Await("add-controller")
	form.Await("describe", threeVoters)

	page = c.page("operations/quorum/remove-controller", replication)
	page.Await("safe")
	voters := page.Await("describe", threeVoters)
	c.fillIn("DIRECTORY_ID", regexp.MustCompile(`(?m)^103\s+(\S+)`).FindStringSubmatch(voters)[1])
	page.Once("--controller-id")
}

func TestStoppedQuorum(t *testing.T) {
	c := withThreeControllers(t)
	c.kill(102, 103)
	page := c.page("runbooks/quorum-lost")
	page.Await("doctor", fails, shows("No active controller"))
	c.on(102)
	page.Once("systemctl start")
	c.start(103)
	page.Await("--status", vary(`: \d+$`))
	c.awaitHealth()
}

func TestLostQuorum(t *testing.T) {
	c := withThreeControllers(t)
	c.kill(102, 103)
	for _, n := range c.nodes.ByID(102, 103) {
		c.check(os.RemoveAll(n.Data()))
	}
	for id := 1; id <= 3; id++ {
		c.on(id)
		c.await("ls /var/lib/highwater/data/*-checkpoint")
	}
	c.stop(101, 1, 2, 3)
	page := c.page("fix/quorum-loss", replication)
	c.on(101)
	page.Once("for host")
	page.Once("quorum-recover", vary(`\d+ \d+ \S+Z( best)?`), vary(`offset \d+`)) // any copy may be the best
	c.on(102)
	page.Once("format")
	c.format(103)
	c.start(101, 102, 103, 1, 2, 3)
	page.Await("doctor", fails, shows(`^Retention and compaction are off.*\n.*\nExamined.*\n$`))
	page.Once("--delete-config")
	page.Await("describe", threeVoters)
	page.Await("doctor")
	c.await("highwater get-offsets --topic orders | grep orders:0:10")
}

// The guide's steps for a static quorum, on three combined nodes of which one is left.
func TestLostStaticQuorum(t *testing.T) {
	c := newCluster(t)
	c.quorum = "controller.quorum.voters=1@b1.example.com:9093,2@b2.example.com:9093,3@b3.example.com:9093"
	for id := 1; id <= 3; id++ {
		c.configure(id, combined...)
		c.format(id)
	}
	c.start(1, 2, 3)
	c.createOrders()
	c.kill(1, 2, 3)

	c.quorum = "controller.quorum.voters=1@b1.example.com:9093"
	c.configure(1, combined...)
	c.run("highwater quorum-recover --controller /etc/highwater/server.properties --lost 2,3 /var/lib/highwater/data")
	for id := 2; id <= 3; id++ {
		c.check(os.RemoveAll(c.nodes.Node(id).Data()))
		c.configure(id)
		c.format(id)
	}
	c.start(1, 2, 3)
	c.run("highwater configs --alter --entity-type brokers --entity-default --delete-config highwater.recovery.hold.deletions")
	c.awaitHealth()

	page := c.page("operations/quorum/dynamic-quorum")
	page.Await("upgrade")
	page.Await("describe", shows("FinalizedVersionLevel: 1"), vary(`Epoch: \d+`))
	c.quorum = "controller.quorum.bootstrap.servers=b1.example.com:9093,b2.example.com:9093,b3.example.com:9093"
	for id := 1; id <= 3; id++ {
		c.configure(id, combined...)
		c.run("systemctl restart highwater")
		c.awaitHealth()
	}
	for id := 2; id <= 3; id++ {
		c.on(id)
		c.await(addController)
	}
	c.await("highwater doctor")
	c.await("highwater safe stop 1 && highwater get-offsets --topic orders | grep orders:0:10")
}
