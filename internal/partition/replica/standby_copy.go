package replica

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Copy is a leader in a pair of clusters. On the standby, it appends the source's batches
// unchanged. So an epoch and an offset name the same record on all replicas of both clusters, and
// followers find where they diverge as usual.
//
// Its methods take the position that a decision was based on, and return ErrSuperseded if that has
// changed.
type Copy struct{ *Replica }

// Standing describes a leader's log.
type Standing struct {
	Copy
	Position       // during a promotion, without the markers
	Aborted  int64 // these markers
	// These are as in standby.Report.
	FullyCommitted, ISRCaughtUp, BelowMinISR, FullISR, Resigned bool
}

// Standings describes the logs that this broker leads, and returns the version of the pair's state
// that all of them obey.
func (s *Set) Standings() (all []Standing, version int64) {
	s.changing.Lock()
	defer s.changing.Unlock()
	for _, r := range s.sorted() {
		if st, ok := (Copy{r}).standing(); ok {
			all = append(all, st)
		}
	}
	return all, s.pairing.Load().Version
}

func (c Copy) standing() (Standing, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ro, l, end := c.role.Load(), c.leader, c.Log().EndOffset()
	s := Standing{Copy: c, Position: c.at(end), Resigned: ro.resigned}
	if l == nil {
		s.LeaderEpoch--
		return s, ro.resigned && ro.offline == nil
	}
	if ro.mode == promoting {
		s.Position, s.Aborted = c.at(ro.fork), end-ro.fork
	}
	s.FullISR = len(l.ISR()) == len(l.Partition().Replicas)
	s.BelowMinISR = l.UnderMinISR()
	s.ISRCaughtUp = !slices.ContainsFunc(l.Followers(), func(f replication.Progress) bool {
		return f.EndOffset != end && slices.Contains(l.MaximalISR(), f.ID)
	})
	s.FullyCommitted = s.ISRCaughtUp && l.HighWatermark() == end && !s.BelowMinISR
	return s, true
}

func (c Copy) at(end kafka.Offset) Position {
	ro, log := c.role.Load(), c.Log()
	p := Position{Leader: ro.leader, LeaderEpoch: ro.epoch, Offset: end, LastEpoch: kafka.NoLeaderEpoch, LogStart: log.LogStartOffset()}
	if end > p.LogStart {
		p.LastEpoch, _ = log.EpochAt(end - 1)
	}
	return p
}

// Next returns the position of the next fetch from the source. ok is false unless the replica leads
// on a standby, and no rewind is pending.
func (c Copy) Next() (p Position, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p = c.at(c.Log().EndOffset())
	_, rewinds := c.set.pairing.Load().rewinds[c.key()]
	return p, c.copiesAt(p) && !rewinds
}

// WillTruncate reports whether a pending rewind removes an offset.
func (c Copy) WillTruncate(offset kafka.Offset) bool {
	f, pending := c.set.pairing.Load().rewinds[c.key()]
	empties := f.HadLongerLog && c.Log().Compacted()
	return pending && (offset >= f.EndOffset || empties)
}

func (c Copy) copiesAt(p Position) bool { return c.leadsAt(p, copying) }

func (c Copy) leadsAt(p Position, in mode) bool {
	ro := c.role.Load()
	return ro.leads && ro.mode == in && ro.epoch == p.LeaderEpoch && c.Log().EndOffset() == p.Offset
}

// Take appends what the source has returned for a fetch at p, and follows its log start. Like a
// follower, it may stop before a batch that nothing confirms; see storage.Log.KeepConfirmed.
func (c Copy) Take(now time.Time, p Position, f Fetched) error {
	return c.take(now, p, f, func(v *record.Validated) error { return c.Log().KeepConfirmed(v, f.Records, f.Border) })
}

// TakeAll is Take for batches from a backup, which has checked them.
func (c Copy) TakeAll(now time.Time, p Position, f Fetched) error {
	return c.take(now, p, f, func(*record.Validated) error { return nil })
}

