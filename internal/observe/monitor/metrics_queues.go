package monitor

import (
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/transport/server"
)

// writeQueues writes Kafka's queues between its thread pools. Requests only queue under overload,
// and responses never. Cruise Control ignores a broker that lacks these values.
func (m *Monitor) writeQueues(w *observe.Writer) {
	b := w.Beans("kafka.network", "RequestChannel")
	b.Gauge("RequestQueueSize").Int(int64(m.node.Gates.Processors.Waiting()))
	b.Gauge("ResponseQueueSize").Int(0)
	f := w.Beans("kafka.network", "RequestMetrics").Histogram("RequestQueueTimeMs")
	for _, a := range m.requests.Used() {
		f.Times(&a.Queue, w.Label("request", a.Name))
	}
	f = w.Beans("kafka.network", "RequestMetrics").Histogram("ResponseQueueTimeMs")
	for _, a := range m.requests.Used() {
		f.Zeros(&a.Total, w.Label("request", a.Name))
	}
}

// writeGates writes what waits under overload, and for what.
func (m *Monitor) writeGates(w *observe.Writer) {
	reports := m.node.Gates.Reports()
	byClass := func(f *observe.Family, value func(admission.Report, admission.Class) float64) {
		for _, r := range reports {
			for c := admission.Replication; c < admission.Classes; c++ {
				f.Float(value(r, c), w.Label("resource", string(r.Resource)), w.Label("directory", r.Dir), w.Label("class", c.String()))
			}
		}
	}
	byClass(w.Gauge("highwater_admission_waiting", "Work that waits for a resource now."),
		func(r admission.Report, c admission.Class) float64 { return float64(r.Waiting[c]) })
	byClass(w.Counter("highwater_admission_waits_total", "Work that had to wait for a resource."),
		func(r admission.Report, c admission.Class) float64 { return float64(r.Waits[c]) })
	byClass(w.Counter("highwater_admission_waited_seconds_total", "The sum of all waits for a resource."),
		func(r admission.Report, c admission.Class) float64 { return r.Waited[c].Seconds() })
	f := w.Counter("highwater_admission_saturated_seconds_total", "The time in which some work was waiting for a resource.")
	for _, r := range reports {
		f.Float(r.Saturated.Seconds(), w.Label("resource", string(r.Resource)), w.Label("directory", r.Dir))
	}
	f = w.Gauge("highwater_admission_longest_call_seconds", "A call to the disk has been under way for at least this time.")
	for _, r := range reports {
		if r.Resource != admission.CPU {
			f.Float(r.Longest.Seconds(), w.Label("resource", string(r.Resource)), w.Label("directory", r.Dir))
		}
	}
	w.Gauge("highwater_request_memory_waiting_connections", "Clients that wait for queued.max.request.bytes.").
		Int(int64(m.node.Server.WaitingForMemory()))
	memory := m.node.Server.MemoryWaits()
	w.Counter("highwater_request_memory_waits_total", "Requests that had to wait for queued.max.request.bytes.").Int(memory.Waits)
	w.Counter("highwater_request_memory_waited_seconds_total", "The sum of the waits for queued.max.request.bytes that have ended.").
		Float(memory.Waited.Seconds())
	w.Counter("highwater_request_memory_closed_connections_total", "Clients that were closed, because they stalled while others waited for their memory.").
		Int(memory.Closed)
	waiting, memory := m.node.Server.ConversionWaits()
	w.Gauge("highwater_conversion_memory_waiting_connections", "Old consumers that wait for the memory to convert records.").Int(int64(waiting))
	w.Counter("highwater_conversion_memory_waits_total", "Fetches that had to wait for the memory to convert records.").Int(memory.Waits)
	w.Counter("highwater_conversion_memory_waited_seconds_total", "The sum of the waits for that memory that have ended.").
		Float(memory.Waited.Seconds())
	w.Counter("highwater_conversion_memory_closed_connections_total", "Old consumers that were closed, because they stalled while others waited for their memory.").
		Int(memory.Closed)
	m.writeWorkMemory(w)
}

// writeWorkMemory writes the waits for the budgets of decoded requests and of answers.
func (m *Monitor) writeWorkMemory(w *observe.Writer) {
	byUse := func(f *observe.Family, value func(waiting int, totals server.MemoryWaits) float64) {
		for use, name := range [...]string{rpc.Decoded: "decoded", rpc.Answer: "answer"} {
			f.Float(value(m.node.Server.WorkWaits(rpc.Use(use))), w.Label("use", name))
		}
	}
	byUse(w.Gauge("highwater_work_memory_waiting_connections", "Clients that wait for the memory of a large decoded request or answer."),
		func(waiting int, _ server.MemoryWaits) float64 { return float64(waiting) })
	byUse(w.Counter("highwater_work_memory_waits_total", "Requests that had to wait for that memory."),
		func(_ int, t server.MemoryWaits) float64 { return float64(t.Waits) })
	byUse(w.Counter("highwater_work_memory_waited_seconds_total", "The sum of the waits for that memory that have ended."),
		func(_ int, t server.MemoryWaits) float64 { return t.Waited.Seconds() })
	byUse(w.Counter("highwater_work_memory_closed_connections_total", "Clients that were closed, because they stalled while others waited for that memory."),
		func(_ int, t server.MemoryWaits) float64 { return float64(t.Closed) })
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
