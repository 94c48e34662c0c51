package monitor

import (
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/standby"
)

// writeStandby writes the metrics of a pair of clusters.
func writeStandby(w *observe.Writer, s *standby.Status) {
	w.Gauge("highwater_standby_role", "1 for the cluster's role in a pair.").Int(1, w.Label("role", standby.RoleName(s.Role)))
	w.Gauge("highwater_standby_term", "The term of the newest primary that the cluster knows.").Int(s.Term)
	w.Gauge("highwater_standby_waiting", "1 if this broker of a primary serves nobody until its peer answers.").Int(oneIf(s.AwaitsPeer))
	w.Gauge("highwater_standby_problems", "The problems of highwater standby status that this broker sees.").Int(int64(len(s.Problems) + len(s.Warnings)))
	w.Gauge("highwater_standby_lag_seconds", "The time since all copies that this broker leads were complete.").Float(float64(s.LagMs) / 1000)
	w.Gauge("highwater_standby_lag_records", "The offsets that these copies are known to lack.").Int(s.LagOffsets)
}