func (c Copy) take(now time.Time, p Position, f Fetched, shorten func(*record.Validated) error) error {
	var v *record.Validated
	if len(f.Records) > 0 {
		var err error
		if v, err = record.Validate(f.Records, &record.Options{Partition: c.partition, Origin: record.Replica, LeaderEpoch: p.LeaderEpoch}); err != nil {
			return err
		}
		defer v.Release()
		if err := shorten(v); err != nil {
			return err
		}
	}
	return c.extend(now, p, func(log *storage.Log) (err error) {
		if start := min(f.LogStart, log.HighWatermark()); start > p.LogStart {
			_, err = log.AdvanceStartOffset(start)
			c.requireStartLocked() // the source may have confirmed it
		}
		if err == nil && v != nil && len(v.Batches) > 0 {
			c.Count(ReplicationBytesIn, int64(v.InputBytes))
			c.countWritten(now, v.InputBytes) // the source is this cluster's producer
			_, err = appendCopy(now, log, v, f.source(log))
		}
		return err
	})
}

// Write appends a batch of the standby's own, in a topic that the source hides.
func (c Copy) Write(now time.Time, p Position, batch []byte) error {
	return c.extend(now, p, func(*storage.Log) error { return c.appendOwnLocked(now, p.LeaderEpoch, batch) })
}

func (c Copy) extend(now time.Time, p Position, write func(*storage.Log) error) error {
	segments := c.Log().Segments()
	err := c.step(func(a *after) error {
		if _, rewinds := c.set.pairing.Load().rewinds[c.key()]; rewinds || !c.copiesAt(p) {
			return ErrSuperseded
		}
		c.countSessionsLocked()
		err := write(c.Log())
		c.grownLocked(a, now)
		if err == nil || errors.Is(err, storage.ErrFull) || errors.As(err, new(*storage.UnexpectedOffsetError)) {
			return err
		}
		return c.logErrorLocked(err)
	})
	if c.Log().Segments() > segments {
		c.set.opts.Rolled(c.Log())
	}
	return err
}

// Shared returns where the log at p stops being the source's, whose epoch ends as given.
func (c Copy) Shared(p Position, source replication.EpochEnd) kafka.Offset {
	var own replication.EpochEnd
	own.Epoch, own.End = c.Log().EndOffsetForEpoch(source.Epoch)
	return replication.Truncation(source, own, p.Offset)
}

// Rewind saves the records from an offset on, and truncates them. If they can't be saved, it
// changes nothing.
func (c Copy) Rewind(now time.Time, p Position, to kafka.Offset) error {
	if c.setsAside(p, to) {
		return c.beginAgain(now, p, to)
	}
	saved := c.firstToSave(p, to)
	if err := c.save(p, saved); err != nil {
		return err
	}
	return c.reset(p, func(log *storage.Log) error {
		if c.firstToSave(p, to) < saved { // the next attempt saves more
			return ErrSuperseded
		}
		return c.truncateOrDiscard(log, to, now)
	})
}

func (c Copy) save(p Position, to kafka.Offset) error {
	if !c.copiesAt(p) {
		return ErrSuperseded
	}
	if from := max(to, c.Log().LocalStartOffset()); from < p.Offset {
		name, err := c.saveIntact(from)
		if err != nil {
			return fmt.Errorf("records that the source lacks can't be saved: %w", err)
		}
		c.set.opts.Note("saved records before truncating the copy", c.partition, fmt.Errorf("offsets %d to %d are in %s", from, p.Offset-1, name))
	}
	return nil
}

// saveIntact is SaveTail, but fails while a repair may bring back a part of the tail. The followers
// drop their good copies after this leader, and don't always save them.
func (c Copy) saveIntact(from kafka.Offset) (string, error) {
	if err := c.repairableFrom(from); err != nil {
		return "", err
	}
	name, err := c.Log().SaveTail(from)
	if vfs.NoSpace(err) { // each retry would read the whole tail
		return "", err
	}
	unread := c.Log().Health().CheckTail(from)
	return name, cmp.Or(c.repairableFrom(from), err, unread)
}

// repairableFrom returns an error if the log has damage from an offset on that isn't known to be
// lost on all replicas.
func (c Copy) repairableFrom(from kafka.Offset) error {
	if c.set.pairing.Load().rewinds[c.key()].Damaged { // the rewind is the repair
		return nil
	}
	for _, d := range c.Log().Damage() {
		lost := slices.ContainsFunc(c.Findings(), func(f repair.Finding) bool { return f.Lost && f.First <= max(d.First, from) && d.End <= f.Last+1 })
		if d.End > from && !d.Kind.Readable() && !lost {
			return fmt.Errorf("they wait for a repair, see highwater doctor: %w", d.Err())
		}
	}
	return nil
}

