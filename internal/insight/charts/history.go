package charts

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// A topic takes 27 KB, and a group at most 24 KB.
const (
	maxTopics = 200
	maxGroups = 150
)

// Metric names a line of a chart.
type Metric string

// The metrics. Rates are per second. Times of requests are 99th percentiles, in milliseconds.
const (
	BytesIn     Metric = "bytesIn"
	BytesOut    Metric = "bytesOut"
	RecordsIn   Metric = "recordsIn"
	BytesCopied Metric = "bytesCopied" // from leaders
	ProduceTime Metric = "produceTime"
	QuotaPause  Metric = "quotaPause" // after a Produce
	FetchTime   Metric = "fetchTime"  // of consumers, without their wait for records
	LagRecords  Metric = "lagRecords"
	LagSeconds  Metric = "lagSeconds"
)

// These give the order of the values in the rings.
var (
	topicMetrics  = []Metric{BytesIn, BytesOut, RecordsIn}
	groupMetrics  = []Metric{LagRecords, LagSeconds}
	brokerMetrics = []Metric{BytesIn, BytesOut, RecordsIn, BytesCopied, ProduceTime, QuotaPause, FetchTime, LagRecords}
)

func (m Metric) isRate() bool { return m == BytesCopied || slices.Contains(topicMetrics, m) }

// History is the past of one broker.
type History struct {
	broker         ring // its end is that of the whole history
	topics, groups table
	lagEnd         Slot    // the end at the latest AddLags
	lag            float32 // the sum at that time
}

// Traffic is what a topic has moved since the last Sample.
type Traffic struct {
	Topic                                     string
	BytesIn, BytesOut, RecordsIn, BytesCopied int64
}

// Sample is what has happened since the last one. Idle topics are left out.
type Sample struct {
	Topics                             []Traffic
	ProduceTime, QuotaPause, FetchTime float32
}

// Lag is how far a group is behind in all its Topics. Both amounts may be Unknown.
type Lag struct {
	Group            string
	Topics           []string
	Records, Seconds int64
}

// New returns a history that begins now.
func New(now time.Time) *History {
	return &History{
		broker: newRing(SlotOf(now), len(brokerMetrics)),
		topics: table{limit: maxTopics, metrics: len(topicMetrics)},
		groups: table{limit: maxGroups, metrics: len(groupMetrics)},
		lag:    Unknown,
	}
}

// Due reports whether it is time for a Sample. It waits for a clock that was set back a little.
func (h *History) Due(now time.Time) bool {
	const patience = Slot(time.Minute / Step)
	return SlotOf(now) > h.broker.end || SlotOf(now) < h.broker.end-patience
}

// Add spreads a sample that is Due over the slots that have ended since the last one. If the clock
// was set back, the history begins again.
func (h *History) Add(now time.Time, s Sample) {
	first, end := h.broker.end, SlotOf(now)
	if end <= first {
		*h = *New(now)
		return
	}
	h.topics.expire(end)
	h.groups.expire(end)
	rate := func(n int64) float32 { return float32(n) / float32(end-first) / float32(Step.Seconds()) }
	var sum Traffic
	for _, t := range s.Topics {
		if !kafka.IsInternalTopic(t.Topic) {
			sum.BytesIn += t.BytesIn
			sum.BytesOut += t.BytesOut
			sum.RecordsIn += t.RecordsIn
			sum.BytesCopied += t.BytesCopied
		}
		load := t.BytesIn + t.BytesOut + t.RecordsIn
		if load == 0 {
			continue // this broker only follows
		}
		if row := h.topics.admit(t.Topic, load, first, end); row != nil {
			row.fill(first, 0, 0, 0)
			row.fill(end, rate(t.BytesIn), rate(t.BytesOut), rate(t.RecordsIn))
		}
	}
	h.broker.fill(end, rate(sum.BytesIn), rate(sum.BytesOut), rate(sum.RecordsIn), rate(sum.BytesCopied),
		s.ProduceTime, s.QuotaPause, s.FetchTime, h.lag)
}

// AddLags notes the lag of all groups that the broker coordinates, for the last slot that has
// ended. The values hold until the next call.
func (h *History) AddLags(lags []Lag) {
	end := h.broker.end
	if end == h.broker.first {
		return
	}
	for _, row := range h.groups.rows {
		if row.end == h.lagEnd {
			row.fill(end-1, row.at(0, row.end-1, Unknown), row.at(1, row.end-1, Unknown))
		}
	}
	h.lagEnd, h.lag = end, 0
	someUnknown := false
	for _, l := range lags {
		someUnknown = someUnknown || l.Records == Unknown
		h.lag += float32(max(l.Records, 0))
		row := h.groups.admit(l.Group, max(l.Records, 0), end-1, end)
		if row == nil {
			continue
		}
		row.fill(end-1, Unknown, Unknown) // it had another coordinator, or none
		row.fill(end, float32(l.Records), float32(l.Seconds))
		for _, topic := range l.Topics {
			row.addSource(topic)
		}
	}
	if someUnknown && h.lag == 0 { // it would look like a recovery
		h.lag = Unknown
	}
	h.broker.values[slices.Index(brokerMetrics, LagRecords)][(end-1)%slots] = h.lag
}
