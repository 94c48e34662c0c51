package monitor

import (
	"time"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/observe/otlp"
)

// Telemetry holds the parts of a broker that pass on its clients' metrics. Both are nil unless an
// OTLP endpoint is configured.
type Telemetry struct {
	Handlers *api.Telemetry
	Exporter *otlp.Exporter
}

func (m *Monitor) writeTelemetry(w *observe.Writer, t Telemetry) {
	if t.Handlers == nil {
		return
	}
	instances, pushes := t.Handlers.Stats(time.Now())
	b := w.Beans("kafka.server", "client-metrics")
	b.Gauge("instance-count").Float(float64(instances))
	m.writeCountAndRate(b, "unknown-subscription-request", pushes.UnknownSubscription)
	w.Gauge("highwater_telemetry_instances", "Clients that have recently asked for a subscription or pushed metrics.").Int(int64(instances))
	f := w.Counter("highwater_telemetry_pushes_total", "Pushes of client metrics, by the broker's answer.")
	f.Int(pushes.Accepted, w.Label("result", "accepted"))
	f.Int(pushes.Throttled, w.Label("result", "throttled"))
	f.Int(pushes.UnknownSubscription, w.Label("result", "unknown_subscription"))
	f.Int(pushes.TooLarge, w.Label("result", "too_large"))
	f.Int(pushes.Invalid, w.Label("result", "invalid"))

	s := t.Exporter.Stats()
	w.Counter("highwater_telemetry_exported_total", "Pushes that the OTLP endpoint has accepted.").Int(s.Exported)
	f = w.Counter("highwater_telemetry_dropped_total", "Accepted pushes that did not reach the OTLP endpoint.")
	f.Int(s.Displaced, w.Label("reason", "queue_full"))
	f.Int(s.Rejected, w.Label("reason", "rejected"))
	f.Int(s.Failed, w.Label("reason", "unavailable"))
	w.Gauge("highwater_telemetry_queued_bytes", "Client metrics that wait for the OTLP endpoint.").Int(s.QueuedBytes)
}
