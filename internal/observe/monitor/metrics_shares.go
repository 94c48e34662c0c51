package monitor

import (
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/share/delivery"
	"github.com/highwater/highwater/internal/share/sharing"
)

// writeShares writes the share sessions of this broker, and their acknowledgements.
func writeShares(w *observe.Writer, shares *sharing.Set) {
	stats := shares.Stats()
	b := w.Beans("kafka.server", "ShareSessionCache")
	b.Gauge("ShareSessionsCount").Int(int64(stats.Sessions))
	b.Gauge("SharePartitionsCount").Int(int64(stats.SessionPartitions))
	b.Counter("ShareSessionEvictionsPerSec").Int(stats.Evictions)
	f := w.Beans("kafka.server", "ShareGroupMetrics").Counter("RecordAcknowledgementsPerSec")
	for i, kind := range []string{"Accept", "Release", "Reject", "Renew"} {
		f.Int(stats.Acknowledged[int(delivery.Accept)+i], w.Label("ackType", kind))
	}
}
