package telemetry

import (
	"container/list"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// These limits are Kafka's.
const (
	maxInstances = 16384
	minLifetime  = time.Minute // an instance expires after this time or three intervals of silence
	lastCodec    = 4           // zstd
)

// Registry holds the subscriptions, and the client instances that this broker has heard from.
//
// To forget an instance is harmless: its next request creates it again, with the same subscription
// id. It only escapes the throttle once.
type Registry struct {
	maxBytes int

	configs       []*metadata.Config // the source of subscriptions
	subscriptions []*subscription

	instances map[kafka.UUID]*list.Element
	byConn    map[string]*list.Element // the last instance that each connection has created
	recent    list.List                // of *instance, the most recently used one first
}

// instance keeps none of the client's strings, because a client id may have 32 KB.
type instance struct {
	id             kafka.UUID
	conn           string
	subscriptions  []*subscription // those that match
	subscriptionID int32
	interval       time.Duration

	lastGet, lastPush time.Time // of the requests that the throttle has let pass
	expiry            time.Time
	terminating       bool
	mayAsk            bool // the last push has failed in a way that needs a new subscription
}

// NewRegistry returns a registry without subscriptions. maxBytes is telemetry.max.bytes.
func NewRegistry(maxBytes int) *Registry {
	return &Registry{maxBytes: maxBytes, instances: make(map[kafka.UUID]*list.Element), byConn: make(map[string]*list.Element)}
}

// Apply takes the subscriptions from an image. After any change, it forgets all instances, so each
// client may ask for its subscription at once. The error names the subscriptions that it ignores.
func (r *Registry) Apply(image *metadata.Image) error {
	configs := slices.Collect(image.ConfigsOf(metadata.ResourceClientMetrics))
	same := func(a, b *metadata.Config) bool {
		return a.Resource == b.Resource && slices.Equal(a.Entries, b.Entries)
	}
	if slices.EqualFunc(configs, r.configs, same) {
		return nil
	}
	r.configs, r.subscriptions = configs, nil
	clear(r.instances)
	clear(r.byConn)
	r.recent.Init()
	var errs []error
	for _, c := range configs {
		if s, err := parseSubscription(c); err != nil {
			errs = append(errs, fmt.Errorf("subscription %s: %w", c.Resource.Name, err))
		} else {
			r.subscriptions = append(r.subscriptions, s)
		}
	}
	return errors.Join(errs...)
}

// Order is what a client should push.
type Order struct {
	SubscriptionID int32
	Metrics        []string // prefixes of names
	Interval       time.Duration
}

// Get answers GetTelemetrySubscriptions with the metrics that the client should push.
func (r *Registry) Get(now time.Time, c *Client) (Order, error) {
	in := r.use(now, c)
	if now.Sub(in.lastGet) >= in.interval && now.Sub(in.lastPush) >= in.interval {
		in.lastGet = now
	} else if !in.mayAsk {
		return Order{}, kerr.ThrottlingQuotaExceeded
	}
	in.mayAsk = false
	return Order{in.subscriptionID, prefixes(in.subscriptions), in.interval}, nil
}

// Push describes a PushTelemetry request.
type Push struct {
	SubscriptionID int32
	Terminating    bool // the client is closing, and needn't wait for its interval
	Compression    int8
	Size           int // of the metrics, as they were sent
}

// Push returns nil if the broker accepts the push.
func (r *Registry) Push(now time.Time, c *Client, p Push) error {
	if c.Instance.IsZero() || c.Instance == (kafka.UUID{15: 1}) {
		return kerr.InvalidRequest
	}
	in := r.use(now, c)
	err := in.check(now, p, r.maxBytes)
	in.terminating = p.Terminating
	in.mayAsk = errors.Is(err, kerr.UnknownSubscriptionID) || errors.Is(err, kerr.UnsupportedCompressionType)
	return err
}

func (in *instance) check(now time.Time, p Push, maxBytes int) error {
	if in.terminating {
		return kerr.InvalidRequest
	}
	// Clients send their first push after a random part of the interval.
	if in.lastGet.After(in.lastPush) || now.Sub(in.lastPush) >= in.interval {
		in.lastPush = now
	} else if !p.Terminating {
		return kerr.ThrottlingQuotaExceeded
	}
	switch {
	case p.SubscriptionID != in.subscriptionID:
		return kerr.UnknownSubscriptionID
	case p.Compression < 0 || p.Compression > lastCodec:
		return kerr.UnsupportedCompressionType
	case p.Size > maxBytes:
		return kerr.TelemetryTooLarge
	}
	return nil
}

// use returns the client's instance, which it creates if necessary, and postpones its expiry.
func (r *Registry) use(now time.Time, c *Client) *instance {
	e := r.instances[c.Instance]
	if e != nil && !now.Before(e.Value.(*instance).expiry) {
		r.remove(e)
		e = nil
	}
	if e == nil {
		if len(r.instances) >= maxInstances {
			r.remove(r.recent.Back())
		}
		e = r.recent.PushFront(r.newInstance(c))
		r.instances[c.Instance], r.byConn[c.Conn] = e, e
	}
	r.recent.MoveToFront(e)
	in := e.Value.(*instance)
	in.expiry = now.Add(max(minLifetime, 3*in.interval))
	return in
}

func (r *Registry) newInstance(c *Client) *instance {
	in := &instance{id: c.Instance, conn: c.Conn, interval: defaultInterval}
	selectors := c.selectors()
	for _, s := range r.subscriptions {
		if s.matches(selectors) {
			in.subscriptions = append(in.subscriptions, s)
			in.interval = min(in.interval, s.interval)
		}
	}
	in.subscriptionID = subscriptionID(prefixes(in.subscriptions), in.interval, in.id)
	return in
}

func (r *Registry) remove(e *list.Element) {
	in := r.recent.Remove(e).(*instance)
	delete(r.instances, in.id)
	if r.byConn[in.conn] == e {
		delete(r.byConn, in.conn)
	}
}

// Disconnected forgets the instance that a closed connection has created.
func (r *Registry) Disconnected(conn string) {
	if e := r.byConn[conn]; e != nil {
		r.remove(e)
	}
}

// Instances returns the number of instances that have not expired.
func (r *Registry) Instances(now time.Time) (n int) {
	for e := r.recent.Front(); e != nil; e = e.Next() {
		if now.Before(e.Value.(*instance).expiry) {
			n++
		}
	}
	return n
}
