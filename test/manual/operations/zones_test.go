//go:build integration

package operations

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestLostZone(t *testing.T) {
	c := newCluster(t)
	c.quorum = threeControllers
	for n := 1; n <= 3; n++ {
		c.add(100+n, fmt.Sprint("broker.rack=zone-", n), "controller.quorum.auto.join.enable=true")
	}
	for n := 1; n <= 3; n++ {
		c.add(n, fmt.Sprint("broker.rack=zone-", n), "highwater.http.listener=http://$ON:9404")
	}
	c.await("highwater metadata-quorum describe --replication | grep -z 'Follower.*Follower'")
	c.createOrders()
	page := c.page("fix/lost-zone", sizes, vary(`active controller \d+`), vary(`in sync \[\d\]`))
	page.Await("--rack zone-3", shows("nodes 3, 103"))
	c.await(`curl -sS --fail-with-body 'b1.example.com:9404/safe/stop?rack=zone-3' | tr -d ' \n' | grep '"rack":"zone-1","nodes":.1,101.,"quorum":true'`)

	c.kill(3, 103)
	page.Await("doctor", fails, shows(`(?s)but writable: orders-0, orders-1, orders-2.*Controller 103 is not.*It is fenced`))
	c.write("orders", 2, 10, 11)
	page.Await("safe stop 1", fails)
	c.add(4, "broker.rack=zone-1")
	c.settle()
	page.Once("drain", shows("without rack zone-1"))
	page.Await("doctor", fails, shows(`without rack "zone-1"`))

	c.start(103, 3)
	c.awaitHealth()
	page.Once("balance")
	page.Await("--rack zone-1")
	page.Await("doctor")
}

func TestTopAndAcceptedOutage(t *testing.T) {
	c := withThreeControllers(t)
	c.create("clicks", "2")
	c.write("clicks", 0, 0, 100)
	reader := c.client(kgo.ConsumeTopics("clicks"))
	for n := 0; n < 100; {
		fetches := reader.PollFetches(t.Context())
		c.check(fetches.Err())
		n += fetches.NumRecords()
	}
	reader.Close()
	page := c.page("operations/monitoring/top", sizes)
	page.Await("top", shows(`SIZE\nclicks +1 +[1-9][\d.]* k?B +[1-9]`), shows(`orders +3 +[1-9][\d.]* k?B +0 B`))
	c.await("highwater top --by size --broker 2 --limit 1 | grep clicks-0")
	c.run(`highwater top --json --topic clicks | tr -d ' \n' | grep '"topics":.{"name":"clicks","partitions":1,"in":[1-9]'`)

	const roll = "highwater roll 2 --pause 1ms --lead-after 1ms --restart 'ssh {host} sudo systemctl restart highwater' "
	f := func(command string, wantStatus int, want string) {
		t.Helper()
		if out, status := c.sh.Run(t, command); status != wantStatus || !strings.Contains(out, want) {
			t.Fatalf("%s: status %d:\n%s", command, status, out)
		}
	}
	f(roll+"--accept-outage click", 2, `topic "click" does not exist`)
	f(roll+"--accept-outage orders", 1, "clicks-0 would go offline")
	c.await(roll + "--accept-outage clicks") // it rightly refuses to begin while a voter is slow

	c.add(4)
	c.create("thin", "4", "min.insync.replicas=2")
	c.write("thin", 0, 0, 10)
	f("highwater drain 4", 1, "accept the outage of thin with --accept-outage")
	f("highwater drain 4 --accept-outage thin", 0, "No replicas are left on broker 4.")
	c.run(`highwater top --topic thin | grep -E '^thin-0 +[123] +[123] +[1-9]'`) // its traffic has moved along
}
