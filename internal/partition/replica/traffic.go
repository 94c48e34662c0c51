package replica

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/insight/rates"
)

// movesRecords has a bit for each counter that makes its topic active.
const movesRecords = 1<<BytesIn | 1<<MessagesIn | 1<<BytesOut | 1<<ReplicationBytesIn

// activeTopics lists the topics that have moved records, so that idle ones cost a reader nothing.
type activeTopics struct {
	wanted atomic.Bool // otherwise nobody would empty the list

	mu     sync.Mutex // taken last
	topics []activeTopic
}

type activeTopic struct {
	name string
	*counters
}

func (a *activeTopics) add(name string, c *counters) {
	if a.wanted.Load() && c.listed.CompareAndSwap(false, true) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.topics = append(a.topics, activeTopic{name, c})
	}
}

func (a *activeTopics) take() (topics []activeTopic) {
	a.mu.Lock()
	defer a.mu.Unlock()
	topics, a.topics = a.topics, nil
	return topics
}

// WatchTraffic announces that one goroutine will call TakeTraffic regularly.
func (s *Set) WatchTraffic() { s.active.wanted.Store(true) }

// TakeTraffic calls f for each topic that has moved records since the last call, with the growth
// of its counters.
func (s *Set) TakeTraffic(f func(topic string, growth Counts)) {
	for _, t := range s.active.take() {
		t.listed.Store(false) // first, so that a count that we miss lists the topic again
		if t.taken == nil {
			t.taken = new(Counts)
		}
		var growth Counts
		for i := range growth {
			n := t.values[i].Load()
			growth[i], t.taken[i] = n-t.taken[i], n
		}
		f(t.name, growth)
	}
}

func (r *Replica) countWritten(now time.Time, bytes int) {
	r.set.traffic.Add(&r.served, r.key(), now, int64(bytes), 0)
}

// CountConsumed counts bytes that were sent to a consumer.
func (r *Replica) CountConsumed(now time.Time, bytes int) {
	r.Count(BytesOut, int64(bytes))
	r.set.traffic.Add(&r.served, r.key(), now, 0, int64(bytes))
}

// Served returns the recent traffic of clients, also in partitions that have left this broker.
func (s *Set) Served(now time.Time) rates.Report { return s.traffic.Report(now) }
