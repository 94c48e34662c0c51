package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Start is what a session knows about a partition when it begins.
type Start struct {
	Saved Position
	// Found means that the positions topic has a record for the partition, if only a null value.
	Found          bool
	Source, Target *Log
	Reset          kafka.Offset // according to auto.offset.reset
	Writes         *Writes
}

var (
	// ErrGap means that a partition stops at the last gap in its cursor's findings.
	ErrGap = errors.New("gap in the source")
	// ErrNeedsPosition is wrapped by errors that end with a position for an operator to write.
	ErrNeedsPosition = errors.New("stop the mirror and write the position")
	// ErrInFlight means that a partition waits, because an earlier write may still arrive.
	ErrInFlight = errors.New("the target has not answered the last write, which is being repeated; check its brokers and the network")
)

// Resume checks a saved position against both logs, and returns the cursor with which the copy
// continues. After an error nothing may be copied. If there is a cursor all the same, its findings
// and its position are valid, and saving it keeps the progress.
func (f *Flow) Resume(s Start) (*Cursor, error) {
	if s.Writes.inFlight && !differ(s.Writes.topic, s.Target.ID) {
		return nil, ErrInFlight
	}
	c := f.cursor(s.Saved)
	var err error
	if !s.Found {
		err = c.begin(s)
	} else {
		if c.Next < 0 {
			c.place(s.Source, s.Reset)
		}
		err = c.checkCopy(s.Source, s.Target)
	}
	if err != nil {
		return nil, err
	}
	for {
		gap, d, err := c.verifySource(s.Source, s.Target, s.Reset)
		if d != nil && d.certain && !f.StopAtGap {
			err = c.checkRewind(s.Source, s.Target, d.at)
		}
		if err != nil {
			return c, err
		}
		if gap == nil {
			break
		}
		c.findings.Gaps = append(c.findings.Gaps, *gap)
		if f.StopAtGap {
			return c, ErrGap
		}
		c.cross(gap, s.Source)
	}
	c.TopicID = s.Source.ID
	if c.Epoch < 0 {
		c.Epoch = s.Source.Epoch
	}
	// A crash can lose the last sync, and a quiet partition would never get another one.
	if sync, ok := c.SavedSync(); ok {
		c.findings.Syncs = append(c.findings.Syncs, sync)
	}
	if err := c.replay(s.Source, s.Target); err != nil {
		return c, err
	}
	if c.Confirm(s.Target) {
		return c, nil
	}
	_, err = c.Audit(s.Source, s.Target, s.Writes)
	return c, unlessUnreadable(err)
}

// place gives a partition its first position.
func (c *Cursor) place(source *Log, offset kafka.Offset) {
	c.seek(offset, source)
	if offset > source.Start {
		c.Copy.Complete = offset
	}
}

// begin starts a partition without a position. The positions topic may have lost it, so a copy
// that has the source's first record is left to replay.
func (c *Cursor) begin(s Start) error {
	c.Copy = Ledger{Valid: true, ID: s.Target.ID, Epoch: s.Target.Epoch, End: s.Target.Start, Producer: -1}
	c.seek(s.Source.Start, s.Source)
	first, there := s.Source.scan(0, s.Source.End), s.Target.scan(0, s.Target.End)
	if s.Target.Start < s.Target.End && first.next() {
		for n := 0; n < auditLimit && there.next(); n++ {
			if there.isCopyOf(first.Entry) {
				return nil
			}
		}
	}
	if err := c.blocking(cmp.Or(first.err, there.err)); err != nil {
		return err
	}
	c.place(s.Source, s.Reset)
	if err := c.refuseDoubles(s.Source, s.Target); err != nil {
		return err
	}
	long := max(s.Source.End-s.Source.Start, s.Target.End-s.Target.Start) > auditLimit
	c.findings.MayDouble = s.Target.Start < s.Target.End && c.Next < s.Source.End && (long || first.err != nil || there.err != nil)
	// With a prefix, old records are an earlier copy. With the same name, producers wrote them.
	c.Copy.Since, c.Copy.End = s.Target.End, s.Target.End
	if c.flow.Policy.Identity {
		c.Copy.add(Range{Foreign, s.Target.Start, s.Target.End, c.Next})
	}
	return nil
}

