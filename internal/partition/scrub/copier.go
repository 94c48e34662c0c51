package scrub

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/restore"
	"github.com/highwater/highwater/internal/partition/storage"
)

// A replica that no patch can make whole copies its partition again:
//
//  1. It reads its source's log through, into a second log. The old one stays in service.
//  2. It goes offline, and so leaves the ISR.
//  3. Once no controller would elect it, it reads the rest, and the copy takes over.
//  4. Once it is in sync again, it removes each old segment whose records are all in the new log.
//
// If the partition needs the replica before step 3 is done, the old log is opened again.
//
// A follower is stranded if it can't append before its repair. No write can be acknowledged with
// its help, even if it is in the ISR. So its copy doesn't wait for the others to suffice, and isn't
// throttled while they don't.

// copier opens the logs that damage has taken offline, and makes one copy at a time.
type copier struct {
	o       *Options
	due     map[kafka.TopicPartition]*backoff
	current *copying
	done    []*restore.Copy // in step 4
	delay   int             // further attempts before the next copy; see yield
}

// copying is a copy in steps 1 to 3.
type copying struct {
	*restore.Copy
	tiered       bool // it has yet to skip the uploaded records
	cannotAppend bool // when the log was last online
	compacted    bool // at any time during the copy

	job        *job // nil once the log is offline
	cleanSince kafka.LeaderEpoch
	cursor     repair.Cursor
	tail       *repair.Cursor // replaces cursor once readTail has begun
	began      time.Time
	start      kafka.Offset // where the cursor began
	// The rate is limited below the offset backlog. Above it, the copy might never catch up.
	backlog kafka.Offset
	next    time.Time // when the rate allows the next batch
	// At hurry the limit ends for a compacted log, so that no tombstone expires before it is read.
	hurry   time.Time
	stalled time.Time // since when the copy has been held up, or zero
}

// backoff delays the next try for a partition.
type backoff struct {
	tried time.Time
	pause time.Duration
}

// These values are guesses.
const (
	stuckAttempts = 3
	maxCopyPause  = 10 * time.Minute
	copyPatience  = 2 * time.Minute // without a batch
)

var errNeeded = errors.New("the partition needs this replica")

func (c *copier) step(jobs []*job) {
	maps.DeleteFunc(c.due, func(_ kafka.TopicPartition, b *backoff) bool {
		return c.o.Now().Sub(b.tried).Abs() > 2*b.pause+maxPause
	})
	if k := c.current; k != nil {
		if err := c.advance(k); err != nil {
			k.Discard()
			c.current = nil
			c.failed(k.Partition, k.job, err)
		}
	}
	c.openRefused()
	c.copyStuck(jobs)
	c.done = slices.DeleteFunc(c.done, c.prune)
}

// openRefused opens the logs that damage has taken offline, or else copies them.
func (c *copier) openRefused() {
	for _, d := range c.o.Replicas.Dirs() {
		for _, p := range d.RepairQueue().Refused() {
			config, ok := c.o.Replicas.Reopenable(d.Dir, p)
			hasCopy := c.current != nil && c.current.Partition == p
			if !ok || d.Err() != nil || hasCopy || !c.take(p) {
				continue
			}
			id, _ := d.OfflineTopicID(p)
			if err := c.reopen(d.Dir, p, id, func() error { return nil }); !passing(err) && !c.begin(d.Dir, p, id, config, nil) {
				c.o.Log.Warn("could not open offline log yet; retrying", "partition", p, "error", err)
			}
		}
	}
}

// copyStuck begins to copy a log that several attempts could not patch.
func (c *copier) copyStuck(jobs []*job) {
	for _, j := range jobs {
		p := j.log.Partition()
		needsCopy := j.stuck >= stuckAttempts+c.delay && len(j.sources) > 0 && j.sources[0] != c.o.ID
		if !needsCopy {
			continue
		}
		standing := c.o.Replicas.Membership(p)
		if c.current == nil && canSpare(standing, j.cannotAppend()) && c.take(p) {
			c.begin(j.log.Dir(), p, j.log.TopicID(), *j.log.Config(), j)
		}
		if c.isCopying(j) { // the next attempt only comes if the copy is held up
			j.replica.UpdateFindings(func(findings []repair.Finding) { replaceCopyAdvice(findings, beingCopied) })
		}
		writesWait := j.cannotAppend() && !standing.OthersMeetMinISR
		if k := c.current; k != nil && writesWait { // also if it is another partition's copy
			k.hurry, k.next = k.began, time.Time{}
		}
	}
}

