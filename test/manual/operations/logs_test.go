//go:build integration

package operations

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestLogs(t *testing.T) {
	c := started(t, 1)
	c.create("orders", "1", "retention.ms=604800000")
	c.create("prices", "1", "cleanup.policy=compact")
	c.write("orders", 0, 0, 10)
	c.await("highwater configs --alter --topic orders --add-config retention.ms=3600000")
	for _, to := range []string{"latest", "earliest"} {
		c.await("highwater consumer-groups --group billing --topic orders --reset-offsets --execute --to-" + to)
	}
	careless := c.client(kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
	c.check(careless.ProduceSync(t.Context(), &kgo.Record{Topic: "prices"}).FirstErr())

	changes := c.page("operations/monitoring/who-changed-what")
	c.on(firstController)
	changes.Await("alter-config", shows("3600000"))
	c.on(1)
	changes.Await("reset-offsets", shows(`old="10"`))
	changes.Await("refused records", shows("prices-0"))

	requests := c.section("operations/monitoring/slow-requests", "Log every request")
	requests.Once("--add-config")
	c.write("orders", 0, 10, 11)
	// A sync that ends at once leaves nothing to wait for.
	requests.Await("grep", shows("orders-0"), vary(`waitMs=\d+( waitedFor=replicas)?|(Ms|correlation)=\d+|remote=\S+|software=\S+|TopicID:[^,]+`))
	requests.Once("--delete-config")
}