// blocking returns an error of reading if the copy must not go on without those records.
func (c *Cursor) blocking(err error) error {
	if c.flow.ExactlyOnce && errors.Is(err, ErrDamaged) {
		return fmt.Errorf("%w; let a healthy replica lead, or %w yourself", err, ErrNeedsPosition)
	}
	return unlessUnreadable(err)
}

func unlessUnreadable(err error) error {
	if errors.Is(err, ErrUnreadable) {
		return nil
	}
	return err
}

// checkSource returns the gap between the position and the source, or nil.
func (c *Cursor) checkSource(source *Log, reset kafka.Offset) (*Gap, error) {
	if differ(c.TopicID, source.ID) {
		return &Gap{Recreated, c.Next, max(c.Next, c.End), source.Start}, nil
	}
	reset = min(max(reset, source.Start), source.End)
	switch left, err := source.Survives(c.Next, c.Epoch); {
	case err != nil:
		return nil, err
	case left < c.Next && c.Epoch < 0:
		return &Gap{Truncated, left, c.Next, reset}, nil
	case left < c.Next:
		return &Gap{Truncated, left, c.Next, left}, nil
	case c.Next < source.Start:
		return &Gap{Deleted, c.Next, reset, reset}, nil
	}
	return nil, nil
}

// cross moves the position past a gap in the source.
func (c *Cursor) cross(g *Gap, source *Log) {
	l := &c.Copy
	switch g.Cause {
	case Deleted:
		l.Complete = g.Resume
	case Recreated:
		l.Since, l.Adopted, l.Complete, l.ReusedFrom, l.ReusedTo = l.End, 0, 0, 0, 0
	case Truncated:
		if l.ReusedTo <= source.Start || g.From < l.ReusedFrom {
			l.ReusedFrom = g.From
		}
		l.Since, l.Adopted, l.Complete, l.ReusedTo = l.End, 0, min(l.Complete, g.Resume), max(l.ReusedTo, g.To, c.End)
	}
	l.Ranges = slices.DeleteFunc(l.Ranges, func(r Range) bool { return r.Kind == Early }) // Since covers them
	c.seek(g.Resume, source)
}

// replay moves the position past the records that were copied after it was saved. It passes a
// record of the source only if it has seen its copy.
func (c *Cursor) replay(source, target *Log) error {
	if target.Stable <= c.Copy.expected() {
		return nil
	}
	original, copied := source.scan(c.Next, source.End), target.scan(c.Copy.End, target.End)
	more, others := original.next(), 0
	for more && others < auditLimit && copied.next() {
		if !copied.isCopyOf(original.Entry) {
			others++
			continue
		}
		if others == 0 { // only markers and aborted records lie between
			c.Copy.End = copied.Offset
		}
		c.Copy.Marker = false
		c.Copied(original.Offset, copied.Offset, original.Epoch, copied.Producer)
		c.SetLastCopied(original.Entry)
		more, others = original.next(), 0
	}
	c.wrote = false
	if err := cmp.Or(original.err, copied.err); err != nil {
		return c.blocking(err)
	}
	return c.refuseDoubles(source, target)
}

// refuseDoubles stops an exactly-once copy whose end has records that it would write again. That
// happens if the position is lost, and the copy lacks a record that replay waits for.
func (c *Cursor) refuseDoubles(source, target *Log) error {
	if !c.flow.ExactlyOnce {
		return nil
	}
	start := max(c.Copy.End, target.Stable-window)
	s, err := c.originals(source, target, start, target.End, c.Next, -1)
	// The search gives up in a long log. Try again where the source is as old as the copy's end.
	if err == nil && s.left > 0 && s.left == len(s.wanted) && source.Stable-c.Next > auditLimit {
		var near kafka.Offset
		if near, err = source.bisect(c.Next, s.wanted[0].Timestamp); err == nil {
			s, err = c.originals(source, target, start, target.End, max(near-auditLimit/2, c.Next), -1)
		}
	}
	if err != nil || s.left == len(s.wanted) {
		return c.blocking(err)
	}
	return fmt.Errorf(`the copy already has offset %[1]d, but the position before it is lost; to continue after it, %[2]w {"offset":%[1]d}`, slices.Max(s.found), ErrNeedsPosition)
}

