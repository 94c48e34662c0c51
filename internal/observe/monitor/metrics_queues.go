package monitor

import (
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/transport/meter"
)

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

// writeWaits writes the requests that would be in Kafka's purgatories.
func (m *Monitor) writeWaits(w *observe.Writer) {
	used, unused := m.requests.Used(), new(meter.API)
	api := func(name string) *meter.API {
		for _, a := range used {
			if a.Name == name {
				return a
			}
		}
		return unused
	}
	for _, name := range []string{"NumDelayedOperations", "PurgatorySize"} {
		f := w.Beans("kafka.server", "DelayedOperationPurgatory").Gauge(name)
		for _, request := range []string{"Produce", "Fetch", "DeleteRecords", "ShareFetch"} {
			f.Int(api(request).Waiting.Load(), w.Label("delayedOperation", request))
		}
		f.Int(api("ListOffsets").Waiting.Load(), w.Label("delayedOperation", "RemoteListOffsets"))
	}
	for _, request := range []string{"Produce", "DeleteRecords", "ShareFetch"} {
		w.Beans("kafka.server", "Delayed"+request+"Metrics").Counter("ExpiresPerSec").Int(api(request).Expired.Load())
	}
	f := w.Beans("kafka.server", "DelayedFetchMetrics").Counter("ExpiresPerSec")
	f.Int(api("FetchConsumer").Expired.Load(), w.Label("fetcherType", "consumer"))
	f.Int(api("FetchFollower").Expired.Load(), w.Label("fetcherType", "follower"))
	w.Beans("kafka.server", "AddPartitionsToTxnManager").Histogram("VerificationTimeMs").Times(&api("Produce").Verification)
}
