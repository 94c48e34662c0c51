//go:build integration

package mirror

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var backlog = flag.Int("backlog", 768, "how many MiB TestMemory writes while the target is down")

// memoryBound is the most resident memory that a mirror may ever have, in MiB.
const memoryBound = 256

// TestMemory writes much more to the source than the mirror may hold, while the target is down.
// Half of the data is compressed very well, so a small fetch becomes many records.
func TestMemory(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, m mode) {
		b := newBed(t, m, 1, "B.session.timeout.ms=60000")
		b.a.createTopic(orders, partitions)
		l := b.link(b.a, orders, b.b, "A."+orders)
		mirror := b.startMirror()
		b.a.produce(orders, 100, "before")
		l.awaitCopy()
		must.Succeed(t, b.b.Nodes[0].Kill())

		value := make([]byte, 16<<10)
		rand.NewChaCha8([32]byte{}).Read(value[:len(value)/10])
		for half, codec := range []kgo.CompressionCodec{kgo.Lz4Compression(), kgo.NoCompression()} {
			producer, err := b.a.NewClient(kgo.ProducerBatchCompression(codec))
			must.Succeed(t, err)
			defer producer.Close()
			for mib := range *backlog / 2 {
				var records []*kgo.Record
				for i := range 1 << 20 / len(value) {
					records = append(records, &kgo.Record{Topic: orders, Key: fmt.Append(nil, half, mib, i), Value: value})
				}
				must.Succeed(t, producer.ProduceSync(t.Context(), records...).FirstErr())
			}
		}
		wait.For(t, "the mirror to stop reading", func() error {
			before := procValue(t, mirror, "io", "rchar:")
			pause(time.Second)
			if n := procValue(t, mirror, "io", "rchar:") - before; n > 1<<20 {
				return fmt.Errorf("it has read %d bytes in a second", n)
			}
			return nil
		})
		down := procValue(t, mirror, "status", "VmHWM:") >> 10

		b.b.Start()
		l.verify()
		peak := procValue(t, mirror, "status", "VmHWM:") >> 10
		t.Logf("with a backlog of %d MiB, the mirror had at most %d MiB while the target was down, and %d MiB afterwards", *backlog, down, peak)
		if peak > memoryBound {
			t.Errorf("that is more than %d MiB", memoryBound)
		}
	})
}

// A batch that is over the budget is fetched again without the pause for a failed fetch. That pause
// would outlast this test.
func TestNoPauseOverBudget(t *testing.T) {
	t.Parallel()
	b := newBed(t, atLeastOnce, 1, "B.producer.buffer.memory=1048576", "A.consumer.retry.backoff.ms=3600000", "emit.heartbeats.enabled=false")
	b.a.createTopic(orders, partitions)
	producer, err := b.a.NewClient(kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must.Succeed(t, err)
	defer producer.Close()
	for i := range int32(4 * partitions) {
		r := &kgo.Record{Topic: orders, Partition: i % partitions, Key: fmt.Append(nil, i), Value: make([]byte, 300<<10)}
		must.Succeed(t, producer.ProduceSync(t.Context(), r).FirstErr())
	}
	l := b.link(b.a, orders, b.b, "A."+orders)
	b.startMirror()
	l.verify()
}

// procValue returns the number after a label in one of the kernel's files about a process.
func procValue(t *testing.T, n peer.Node, file, label string) (value int64) {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", n.PID(), file))
	must.Succeed(t, err)
	_, rest, _ := strings.Cut(string(text), label)
	_, err = fmt.Sscan(rest, &value)
	must.Succeed(t, err)
	return value
}
