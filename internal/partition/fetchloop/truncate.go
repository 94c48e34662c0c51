package fetchloop

// A truncation syncs several files, and may save a tail or read a segment again. It runs in the
// background, because writes with acks=all wait for the fetcher's other partitions. Meanwhile the
// partition is left out of the fetch session.

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replication"
)

// Background runs work without blocking the Copier. Afterwards it calls done on the Copier's
// goroutine, between calls of its methods. If the broker stops, it may call neither.
type Background func(work func(), done func(now time.Time))

// waitWhileTruncatingMs limits how long the leader holds a request during a truncation. A Kafka
// leader reads the request that brings the partition back only after it has answered that one.
const waitWhileTruncatingMs = 10

// truncateDiverging truncates a log that diverges from the leader's.
func (c *Copier) truncateDiverging(now time.Time, p *partition, leader replication.EpochEnd) {
	c.truncate(now, p, func(r *replica.Replica, at replica.Position) error {
		end, err := r.TruncateDiverging(now, at, leader)
		if err == nil && end < at.Offset {
			c.opts.Log.Info("truncated log to match leader", "partition", r.Partition().String(), "from", at.Offset, "to", end, "leader", at.Leader,
				"leaderEpoch", at.LeaderEpoch)
		}
		return err
	})
}

// takeLeaderRange truncates a log whose end is outside the leader's log.
func (c *Copier) takeLeaderRange(now time.Time, p *partition, start, end kafka.Offset) {
	c.truncate(now, p, func(r *replica.Replica, at replica.Position) error {
		err := r.TakeLeaderRange(now, at, start, end)
		if err == nil {
			c.opts.Log.Info("local log does not overlap the leader's; resetting the fetch offset", "partition", r.Partition().String(), "offset", at.Offset,
				"leaderStart", start, "leaderEnd", end, "now", r.Log().EndOffset())
		}
		return err
	})
}

// truncate delays a partition until change has run in the background.
func (c *Copier) truncate(now time.Time, p *partition, change func(*replica.Replica, replica.Position) error) {
	r, at := p.replica, p.asked
	p.truncation, p.retry = &at, now
	c.delay(p)
	c.truncating++
	var err error
	c.background(func() { err = change(r, at) }, func(now time.Time) {
		c.truncating--
		if p.truncation == &at {
			p.truncation = nil
			c.settle(now, p, err)
		} else if !p.removed && p.truncation == nil {
			c.queue(p) // the log may have changed since the last request
		}
	})
}
