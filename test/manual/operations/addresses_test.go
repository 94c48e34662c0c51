//go:build integration

package operations

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

const (
	newAddresses = "c1.example.com:9095,c2.example.com:9095,c3.example.com:9095"
	newListener  = "listeners=CONTROLLER://$ON:9095"
	autoJoin     = "controller.quorum.auto.join.enable=true"
	voterPorts   = "highwater metadata-quorum describe --status | grep -o 'CONTROLLER://[^\"]*'"
)

// moveAllAtOnce stops the cluster, and gives all voters new addresses.
func (c *cluster) moveAllAtOnce(quorum string) {
	c.stop(1, 2, 3)
	c.stop(101, 102, 103)
	c.quorum = quorum
	for id := 1; id <= 3; id++ {
		c.configure(id)
		c.configure(100+id, newListener, autoJoin)
	}
}

func TestMovedVoters(t *testing.T) {
	c := withThreeControllers(t)
	c.moveAllAtOnce(threeControllers + "," + newAddresses)
	for id := 101; id <= 103; id++ {
		c.on(id)
		c.run("systemctl start --no-block highwater")
	}
	page := c.page("operations/quorum/move-controllers")
	c.on(101)
	page.Await("sudo grep", shows("address has changed"))

	c.stop(102, 103)
	c.configure(102)
	c.configure(103)
	c.start(102, 103, 1, 2, 3)
	page.Await("--status")

	for id := 102; id <= 103; id++ {
		c.configure(id, newListener)
		if id == 102 {
			page.Once("systemctl restart")
		} else {
			c.run("systemctl restart highwater")
		}
		c.await(fmt.Sprintf("%s | grep c%d.example.com:9095", voterPorts, id-100))
	}
	c.await("highwater doctor")
}

func TestMovedVotersWithoutOldAddresses(t *testing.T) {
	c := withThreeControllers(t)
	c.moveAllAtOnce("controller.quorum.bootstrap.servers=" + newAddresses)
	c.on(101)
	said := c.run(fmt.Sprintf("highwater quorum-recover --controller /etc/highwater/server.properties --lost none --force /var/lib/highwater/data %s/data %s/data", c.home(102), c.home(103)))
	if !strings.Contains(said, "provably complete") {
		t.Fatal(said)
	}
	for _, n := range c.nodes.ByID(102, 103) {
		c.check(os.RemoveAll(n.Data()))
		c.format(n.ID())
	}
	c.start(101, 102, 103, 1, 2, 3)
	c.await(voterPorts + " | grep -c :9095 | grep 3")
	c.awaitHealth()
	c.await("highwater get-offsets --topic orders | grep orders:0:10")
}