func (c *copier) isCopying(j *job) bool {
	k := c.current
	return k != nil && k.job == j && k.stalled.IsZero()
}

const beingCopied = "the partition is being copied again, at up to highwater.scrub.bytes.per.second"

// stateOf returns what a copy waits for, or "" if that may need an operator.
func (c *copier) stateOf(j *job) string {
	k := c.current
	switch {
	case c.isCopying(j):
		return beingCopied
	case k == nil, k.job == j, !canSpare(c.o.Replicas.Membership(j.log.Partition()), j.cannotAppend()):
		return ""
	}
	return fmt.Sprintf("the broker copies one partition at a time, and %v is being copied now", k.Partition)
}

// canSpare reports whether the partition can do without the replica while its copy takes over.
func canSpare(m replica.Membership, cannotAppend bool) bool {
	stranded := cannotAppend && m.Follows
	return m.OthersMeetMinISR || stranded
}

func (j *job) cannotAppend() bool { return j != nil && j.log.Health().AwaitsRepair() }

// failed reports a copy that was dropped. j is nil if the log is offline.
func (c *copier) failed(p kafka.TopicPartition, j *job, err error) {
	if passing(err) {
		return
	}
	c.o.Log.Warn("could not copy the partition again; keeping the old log", "partition", p, "error", err)
	if j != nil { // the source must be chosen again
		j.copyFailed, j.memory, j.stuck = err, repair.Memory{}, stuckAttempts-1
	}
}

// take reports whether a try is due, and if so delays the next one.
func (c *copier) take(p kafka.TopicPartition) bool {
	last := cmp.Or(c.due[p], &backoff{pause: Tick / 2})
	if c.o.Now().Sub(last.tried).Abs() < last.pause {
		return false
	}
	c.due[p] = &backoff{c.o.Now(), min(2*last.pause, maxCopyPause)}
	return true
}

func (c *copier) reopen(d *storage.Dir, p kafka.TopicPartition, id kafka.TopicID, before func() error) error {
	found, err := c.o.Replicas.Reopen(c.o.Now(), d, p, id, before)
	for _, n := range found.Notes {
		c.o.Log.Info(n.Text, append([]any{"partition", p}, n.Args...)...)
	}
	if err == nil {
		c.o.Log.Info("log is online again", "partition", p)
	}
	return err
}

// begin begins a copy if the partition can spare the replica, and reports whether it did.
func (c *copier) begin(d *storage.Dir, p kafka.TopicPartition, id kafka.TopicID, config storage.Config, j *job) bool {
	standing := c.o.Replicas.Membership(p)
	if c.current != nil || !canSpare(standing, j.cannotAppend()) {
		return false
	}
	source := standing.Leader
	if j != nil {
		source = j.sources[0]
	}
	to, err := restore.NewCopy(d, p, id, config, c.o.Now())
	if err != nil {
		c.failed(p, j, err)
		return false
	}
	c.current = &copying{Copy: to, job: j, tiered: config.Tier.Mode == storage.TierOn, cleanSince: standing.CleanSince, cursor: repair.Cursor{From: source}}
	c.current.began, c.delay = c.o.Now(), 0
	if config.Compact {
		c.current.hurry = c.o.Now().Add(config.DeleteRetention / 4)
	}
	c.o.Log.Warn("copying the partition again, because no repair can make this replica whole", "partition", p, "from", source)
	return true
}

// advance does the work that is due. After an error, the copy must be discarded.
func (c *copier) advance(k *copying) error {
	standing := c.o.Replicas.Membership(k.Partition)
	others, err := c.o.replicasOf(k.Partition, k.TopicID)
	needless := k.job != nil && (k.job.replica.Stopped() || k.job.replica.Log() != k.job.log || k.job.log.Damage() == nil)
	switch {
	case err != nil, k.Dir.Err() != nil, needless:
		return storage.ErrChanged
	case !slices.Contains(standing.ISR, k.cursor.From) || standing.CleanSince != k.cleanSince:
		return fmt.Errorf("broker %d may no longer have all committed records", k.cursor.From)
	case k.job != nil:
		return c.prepare(k, standing, others)
	}
	return c.takeOver(k, standing, others)
}