// StartAt empties a log that has no offset in common with the source's. It saves a doubted one,
// because the source can no longer show where that has forked.
func (c Copy) StartAt(now time.Time, p Position, start kafka.Offset) error {
	if c.Doubted(p) {
		if err := c.save(p, p.LogStart); err != nil {
			return err
		}
	}
	return c.reset(p, func(log *storage.Log) error { return log.TruncateFullyAndStartAt(start, kafka.NoOffset, now) })
}

// Doubted reports whether the log at p may have forked from the source's at an unknown offset.
func (c Copy) Doubted(p Position) bool {
	s := c.set.pairing.Load()
	return s.mode == copying && s.MayHaveDivergedAt > s.CaughtUpAt && p.Offset > p.LogStart && !c.copied(c.Log(), p.Offset-1)
}

// reset resigns before it changes the log, because what a leader knows of its followers only holds
// while its log grows. It leads again in the next epoch.
func (c Copy) reset(p Position, change func(*storage.Log) error) error {
	return c.resetIn(copying, p, change)
}

func (c Copy) resetIn(in mode, p Position, change func(*storage.Log) error) error {
	return c.step(func(a *after) error {
		if !c.leadsAt(p, in) {
			return ErrSuperseded
		}
		c.role.Store(&role{leader: kafka.NoBroker, epoch: p.LeaderEpoch + 1, resigned: true})
		c.resignLocked(kerr.NotLeaderOrFollower)
		a.consumers, a.followers = true, true
		err := change(c.Log())
		if err != nil && !errors.Is(err, ErrSuperseded) {
			return c.logErrorLocked(err)
		}
		c.followHighWatermarkLocked(c.Log(), c.highWatermark.Load())
		return err
	})
}

func (r *Replica) truncateOrDiscard(log *storage.Log, to kafka.Offset, now time.Time) error {
	if r.discards(log, to) {
		return storage.Discard(log, min(to, log.LogStartOffset()), now)
	}
	return r.truncateOrCopyAgain(log, to, now)
}

// discards reports whether a truncation must empty the log, because compaction may have seen the
// records that go. They may have displaced older values of their keys, which only a new copy brings
// back. For a former primary's records the cleaned offset proves nothing: this log may have copied
// the compaction of another replica. A replica that was away may truncate after the switch back.
func (r *Replica) discards(log *storage.Log, to kafka.Offset) bool {
	p, end := r.set.pairing.Load(), log.EndOffset()
	f, pending := p.rewinds[r.key()]
	if pending && to > (Copy{r}).Shared(Position{Offset: end}, replication.EpochEnd{Epoch: f.LastEpoch, End: f.EndOffset}) {
		return false // its leader has yet to save the records from the fork on
	}
	cleaned := (p.mode == copying || p.FirstLeaderEpoch > 0) && to < seenByCleaners(log, p.mode)
	dropsOwnRecords := to < end && !r.copied(log, to)
	forked := p.mode == copying && log.Compacted() && (f.HadLongerLog || dropsOwnRecords)
	return cleaned || forked
}

// seenByCleaners returns the offset below which compaction may have seen the records of a log.
//
// The border shows the work of other cleaners, but it may be too high. A copy that catches up has
// the border of its source, and a cut raises it above the batches that it writes again. A replica
// in the ISR would then empty its log after a mere change of leader. So the border counts only on a
// standby, whose source sends everything again, and only for committed records.
func seenByCleaners(log *storage.Log, in mode) kafka.Offset {
	if in != copying {
		return log.OwnCleanedTo()
	}
	return committedCleanedTo(log)
}

// firstToSave returns from where the log at p must be saved before truncateOrDiscard.
func (c Copy) firstToSave(p Position, to kafka.Offset) kafka.Offset {
	if c.Doubted(p) && c.discards(c.Log(), to) {
		return p.LogStart
	}
	return to
}

// copied reports whether a record on a standby came from its current source, which still has it.
func (r *Replica) copied(log *storage.Log, offset kafka.Offset) bool {
	p := r.set.pairing.Load()
	epoch, _ := log.EpochAt(offset)
	return p.mode == copying && epoch >= p.FirstLeaderEpoch
}
