package fetchloop

// follower.replication.throttled.rate (KIP-73). Above the rate, throttled partitions that lag leave
// the fetch session for a while, like partitions with an error.

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/partition/wire"
)

// longestHold is how soon a partition that is held back notices a new rate or the end of its
// throttle.
const longestHold = time.Second

// charge records the bytes that were appended to a throttled partition, and whether it still lags.
// A member of the ISR never lags, because it has everything below the leader's high watermark.
func (c *Copier) charge(now time.Time, p *partition, q *wire.FetchPartitionResponse) {
	throttle := p.replica.FollowerThrottle()
	if throttle == nil {
		p.lags = false
		return
	}
	if p.asked.Offset < q.HighWatermark {
		throttle.Add(now, len(q.Records), 0)
	} else {
		throttle.Add(now, 0, len(q.Records))
	}
	p.lags = p.replica.Log().EndOffset() < q.HighWatermark
	if p.lags && !p.listed {
		p.listed = true
		c.lagging = append(c.lagging, p)
	}
}

// holdBack delays the partitions that lag while the rate is exceeded. It returns the time until the
// first of them is due.
func (c *Copier) holdBack(now time.Time) time.Duration {
	next := never
	c.lagging = slices.DeleteFunc(c.lagging, func(p *partition) bool {
		throttle := p.replica.FollowerThrottle()
		if throttle == nil || !p.lags || p.removed {
			p.listed = false
			return true
		}
		// Records that are already on their way would be thrown away, and sent again later.
		inFlight := c.unanswered > 0 && !p.queued
		if inFlight || !p.retry.IsZero() {
			return false
		}
		if pause := min(throttle.Pause(now, 0), longestHold); pause > 0 {
			p.retry, next = now.Add(pause), min(next, pause)
			c.delay(p)
		}
		return false
	})
	return next
}