// prepare does steps 1 and 2.
func (c *copier) prepare(k *copying, standing replica.Membership, others *repair.Replicas) error {
	k.cannotAppend = k.job.cannotAppend()
	k.compacted = k.compacted || k.job.log.Compacted()
	if !canSpare(standing, k.cannotAppend) { // a preferred election must not undo hours of work
		return c.stall(k, errNeeded)
	}
	if !slices.Contains(k.job.sources, k.cursor.From) { // after new damage, or new answers
		return c.stall(k, fmt.Errorf("broker %d is no source for all damaged ranges", k.cursor.From))
	}
	if whole, err := c.read(k, others); !whole {
		return err
	}
	if !standing.OthersMeetMinISR {
		if err := c.readTail(k); err != nil {
			return c.stall(k, err)
		}
	}
	if err := k.checkTombstones(others, c.o.Now()); err != nil {
		return fmt.Errorf("%w; if that recurs, raise delete.retention.ms", err)
	}
	if err := k.Sync(); err != nil {
		return err
	}
	// All that takes time, in which the source or another replica may have left the ISR.
	now, damage := c.o.Replicas.Membership(k.Partition), k.job.log.Damage()
	if damage == nil || !canSpare(now, k.cannotAppend) || !slices.Contains(now.ISR, k.cursor.From) {
		return c.stall(k, errNeeded)
	}
	k.job.replica.Fail(damage[0].Err())
	k.job, k.stalled = nil, time.Time{}
	delete(c.due, k.Partition) // the old log may be needed at once
	return nil
}

// mayReplace reports whether the partition can do without the old log, which is offline.
func (k *copying) mayReplace(m replica.Membership) bool {
	lacksTail := m.Eligible && k.tail == nil
	return canSpare(m, k.cannotAppend) && !lacksTail
}

// yield delays the next copy. Two replicas that go offline together both give up, so each waits
// for a time of its own.
func (c *copier) yield(m replica.Membership) error {
	c.delay = m.Position
	return errNeeded
}

// takeOver does step 3.
func (c *copier) takeOver(k *copying, standing replica.Membership, others *repair.Replicas) error {
	if !k.mayReplace(standing) {
		return c.yield(standing)
	}
	if whole, err := c.read(k, others); !whole {
		return err
	}
	if standing.Eligible && !standing.Unelectable {
		return c.stall(k, errors.New("the controller may still elect this replica"))
	}
	if !standing.Unelectable || k.Dir.Log(k.Partition) != nil {
		return nil
	}
	if err := k.Finish(c.o.Now()); err != nil {
		return err
	}
	err := c.reopen(k.Dir, k.Partition, k.TopicID, func() error {
		if now := c.o.Replicas.Membership(k.Partition); !now.Unelectable || !k.mayReplace(now) {
			return storage.ErrChanged
		}
		return k.TakeOver(c.o.Now())
	})
	if err == nil {
		c.current, c.done = nil, append(c.done, k.Copy)
		c.o.Stats.Repaired.Add(1)
	}
	return err
}

// checkTombstones returns an error if a tombstone may have expired on the source after its record
// was copied. Half of its time is a margin for the clean that began that time.
func (k *copying) checkTombstones(others *repair.Replicas, now time.Time) error {
	tookLong := now.Sub(k.began) >= k.job.log.Config().DeleteRetention/2
	if !tookLong || !k.compacted {
		return nil
	}
	return k.cursor.Verify(others, k.start)
}

// stall returns why, once a copy has been held up for too long.
func (c *copier) stall(k *copying, why error) error {
	k.stalled = cmp.Or(k.stalled, c.o.Now())
	if c.o.Now().Sub(k.stalled).Abs() < copyPatience {
		return nil
	}
	return why
}

// read copies for at most a Tick, and reports whether it has reached the source's high watermark.
func (c *copier) read(k *copying, others *repair.Replicas) (whole bool, _ error) {
	if k.tail != nil {
		return true, nil
	}
	if k.tiered {
		if why := c.skipUploaded(k, others); why != nil {
			return false, c.stall(k, why)
		}
	}
	began := c.o.Now()
	for c.o.Now().Sub(began).Abs() < Tick && k.next.Sub(began) < Tick {
		var failed error
		err := k.cursor.Read(others, repair.NoEnd, func(b repair.Batch) error {
			k.stalled = time.Time{}
			k.pace(b, began, c.o.BytesPerSecond)
			failed = k.Append(b.Bytes, began)
			return failed
		})
		switch {
		case errors.Is(err, repair.ErrEnd):
			return true, nil
		case failed != nil, errors.Is(err, repair.ErrDiffers), errors.Is(err, ErrStopped):
			return false, err
		case repair.IsFinal(err):
			start, unknown := others.StartOf(k.cursor.From)
			if unknown != nil || start <= k.cursor.Next {
				return false, err
			}
			k.start, k.cursor = start, repair.Cursor{From: k.cursor.From, Next: start}
			if err := k.StartAt(start, began); err != nil {
				return false, err
			}
		case err != nil:
			return false, c.stall(k, err)
		}
	}
	return false, nil
}

