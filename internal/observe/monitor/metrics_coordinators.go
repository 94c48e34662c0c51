package monitor

import (
	"time"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordloop"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/observe"
)

var groupEventNames = [group.NumEvents]string{
	group.OffsetCommitted:   "offset-commit",
	group.OffsetDeleted:     "offset-deletion",
	group.OffsetExpired:     "offset-expiration",
	group.ClassicRebalance:  "group-completed-rebalance",
	group.ConsumerRebalance: "consumer-group-rebalance",
	group.ShareRebalance:    "share-group-rebalance",
	group.StreamsRebalance:  "streams-group-rebalance",
}

// CountGroupEvent is for group.Options.Count. The counts outlive the shards.
func (m *Monitor) CountGroupEvent(e group.Event, n int) { m.groupEvents[e].Add(int64(n)) }

func (m *Monitor) writeGroupEvents(w *observe.Writer) {
	b := w.Beans("kafka.server", "group-coordinator-metrics")
	for e, name := range groupEventNames {
		m.writeCountAndRate(b, name, m.groupEvents[e].Load())
	}
}

// writeCoordinator writes the metrics that the group and share coordinators have in common.
func writeCoordinator[S coordinator.Shard](w *observe.Writer, typ string, shards *coordloop.Loop[S]) {
	b, stats := w.Beans("kafka.server", typ), shards.Stats()
	f := b.Gauge("num-partitions")
	f.Int(stats.Loading, w.Label("state", "loading"))
	f.Int(stats.Active, w.Label("state", "active"))
	f.Int(stats.Failed, w.Label("state", "failed"))
	b.Gauge("event-queue-size").Int(stats.Queued)
	writeWindow(b, "partition-load-time", &shards.LoadTimes)
	writeQuantiles(b, "event-queue-time-ms", &shards.Queued)
	writeQuantiles(b, "event-processing-time-ms", &shards.Processing)
}

func writeQuantiles(b observe.Beans, name string, times *meter.Histogram) {
	recent := times.Read(time.Now())
	b.Gauge(name + "-p50").Float(recent.Quantile(0.5))
	b.Gauge(name + "-p95").Float(recent.Quantile(0.95))
	b.Gauge(name + "-p99").Float(recent.Quantile(0.99))
	b.Gauge(name + "-p999").Float(recent.Quantile(0.999))
	b.Gauge(name + "-max").Float(recent.Quantile(1))
}
