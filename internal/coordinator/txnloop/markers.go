package txnloop

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/transport/peer"
)

// Shards runs operations on this broker's shards. See api.Shards.
type Shards interface {
	Partition(name string) int32
	Do(partition int32, op func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result, done func(kmsg.Response, error))
}

// Options contains the dependencies of Markers and Verifier.
type Options struct {
	Shards Shards
	Image  func() *metadata.Image
	// Endpoint returns the address on which a broker listens for other brokers, according to the
	// latest metadata. It also works for this broker.
	Endpoint func(kafka.BrokerID) (peer.Endpoint, bool)
	// Send is Client.SendToRole of package peer, for the leader or coordinator of the request.
	Send func(to peer.Endpoint, req kmsg.Request, versions peer.Range, timeout time.Duration, done func(kmsg.Response, error))
	// Ask sends a request to the active controller. Only kept topics need it.
	Ask func(req kmsg.Request, deadline time.Time, done func(kmsg.Response, error))
	// Timeout is request.timeout.ms.
	Timeout time.Duration
	// ProducerID calls done with a new, unique producer id.
	ProducerID func(done func(kafka.ProducerID, error))
}

// Markers sends the markers of this broker's transaction coordinators.
type Markers struct {
	opts   Options
	lanes  lanes[marker]
	closed atomic.Bool
}

// marker contains a transaction's markers for the partitions that a single broker leads.
type marker struct {
	txn.Markers
	shard int32
}

// NewMarkers returns a Markers. Call Close before the shards end.
func NewMarkers(o Options) *Markers {
	m := &Markers{opts: o}
	m.lanes.send = m.send
	return m
}

// Close stops all retries. Requests in flight may still complete.
func (m *Markers) Close() { m.closed.Store(true) }

// Turn sends the requests that a shard has produced. It must be called on the shard's goroutine
// after each turn. It calls Shards.Do for the same shard, which must only queue the operation.
func (m *Markers) Turn(partition int32, s *txn.Shard) {
	for _, t := range s.TakeMarkers() {
		m.route(marker{t, partition})
	}
	for _, id := range s.TakeEpochExhausted() {
		m.opts.ProducerID(func(fresh kafka.ProducerID, err error) {
			if err != nil {
				fresh = kafka.NoProducerID
			}
			m.do(partition, func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
				return s.AbortWithNewProducerID(now, call, id, fresh)
			})
		})
	}
}

// MetadataChanged redirects the markers that wait behind a request to their former leader.
func (m *Markers) MetadataChanged() {
	image := m.opts.Image()
	moved := func(from kafka.BrokerID, t marker) bool {
		return slices.ContainsFunc(t.Partitions, func(p kafka.TopicPartition) bool { return leaderOf(image, p) != from })
	}
	for _, t := range m.lanes.takeMoved(moved) {
		m.route(t)
	}
}

// route groups markers by the leader of their partitions.
func (m *Markers) route(all marker) {
	image := m.opts.Image()
	var brokers []kafka.BrokerID
	by := map[kafka.BrokerID][]kafka.TopicPartition{}
	for _, p := range all.Partitions {
		leader := leaderOf(image, p)
		if by[leader] == nil {
			brokers = append(brokers, leader)
		}
		by[leader] = append(by[leader], p)
	}
	for _, b := range brokers {
		part := all
		part.Partitions = by[b]
		switch b {
		case gone:
			m.endGone(image, part)
		case kafka.NoBroker:
			m.report(part, same(kerr.LeaderNotAvailable, len(part.Partitions)))
		default:
			m.lanes.add(b, part)
		}
	}
}

// gone represents the leader of a nonexistent partition.
const gone kafka.BrokerID = -2

func leaderOf(image *metadata.Image, p kafka.TopicPartition) kafka.BrokerID {
	if t := image.Topic(p.Topic); t != nil {
		if in, ok := t.Partition(p.Partition); ok {
			return in.Leader
		}
	}
	return gone
}

func same(err error, n int) []error {
	errs := make([]error, n)
	for i := range errs {
		errs[i] = err
	}
	return errs
}

func (m *Markers) send(to kafka.BrokerID, markers []marker) {
	fail := func(err error) {
		for _, t := range markers {
			m.report(t, same(err, len(t.Partitions)))
		}
		m.lanes.next(to)
	}
	at, ok := m.opts.Endpoint(to)
	if !ok {
		fail(kerr.LeaderNotAvailable)
		return
	}
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	for _, t := range markers {
		r := kmsg.NewWriteTxnMarkersRequestMarker()
		r.ProducerID, r.ProducerEpoch, r.Committed = t.Producer, t.Epoch, t.Committed
		r.CoordinatorEpoch, r.TransactionVersion = t.CoordinatorEpoch, int8(t.Version)
		if t.Time != 0 {
			extension.DecisionTime.SetJSON(&r.UnknownTags, t.Time)
		}
		for _, p := range t.Partitions {
			if n := len(r.Topics); n == 0 || r.Topics[n-1].Topic != p.Topic {
				rt := kmsg.NewWriteTxnMarkersRequestMarkerTopic()
				rt.Topic = p.Topic
				r.Topics = append(r.Topics, rt)
			}
			rt := &r.Topics[len(r.Topics)-1]
			rt.Partitions = append(rt.Partitions, p.Partition)
		}
		req.Markers = append(req.Markers, r)
	}
	m.opts.Send(at, req, peer.Range{Max: req.MaxVersion()}, m.opts.Timeout, func(resp kmsg.Response, err error) {
		if err != nil {
			fail(err)
			return
		}
		codes := results(resp.(*kmsg.WriteTxnMarkersResponse))
		for _, t := range markers {
			errs := make([]error, len(t.Partitions))
			for i, p := range t.Partitions {
				errs[i] = errUnanswered
				if code, ok := codes[result{t.Producer, p}]; ok {
					errs[i] = kerr.ForCode(code)
				}
			}
			m.report(t, errs)
		}
		m.lanes.next(to)
	})
}

type result struct {
	producer  kafka.ProducerID
	partition kafka.TopicPartition
}

func results(resp *kmsg.WriteTxnMarkersResponse) map[result]int16 {
	codes := map[result]int16{}
	for _, r := range resp.Markers {
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				codes[result{r.ProducerID, kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}}] = p.ErrorCode
			}
		}
	}
	return codes
}

// report passes the results to the shard, which decides what to resend.
func (m *Markers) report(t marker, errs []error) {
	m.do(t.shard, func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.MarkersWritten(now, call, &t.Markers, errs)
	})
}

// do runs an operation on a shard. It doesn't retry after an error. Either the shard is gone and
// its successor will resend the markers, or the operation ran but its record failed or was delayed,
// which the shard handles with a timer.
func (m *Markers) do(partition int32, op func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result) {
	if m.closed.Load() {
		return
	}
	m.opts.Shards.Do(partition, op, func(kmsg.Response, error) {})
}