// pace counts a batch against the rate, if that still applies.
func (k *copying) pace(b repair.Batch, now time.Time, bytesPerSecond int64) {
	if k.next.Before(now) {
		k.next = now
	}
	k.backlog = cmp.Or(k.backlog, k.cursor.HighWatermark)
	hurries := !k.hurry.IsZero() && !now.Before(k.hurry)
	if b.Last < k.backlog && !hurries {
		k.next = k.next.Add(duration.Of(len(b.Bytes), time.Second) / time.Duration(bytesPerSecond))
	}
}

// readTail copies the batches above the source's high watermark that the old log has too. An
// earlier leader may have acknowledged them, and too few other replicas have them. The source may
// still truncate them, so the copy must take nothing else afterwards.
func (c *copier) readTail(k *copying) error {
	others, err := c.o.replicasOf(k.Partition, k.TopicID)
	if err != nil {
		return err
	}
	others.Leads, others.EpochAt = true, k.job.log.EpochAt
	if k.tail == nil {
		k.tail = new(k.cursor)
	}
	for err == nil && k.tail.Next < k.job.log.EndOffset() {
		err = k.tail.Read(others, repair.NoEnd, func(b repair.Batch) error { return k.Append(b.Bytes, c.o.Now()) })
	}
	if errors.Is(err, repair.ErrEnd) || errors.Is(err, repair.ErrUncommitted) {
		return nil // the source has no more of them
	}
	return err
}

// skipUploaded lets a copy begin after the records in remote storage. They may not fit on the disk.
func (c *copier) skipUploaded(k *copying, others *repair.Replicas) error {
	local, err := c.sourceOffset(k, replica.EarliestLocalTimestamp)
	if err != nil {
		return err
	}
	q := replica.PrefixQuery{Partition: k.Partition, TopicID: k.TopicID, Gone: kafka.OffsetAndEpoch{Offset: local.Offset - 1, Epoch: kafka.NoLeaderEpoch}}
	if q.Uploaded, err = c.sourceOffset(k, replica.LatestTieredTimestamp); err != nil {
		return err
	}
	if q.Start, err = others.StartOf(k.cursor.From); err != nil {
		return err
	}
	prefix, err := c.o.Replicas.Remote().Prefix(q)
	if prefix != nil {
		k.start, k.cursor.Next, err = prefix.End, prefix.End, k.StartAfter(prefix, c.o.Now())
	} else if err == nil && local.Offset > q.Start {
		err = errors.New("the records in remote storage can't be skipped yet")
	}
	k.tiered = err != nil
	return err
}

func (c *copier) sourceOffset(k *copying, timestamp int64) (o kafka.OffsetAndEpoch, _ error) {
	req := startRequest(k.Partition)
	req.Topics[0].Partitions[0].Timestamp = timestamp
	m, err := c.o.Ask(k.cursor.From, req)
	if err != nil {
		return o, err
	}
	p, err := listedPartition(m.(*kmsg.ListOffsetsResponse))
	return kafka.OffsetAndEpoch{Offset: p.Offset, Epoch: kafka.LeaderEpoch(p.LeaderEpoch)}, err
}

// prune does a part of step 4, and reports whether it is complete.
func (c *copier) prune(k *restore.Copy) bool {
	l := k.Dir.Log(k.Partition)
	if l == nil || l.TopicID() != k.TopicID {
		return true
	}
	m := c.o.Replicas.Membership(k.Partition)
	catchingUp := m.OutOfSync || m.Eligible
	for began := c.o.Now(); !catchingUp && c.o.Now().Sub(began).Abs() < Tick; {
		if kept, done := k.Prune(l); done {
			c.o.Log.Warn("copied the partition again; check the disk", "partition", k.Partition, "oldSegmentsKept", len(kept), "files", strings.Join(kept[:min(len(kept), 3)], ","))
			return true
		}
	}
	return false
}