// checkRewind comes before a restored source is copied again from a place, which may be earlier
// than the restore. It stops an exactly-once copy that has records from there on. If the search
// can't rule them out, it warns.
func (c *Cursor) checkRewind(source, target *Log, at [2]kafka.Offset) error {
	s, err := c.originals(source, target, at[Downstream], c.Copy.End, at[Upstream], -1)
	if err := c.blocking(err); err != nil {
		return err
	}
	const restored = "the source was restored, and the copy already has some of its records; "
	switch found, partial := s.left < len(s.wanted), len(s.wanted) == auditLimit; {
	case !found || !c.flow.ExactlyOnce:
		c.findings.MayDouble = c.findings.MayDouble || found || partial || err != nil || target.Compacted || at[Downstream] == target.Start
		return nil
	case partial:
		return fmt.Errorf(restored+`find the last offset N of the backup, %w {"offset":N}`, ErrNeedsPosition)
	}
	return fmt.Errorf(restored+`to continue after them, %w {"offset":%d}`, ErrNeedsPosition, slices.Max(s.found))
}

// adopt begins the ledger of a position that has none. It copies nothing again.
func (c *Cursor) adopt(source, target *Log) error {
	l := Ledger{Valid: true, ID: target.ID, Epoch: target.Epoch, End: target.End, Adopted: target.End, Producer: -1,
		Since: c.Copy.Since, Complete: c.Copy.Complete}
	left, err := source.Survives(c.Next, c.Epoch)
	if err != nil {
		return err
	}
	if left == c.Next && !differ(c.TopicID, source.ID) {
		// An operator has stepped back with a tool that keeps the header.
		if passed := source.scan(c.Last+1, c.Next); passed.next() {
			c.seek(c.Last+1, source)
		} else if err := unlessUnreadable(passed.err); err != nil {
			return err
		}
	}
	recent, err := target.windowBefore(target.Stable)
	if err != nil {
		return err
	}
	from, to := c.Downstream, c.Downstream+1
	if from < 0 {
		from, to = target.End-recent, target.End
	}
	verdict, err := c.findLast(source, target, from, to)
	if err != nil {
		return err
	}
	if verdict == present || verdict == followed {
		l.LastCopied = c.Copy.LastCopied
	}
	inherited := l.End
	switch {
	case verdict == absent && c.Downstream >= 0:
		c.findings.Gaps = append(c.findings.Gaps, Gap{Cause: CopyLost, From: min(from, target.End), To: to})
		l.Complete, l.Adopted, c.Downstream = c.Next, 0, -1
	case c.Downstream < 0 && (verdict == absent || verdict == unknown):
		l.Complete = max(l.Complete, c.Next)
	case c.Downstream >= 0:
		l.End, inherited = to, to-c.Run
	}
	if c.Downstream < 0 && verdict != present { // no mirror has stopped here
		l.Since = l.End
	}
	start := max(inherited-recent, target.Start)
	past := Range{Inherited, start, inherited, c.Last + 1 - (l.End - inherited)}
	l.add(past)
	if c.flow.Policy.Identity {
		l.Since = max(l.Since, start)
	}
	l.Since = min(l.Since, l.End)
	c.Copy = l
	if inherited == 0 { // no audit reads an empty range
		return unlessUnreadable(c.findHole(source, target, past, new(search)))
	}
	return nil
}

type verdict int

const (
	unknown  verdict = iota
	present          // as the last record of the range
	followed         // by other records
	absent
)

// findLast looks for the last copied record in a range of the copy.
func (c *Cursor) findLast(source, target *Log, from, to kafka.Offset) (verdict, error) {
	if to > target.End {
		return absent, nil
	}
	left, err := source.Survives(c.Last+1, c.Epoch)
	if err != nil || differ(c.TopicID, source.ID) || to > target.Stable {
		return unknown, err
	}
	original, copied := source.scan(c.Last, left), target.scan(from, to)
	if !original.next() {
		return unknown, unlessUnreadable(original.err)
	}
	if !c.Copy.Valid { // for adopt
		c.SetLastCopied(original.Entry)
	}
	v := absent
	if target.Compacted || max(from, 0) < target.Start {
		v = unknown
	}
	for copied.next() {
		switch {
		case copied.isCopyOf(original.Entry):
			v = present
		case v == present:
			v = followed
		case v == unknown:
			v = absent
		}
	}
	if copied.err != nil {
		return unknown, unlessUnreadable(copied.err)
	}
	return v, nil
}
