package capture

import (
	"cmp"
	"fmt"
	"math/bits"
	"time"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/settings"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
)

// partition is what a run knows about one partition of the source.
type partition struct {
	id        kafka.TopicIDPartition
	topic     string
	leader    describe.Leader
	policy    settings.Policy // zero if it is unknown, which trusts no gap
	described bool            // its policy was asked for

	// current goes into the points. next is nil, or replaces it once it is whole.
	current, next *logCopy
	slowDigest    uint64          // of the last pass that took too long
	failedCopies  int             // in a row
	renewAt       time.Time       // when the next one may begin
	skipped       [2]kafka.Offset // the offsets that have expired since the last point, uncopied
	dropped       []droppedCopy   // since the last point

	sourceEnd kafka.Offset
	schedule
	// problem says why the last request failed. behind says why the run has stopped waiting for it.
	problem, behind string
	// stuckSince is the time of the first failure since the copy has grown or caught up, or zero.
	// An answer alone doesn't clear it: the proof after a failure asks for a readable batch.
	stuckSince time.Time
	wasBehind  bool // so the next wait ends at its first problem
	unread     bool // it is behind because its requests fail, or bring nothing
}

// position is an offset that a leader has named.
type position struct {
	offset kafka.Offset
	epoch  kafka.LeaderEpoch
}

// A copy of a compacted log keeps all old values, so it is renewed now and then. These are guesses.
const (
	renewDoubledAfter = time.Hour
	renewChangedAfter = 7 * 24 * time.Hour
	renewAboveBytes   = 1 << 20
	// quickCopies may fail in a row. After that, points go on without the partition.
	quickCopies = 3
)

func (p *partition) name() kafka.TopicPartition {
	return kafka.TopicPartition{Topic: p.topic, Partition: p.id.Partition}
}

func (p *partition) copies() []*logCopy {
	if p.next == nil {
		return []*logCopy{p.current}
	}
	return []*logCopy{p.current, p.next}
}

func (p *partition) setPolicy(policy settings.Policy) {
	p.policy, p.described = policy, true
	for _, c := range p.copies() {
		if c.pass != nil {
			c.pass.retention = min(c.pass.retention, policy.DeleteRetentionMs)
		}
	}
}

// readsGaps reports whether a copy relies on delete.retention.ms now.
func (p *partition) readsGaps() bool {
	c := cmp.Or(p.next, p.current)
	return c.Stopped == "" && !c.whole && c.pass != nil && (c.pass.hasGap || p.policy.Compacts)
}

// doubts reports whether a copy's first pass may have missed tombstones.
func (p *partition) doubts(c *logCopy) bool {
	tooSlow := c.pass != nil && c.pass.hasGap && c.pass.gapAfter >= c.pass.retention
	return tooSlow && c.pass.gapDigest != p.slowDigest
}

// has reports whether the current copy equals the source's log up to a position.
func (p *partition) has(goal position) bool {
	c := p.current
	return c.Stopped == "" && !p.doubts(c) && c.matched >= goal.epoch && c.end >= goal.offset
}

// renew begins, drops or adopts the next copy. It returns why it has begun one, or "".
func (p *partition) renew(now time.Time) (why string) {
	for _, c := range p.copies() {
		if c.Stopped == "" && c.whole && p.doubts(c) {
			c.Stopped, p.slowDigest = stoppedByTime, c.pass.gapDigest
		}
	}
	switch {
	case p.next != nil && p.next.Stopped != "":
		p.dropNext(now)
	case p.next != nil && p.next.whole:
		p.retire(p.next.start)
		if p.current.Stopped != stoppedByFork {
			p.next.saved = min(max(p.next.saved, p.current.saved), p.next.end)
		}
		p.current, p.next, p.failedCopies = p.next, nil, 0
	}
	why = p.whyRenew(now)
	if why == "" || p.next != nil || now.Before(p.renewAt) {
		return ""
	}
	p.next, p.due = newCopy(p.topic, 0), now
	return why
}

func (p *partition) dropNext(now time.Time) {
	p.failedCopies++
	if p.failedCopies >= quickCopies {
		p.renewAt = now.Add(backoff.Backoff{First: time.Minute, Max: 64 * time.Minute}.Pause(p.failedCopies - quickCopies))
	}
	if p.current.Stopped != "" && p.current.Stopped != stoppedByFork && p.current.Stopped != stoppedByLoss { // the points must name those
		p.current.Stopped = p.next.Stopped
	}
	p.next = nil
}

func (p *partition) whyRenew(now time.Time) string {
	c := p.current
	age := now.Sub(time.UnixMilli(c.Began))
	doubled := age > renewDoubledAfter && c.Bytes > 2*c.FirstBytes+renewAboveBytes
	changed := age > renewChangedAfter && c.Bytes > c.FirstBytes
	if c.Stopped == "" && c.whole && p.policy.Compacts && (doubled || changed) {
		return "the copy has values that compaction may have removed since"
	}
	return c.Stopped
}

// followStart moves a copy's start up to the source's log start.
func (p *partition) followStart(c *logCopy, start kafka.Offset) {
	switch {
	case c.Stopped == stoppedByFork: // that is the start of another log
	case start <= c.end:
		c.start = max(c.start, min(start, c.saved))
	default:
		p.restart(c, start)
	}
}

// restart empties a copy, because the source has deleted all its records.
func (p *partition) restart(c *logCopy, start kafka.Offset) {
	if c == p.current {
		p.retire(start)
	}
	kept := archive.Cursor{Began: c.Began, FirstBytes: min(c.FirstBytes, 1)}
	*c = *newCopy(p.topic, start)
	c.Cursor = kept
}

func (p *partition) noteSkipped(start kafka.Offset) {
	if c := p.current; c.Began != 0 && start > c.end {
		if p.skipped[1] == 0 {
			p.skipped[0] = c.end
		}
		p.skipped[1] = start
	}
}

func (p *partition) describeSkipped() string {
	return fmt.Sprintf("%v (offsets %d to %d)", p.name(), p.skipped[0], p.skipped[1]-1)
}

// The lanes. Those from byTime on have the topics whose retention differs less than eightfold.
const (
	internal archive.Lane = iota // no restore of a cluster can do without these
	compacted
	forever
	trimmed // by size, or by an application
	byTime
)

func (p *partition) lane() archive.Lane {
	switch hours := p.policy.RetentionMs / time.Hour.Milliseconds(); {
	case kafka.IsInternalTopic(p.topic):
		return internal
	case p.policy.Compacts:
		return compacted
	case p.policy.RetentionMs >= 0:
		return byTime + archive.Lane(min(bits.Len64(uint64(hours))/3, 4))
	case p.policy.RetentionBytes >= 0 || p.current.start > 0:
		return trimmed
	}
	return forever
}

func (p *partition) fail(now time.Time, err error) {
	if p.stuckSince.IsZero() {
		p.stuckSince = now
	}
	p.problem, p.due = err.Error(), now.Add(retryAfter)
	p.forgetProofs()
}

// noteAnswer follows a Fetch for a copy that has ended at an offset before it.
func (p *partition) noteAnswer(c *logCopy, before kafka.Offset) {
	awaited := c == p.current || p.current.Stopped != ""
	caughtUp := p.hasProved(c) && c.end >= p.sourceEnd
	if awaited && (c.end > before || caughtUp) {
		p.stuckSince = time.Time{}
	}
}

// isHopeless reports whether a point should stop waiting for the partition.
func (p *partition) isHopeless(now time.Time, patience time.Duration) bool {
	return p.problem != "" && (p.wasBehind || now.Sub(p.stuckSince) >= patience)
}
