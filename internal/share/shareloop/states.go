package shareloop

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// Shards runs operations on this broker's shards. See api.Shards.
type Shards interface {
	// PartitionIn returns the partition of the coordinator's topic that holds a key.
	PartitionIn(t *metadata.Topic, key string) int32
	Do(partition int32, op func(s *share.Shard, now time.Time, call coordinator.Call) coordinator.Result, done func(kmsg.Response, error))
}

// Send sends a request to a broker, which may be this one, and calls done exactly once.
type Send func(to kafka.BrokerID, req kmsg.Request, done func(kmsg.Response, error))

// Options contains the dependencies of States.
type Options struct {
	ID     kafka.BrokerID
	Shards Shards
	Image  func() *metadata.Image
	Send   Send
	// CreateTopic starts to create __share_group_state.
	CreateTopic func()
}

// States is the client of the share coordinators. It implements api.ShareStates.
type States struct {
	opts   Options
	closed atomic.Bool

	mu sync.Mutex
	// waiting has an entry for each lane with a request in flight. Its calls form the next request.
	waiting map[lane][]*call
}

// lane identifies the calls that fit into one request.
type lane struct {
	to    kafka.BrokerID
	api   kmsg.Key
	group string
}

// call is an operation on one share partition.
type call struct {
	api   kmsg.Key
	item  share.Item
	began time.Time
	done  func(share.Item)
}

// NewStates returns a States. Call Close before the shards end.
func NewStates(o Options) *States { return &States{opts: o, waiting: map[lane][]*call{}} }

// Close ends the retries. Each unfinished call still gets a result.
func (s *States) Close() { s.closed.Store(true) }

// Do sends one partition to its coordinator and calls done exactly once, possibly before it
// returns. done must not block.
func (s *States) Do(api kmsg.Key, it share.Item, done func(share.Item)) {
	s.attempt(&call{api, it, time.Now(), done})
}

func (s *States) attempt(c *call) {
	if s.closed.Load() {
		s.fail(c, kerr.CoordinatorNotAvailable)
		return
	}
	t := s.opts.Image().Topic(kafka.ShareGroupStateTopic)
	if t == nil {
		s.opts.CreateTopic()
		s.fail(c, kerr.CoordinatorNotAvailable)
		return
	}
	partition := s.opts.Shards.PartitionIn(t, c.item.Key.String())
	if p, _ := t.Partition(partition); p.Leader != s.opts.ID {
		if l := (lane{p.Leader, c.api, c.item.Group}); s.enqueue(l, c) {
			s.sendNext(l)
		}
		return
	}
	result := c.item
	s.opts.Shards.Do(partition, func(shard *share.Shard, now time.Time, id coordinator.Call) coordinator.Result {
		return shard.Handle(now, id, c.api, &result)
	}, func(_ kmsg.Response, err error) {
		result.Err = cmp.Or(err, result.Err)
		s.finish(c, result)
	})
}

func (s *States) enqueue(l lane, c *call) (wasIdle bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	calls, busy := s.waiting[l]
	s.waiting[l] = append(calls, c)
	return !busy
}

// take removes the calls for a lane's next request, which can name each partition only once. Calls
// for the same summary share an answer, because clients can ask for it any number of times.
func (s *States) take(l lane) map[share.Key][]*call {
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := map[share.Key][]*call{}
	var later []*call
	for _, c := range s.waiting[l] {
		if calls[c.item.Key] == nil || l.api == kmsg.ReadShareGroupStateSummary {
			calls[c.item.Key] = append(calls[c.item.Key], c)
		} else {
			later = append(later, c)
		}
	}
	s.waiting[l] = later
	if len(calls) == 0 {
		delete(s.waiting, l)
	}
	return calls
}

func (s *States) sendNext(l lane) {
	calls := s.take(l)
	if len(calls) == 0 {
		return
	}
	var items []share.Item
	for _, k := range slices.SortedFunc(maps.Keys(calls), share.Key.Compare) {
		items = append(items, calls[k][0].item)
	}
	s.opts.Send(l.to, share.Request(l.api, items), func(resp kmsg.Response, err error) {
		if err == nil {
			for _, result := range share.ResponseItems(l.group, resp) {
				for _, c := range calls[result.Key] {
					s.finish(c, result)
				}
				delete(calls, result.Key)
			}
		}
		for _, unanswered := range calls {
			for _, c := range unanswered {
				s.fail(c, kerr.CoordinatorNotAvailable)
			}
		}
		s.sendNext(l)
	})
}

func (s *States) fail(c *call, err error) { s.finish(c, share.Item{Key: c.item.Key, Err: err}) }

// finish reports the result of an attempt, unless another attempt may succeed.
func (s *States) finish(c *call, result share.Item) {
	again := false
	switch kerr.Code(result.Err) {
	case kerr.CoordinatorNotAvailable.Code, kerr.CoordinatorLoadInProgress.Code, kerr.NotCoordinator.Code:
		again = true
	case kerr.UnknownTopicOrPartition.Code: // the coordinator's metadata may be older than ours
		t := s.opts.Image().TopicByID(result.Topic)
		again = t != nil && t.Has(result.Partition)
	}
	if !again || s.closed.Load() || !retry(c.began, func() { s.attempt(c) }) {
		c.done(result)
	}
}

// patience limits the retries of an operation. It is the sum of Kafka's pauses between attempts.
const patience = 15 * time.Second

// retry calls f after a pause that grows with the age of the operation. It returns false if the
// operation is too old.
func retry(began time.Time, f func()) bool {
	age := time.Since(began)
	if age < patience {
		time.AfterFunc(min(5*time.Millisecond+age/4, time.Second), f)
	}
	return age < patience
}
