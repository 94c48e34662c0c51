//go:build integration

package operations

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/test/manual"
)

func TestTopicAndSettings(t *testing.T) {
	c := started(t, 3)
	page := c.page("applications/topics", vary(`Leader: \d Replicas: \d,\d,\d Isr: \d,\d,\d`))
	page.Once("--create --topic orders")
	c.settle()
	page.Await("--describe", shows(`(?s)(Isr: \d,\d,\d.*){6}`))
	page.Once("--create --topic prices")
	page.Once("--add-config")
	page.Await("--describe", shows("2592000000"))
	page.Once("--partitions 12")
	page.Await("--describe", shows("PartitionCount: 12"))

	producer := c.client(kgo.ClientID("checkout"))
	c.check(producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("order")}).FirstErr())
	traffic := vary(`kgo/\S+ .* 0 ms/s`)
	c.page("applications/settings", traffic, vary(`[\d.]+ [kM]?B/s`)).Await("clients", shows("checkout"))
}

// oneBroker returns a cluster whose tools know only its broker. The tools would sometimes warn
// about a second address.
func oneBroker(t *testing.T) *cluster {
	c := started(t, 1)
	c.sh.Prelude += "\nexport HIGHWATER_BOOTSTRAP_SERVER=b1.example.com:9092"
	return c
}

// lagColumns change from one moment to the next.
var lagColumns = []manual.Option{vary(`(>=)?\b(\d+[hms])+\b`), vary(`growing|steady|shrinking|unknown`)}

func TestReduceLag(t *testing.T) {
	c := oneBroker(t)
	c.create("orders", "1,1")
	c.write("orders", 1, 0, 10)
	c.run("highwater console-consumer --topic orders --group shop --from-beginning --max-messages 10")
	c.write("orders", 0, 0, 300)

	ctx, stop := context.WithCancel(t.Context())
	slow, speedUp := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	consumer := c.client(kgo.ConsumerGroup("shop"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	running.Go(func() {
		for ctx.Err() == nil {
			records := consumer.PollRecords(ctx, 1).Records()
			if slow.Err() == nil {
				time.Sleep(500 * time.Millisecond) // the work
			}
			consumer.CommitRecords(ctx, records...)
		}
	})
	page := c.page("applications/consumer-lag", lagColumns...)
	page.Await("lag", shows("orders-0 .* slow"), manual.VaryColumns("OFFSET", "RECORDS"))
	speedUp()
	page.Await("lag", shows("Nothing waits"))
}

func TestResetOffsets(t *testing.T) {
	c := oneBroker(t)
	c.create("orders", "1,1", "retention.ms=-1")
	producer := c.client(kgo.RecordDeliveryTimeout(0)) // it would count from the old timestamps
	for partition := range int32(2) {
		for minute := range 10 {
			record := &kgo.Record{Topic: "orders", Partition: partition, Timestamp: time.Date(2025, 1, 31, 14, minute, 0, 0, time.UTC)}
			c.check(producer.ProduceSync(t.Context(), record).FirstErr())
		}
	}
	c.run("highwater console-consumer --topic orders --group shop --from-beginning --max-messages 20")

	page := c.page("applications/reset-offsets")
	page.Await("--state", shows("Empty"))
	for _, part := range []string{"--export", "cat", "--to-datetime", "--to-offset", "--shift-by", "--to-earliest", "--execute", "--describe", "--from-file"} {
		page.Once(part)
	}
}

func TestPoisonRecord(t *testing.T) {
	c := oneBroker(t)
	c.create("orders", "1,1")
	c.write("orders", 0, 0, 10)
	c.write("orders", 1, 0, 10)
	const consume = "highwater console-consumer --topic orders --group shop --from-beginning --max-messages "
	c.run(consume + "20")
	producer := c.client()
	for i, value := range []string{`{"id":1010,"total":`, `{"id":1011,"total":25}`, `{"id":1012,"total":40}`} {
		record := &kgo.Record{Topic: "orders", Key: fmt.Append(nil, 1010+i), Value: []byte(value),
			Headers: []kgo.RecordHeader{{Key: "source", Value: []byte("checkout")}}}
		c.check(producer.ProduceSync(t.Context(), record).FirstErr())
	}

	page := c.page("applications/poison-record", lagColumns...)
	page.Await("lag", shows("no-members"))
	page.Once("cat -v", manual.AnyOrder()) // the count doesn't go through the pipe
	page.Once("> poison.bin")
	page.Once("--create")
	c.settle()
	page.Once("base64")
	page.Once("--topic orders-dead")
	c.run("highwater console-consumer --topic orders-dead --from-beginning --max-messages 1 | base64 -d | cmp - poison.bin")
	page.Once("--dry-run")
	page.Once("--execute")
	c.run(consume + "2")
	page.Await("lag", shows("Nothing waits"))
}
