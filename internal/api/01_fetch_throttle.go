package api

// leader.replication.throttled.rate (KIP-73). Above the rate, a follower that lags gets no records
// for throttled partitions. The other partitions of its fetch aren't affected.

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/wire"
)

// throttledReads sums up the throttled partitions in one pass over a follower's fetch.
type throttledReads struct {
	throttle        *replica.Throttle // nil if there were none
	lagging, inSync int               // bytes in the response
	pause           time.Duration     // if a partition was held back: for how long
}

// readThrottled is read with the leader's throttle.
func (c *fetchCall) readThrottled(now time.Time, rep *replica.Replica, err error, p *SessionPartition, q *wire.FetchPartitionResponse, left int, minOne bool) (size int, more bool) {
	var throttle *replica.Throttle
	if c.reader.Follower >= 0 && err == nil {
		throttle = rep.LeaderThrottle()
	}
	if throttle == nil {
		return c.read(now, rep, err, p, q, left, minOne)
	}
	t := &c.throttled
	t.throttle = throttle
	count := &t.inSync
	if rep.FollowerLags(c.reader.Follower, p.FetchOffset) {
		count = &t.lagging
		if pause := throttle.Pause(now, t.lagging); pause > 0 {
			// A read of no bytes still checks the position and records the follower's progress. The
			// partition isn't watched, because its records would end the wait at once.
			watched := len(c.open)
			c.read(now, rep, nil, p, q, 0, false)
			c.open, t.pause = slices.Delete(c.open, watched, len(c.open)), pause
			return 0, true
		}
	}
	size, more = c.read(now, rep, nil, p, q, left, minOne)
	*count += size
	return size, more
}

// shorten ends a fetch's wait when the partitions that were held back may be read again.
func (t *throttledReads) shorten(wait time.Duration) time.Duration {
	if t.pause > 0 {
		return min(wait, t.pause)
	}
	return wait
}

// charge records the bytes of a response that is being sent.
func (t *throttledReads) charge(now time.Time, resp *wire.FetchResponse) {
	if t.throttle != nil && resp.ErrorCode == 0 {
		t.throttle.Add(now, t.lagging, t.inSync)
	}
}
