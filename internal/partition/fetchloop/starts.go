package fetchloop

// A fetch reports the stored log start offset, because DeleteRecords waits for it. The fetcher
// doesn't wait for that write. It keeps its requests short meanwhile, and looks before each one. A
// second request wouldn't do, because a Kafka leader reads it only after the first one's wait.

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/duration"
)

// startsRound is how often a fetcher checks whether retention has advanced the log start offset of
// an idle partition. The leader needs that only to direct consumers here. So with many partitions,
// the rounds are rarer, and cost the same per second.
func startsRound(partitions int) time.Duration {
	return max(time.Second, duration.Of(partitions, 10*time.Millisecond))
}

// lookAtStarts queues partitions if their stored start has changed since it was last sent to the
// leader.
func (c *Copier) lookAtStarts(now time.Time) {
	c.lastStarts = now
	for _, p := range c.partitions {
		c.queueNewStart(p)
	}
}

func (c *Copier) queueNewStart(p *partition) {
	if p.known && p.replica.StoredStart() != p.storedStart {
		c.queue(p)
	}
}

// followStart must be called after a response was passed to a replica.
func (c *Copier) followStart(now time.Time, p *partition) {
	if !p.storing && p.replica.StoresStart() {
		p.storing, c.storing, c.storingSince = true, append(c.storing, p), now
	}
	c.queueNewStart(p) // afterwards, because the write may end in between
}

// lookAtStoring queues the partitions whose awaited starts were stored, and returns how long the
// leader may hold the next request. That grows while nothing changes, as when a disk hangs.
func (c *Copier) lookAtStoring(now time.Time) time.Duration {
	c.storing = slices.DeleteFunc(c.storing, func(p *partition) bool {
		p.storing = !p.removed && p.replica.StoresStart()
		if p.known && p.replica.StoredStart() != p.storedStart {
			c.queue(p)
			c.storingSince = now
		}
		return !p.storing
	})
	if len(c.storing) == 0 {
		return c.opts.MaxWait
	}
	return min(max(now.Sub(c.storingSince)/2, time.Millisecond), c.opts.MaxWait)
}
