package api

// GetTelemetrySubscriptions, version 0 (KIP-714). A client asks which of its metrics it should
// push, and how often. As in Kafka, it needs no permission.

import (
	"cmp"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/insight/telemetry"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Telemetry handles the APIs for client metrics on all listeners of a broker.
type Telemetry struct {
	opts TelemetryOptions

	mu       sync.Mutex // guards the fields below
	registry *telemetry.Registry
	applied  metadata.Provenance // of the image from which registry has its subscriptions
	counts   TelemetryCounts
}

// TelemetryOptions configures a Telemetry. Its functions must not block.
type TelemetryOptions struct {
	ID       kafka.BrokerID
	MaxBytes int // telemetry.max.bytes
	Image    func() *metadata.Image
	NewID    func() kafka.UUID
	// Export takes the labelled metrics of a push.
	Export func([]byte)
	// Ignored is called with the subscriptions that can't be used.
	Ignored func(error)
}

// TelemetryCounts counts the pushes by their results.
type TelemetryCounts struct {
	Accepted, Throttled, UnknownSubscription, TooLarge, Invalid int64
}

// NewTelemetry returns the handlers.
func NewTelemetry(o TelemetryOptions) *Telemetry {
	return &Telemetry{opts: o, registry: telemetry.NewRegistry(o.MaxBytes), applied: metadata.NoProvenance}
}

// Routes returns no routes if t is nil. Like Kafka, a broker then doesn't advertise the APIs, and
// clients don't try them.
func (t *Telemetry) Routes() []Route {
	if t == nil {
		return nil
	}
	return []Route{{kmsg.GetTelemetrySubscriptions.Int16(), t.GetTelemetrySubscriptions}, {kmsg.PushTelemetry.Int16(), t.PushTelemetry}}
}

// GetTelemetrySubscriptions handles API 71.
func (t *Telemetry) GetTelemetrySubscriptions(r *rpc.Request) *rpc.Pending {
	var req kmsg.GetTelemetrySubscriptionsRequest
	if !decode(r, &req) {
		return nil
	}
	client := telemetryClient(r, req.ClientInstanceID)
	if client.Instance.IsZero() {
		client.Instance = t.opts.NewID()
	}
	var order telemetry.Order
	var err error
	t.withRegistry(func() { order, err = t.registry.Get(r.Now, client) })
	resp := kmsg.NewPtrGetTelemetrySubscriptionsResponse()
	resp.ErrorCode = kerr.Code(err)
	if err == nil {
		resp.ClientInstanceID, resp.SubscriptionID, resp.RequestedMetrics = client.Instance, order.SubscriptionID, order.Metrics
		resp.AcceptedCompressionTypes = []int8{int8(codec.Zstd), int8(codec.LZ4), int8(codec.Gzip), int8(codec.Snappy)}
		resp.PushIntervalMillis, resp.TelemetryMaxBytes = int32(order.Interval.Milliseconds()), int32(t.opts.MaxBytes)
		resp.DeltaTemporality = true
	}
	respond(r, resp)
	return nil
}

func telemetryClient(r *rpc.Request, instance kafka.UUID) *telemetry.Client {
	const unknown = "unknown" // Kafka's word for a client that hasn't named its software
	return &telemetry.Client{
		Instance: instance, ID: r.ClientID, Source: r.Conn.Remote, Principal: r.Conn.Principal, Conn: r.Conn.ID,
		Software: cmp.Or(r.Conn.Software, unknown), SoftwareVersion: cmp.Or(r.Conn.SoftwareVersion, unknown),
	}
}

// withRegistry calls use with the lock held, and with the subscriptions of the current image.
func (t *Telemetry) withRegistry(use func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if image := t.opts.Image(); image.Provenance() != t.applied {
		t.applied = image.Provenance()
		if err := t.registry.Apply(image); err != nil {
			t.opts.Ignored(err)
		}
	}
	use()
}

// Disconnected must be called when a connection has closed.
func (t *Telemetry) Disconnected(c *rpc.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.registry.Disconnected(c.ID)
}

// Stats returns the number of known clients, and the counts since the start.
func (t *Telemetry) Stats(now time.Time) (instances int, pushes TelemetryCounts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.registry.Instances(now), t.counts
}
