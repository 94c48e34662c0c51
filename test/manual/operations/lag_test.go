//go:build integration

package operations

import "testing"

func TestLag(t *testing.T) {
	c := started(t, 3, "log.retention.check.interval.ms=200", "log.initial.task.delay.ms=0", "group.initial.rebalance.delay.ms=0")
	c.createOrders()
	const consume = "highwater console-consumer --topic orders --group shop --from-beginning --max-messages "
	c.run(consume + "30")
	c.write("orders", 0, 10, 40)
	times, trend := vary(`(>=)?\b(\d+[hms])+\b`), vary(`growing|steady`)

	page := c.page("runbooks/consumer-lag", vary(` on(, and client .*")?;`), times, trend)
	page.Await("lag", shows("no-members"))
	c.run(consume + "30")
	page.Await("lag", shows("Nothing waits"))

	c.write("orders", 0, 40, 100)
	c.run("highwater configs --alter --topic orders --add-config retention.ms=1")
	page = c.page("runbooks/unread-records", times, trend)
	page.Await("lag", shows("40 to 99"))
	page.Once("retention.ms")
	page.Once("--to-earliest")
	page.Await("lag", shows("orders-0 +100"))
}
