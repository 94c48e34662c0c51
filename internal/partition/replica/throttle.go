package replica

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quota"
)

// Throttle limits the bytes that this broker sends as leader, or receives as follower, for all
// throttled replicas together (KIP-73). The bytes of replicas in sync count too, but only replicas
// that lag are held back.
type Throttle struct {
	mu    sync.Mutex
	pacer quota.Pacer // its Limit is 0 if no rate is set
	bytes int64
}

// Throttles returns the broker's two throttles.
func (s *Set) Throttles() (leader, follower *Throttle) { return &s.leaderThrottle, &s.followerThrottle }

// ReplacementThrottle returns the throttle for the replicas that replace those of a lost broker.
// Kafka's throttles belong to the operator's tools, which set and remove them at will.
func (s *Set) ReplacementThrottle() *Throttle { return &s.replacementThrottle }

// SetRate sets the bytes per second. math.MaxInt64 means no limit. A new rate starts without debt.
func (t *Throttle) SetRate(rate int64, w quota.Window) {
	limit := float64(max(rate, 1))
	if rate == math.MaxInt64 {
		limit = 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if limit != t.pacer.Limit {
		t.pacer = quota.Pacer{Limit: limit, Window: w}
	}
}

// Add records bytes that were copied for replicas that lag, and for replicas that are in sync.
func (t *Throttle) Add(now time.Time, lagging, inSync int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytes += int64(lagging + inSync)
	if t.pacer.Limit > 0 && lagging+inSync > 0 {
		t.pacer.Add(now, lagging, inSync)
	}
}

// Bytes returns the sum of everything that was added.
func (t *Throttle) Bytes() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.bytes
}

// Pause returns how long replicas that lag must wait. extra is the number of bytes that the caller
// is about to add.
func (t *Throttle) Pause(now time.Time, extra int) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pacer.Limit == 0 {
		return 0
	}
	return t.pacer.Pause(now, extra)
}

// Throttled selects the partitions of a topic that a Throttle applies to on this broker.
type Throttled struct {
	All        bool
	Partitions map[int32]bool
}

func (t Throttled) has(partition int32) bool { return t.All || t.Partitions[partition] }

func (r *Replica) setThrottled(c *TopicConfig) {
	r.leaderThrottled.Store(c.LeaderThrottled.has(r.partition.Partition))
	r.followerThrottled.Store(c.FollowerThrottled.has(r.partition.Partition))
}

// LeaderThrottle returns the throttle for the records that this replica sends, or nil.
func (r *Replica) LeaderThrottle() *Throttle {
	if !r.leaderThrottled.Load() {
		return nil
	}
	return &r.set.leaderThrottle
}

// FollowerThrottle returns the throttle for the records that this replica receives, or nil.
func (r *Replica) FollowerThrottle() *Throttle {
	if r.replacesLost.Load() {
		return &r.set.replacementThrottle
	}
	if !r.followerThrottled.Load() {
		return nil
	}
	return &r.set.followerThrottle
}

// FollowerLags reports whether a follower that fetches at offset may be held back. One that has
// reached the high watermark is about to join the ISR, and producers may already wait for it.
func (r *Replica) FollowerLags(id kafka.BrokerID, offset kafka.Offset) bool {
	if offset >= r.HighWatermark() {
		return false
	}
	if !r.lockUnlessStalled() {
		return true
	}
	defer r.mu.Unlock()
	return r.leader != nil && !slices.Contains(r.leader.ISR(), id)
}
