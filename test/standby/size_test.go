//go:build integration

package standby

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

var size = flag.Int("partitions", 0, "how many partitions TestLargeSwitch has")

// TestLargeSwitch switches a pair with a record in each of many partitions, and back.
func TestLargeSwitch(t *testing.T) {
	if *size == 0 {
		t.Skip("needs -partitions")
	}
	const perTopic = 1000
	a, b := newSite(t, 0, 1, peer.Options{}), newSite(t, 1, 1, peer.Options{})
	start(a, b)
	b.Await("standby follow --yes --source "+a.Servers(), 0)
	for i := range *size / perTopic {
		a.Create(fmt.Sprint("t", i), perTopic)
	}
	writeAll := func(offset int64) {
		c := a.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
		defer c.Close()
		for i := range *size / perTopic {
			var records []*kgo.Record
			for n := range int32(perTopic) {
				records = append(records, &kgo.Record{Topic: fmt.Sprint("t", i), Partition: n})
			}
			must.Succeed(t, c.ProduceSync(a.Patient(), records...).FirstErr())
			for _, r := range records {
				if r.Offset != offset {
					t.Fatalf("%s-%d goes on at offset %d, want %d", r.Topic, r.Partition, r.Offset, offset)
				}
			}
		}
	}
	writeAll(0)
	for i := range int64(2) {
		b.catchUp()
		began := time.Now()
		b.Run("standby switch --yes", 0, "is the primary")
		t.Logf("the command took %v", time.Since(began).Round(time.Millisecond))
		a, b = b, a
		writeAll(i + 1)
	}
}
