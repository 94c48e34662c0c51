package monitor

import "github.com/highwater/highwater/internal/observe"

// writeQueues writes zeros for Kafka's queues between its thread pools. Here, the goroutine that
// reads a request also handles it. Cruise Control ignores a broker that lacks these values.
func (m *Monitor) writeQueues(w *observe.Writer) {
	b := w.Beans("kafka.network", "RequestChannel")
	b.Gauge("RequestQueueSize").Int(0)
	b.Gauge("ResponseQueueSize").Int(0)
	for _, name := range []string{"RequestQueueTimeMs", "ResponseQueueTimeMs"} {
		f := w.Beans("kafka.network", "RequestMetrics").Histogram(name)
		for _, a := range m.requests.Used() {
			f.Zeros(&a.Total, w.Label("request", a.Name))
		}
	}
}
