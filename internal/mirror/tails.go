package mirror

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// If the last copied record can't rule out a restore, the records that survive must. A restore
// replaces the end of a log, so it is enough to compare the tails: the last records before the
// position on each side. Each must be on the other side, or have a reason to be gone there.

// compareTails makes the ledger give up all that it has proven if the tails differ or are damaged,
// so that groups get warnings. Nothing is copied again, because that could double records.
func (c *Cursor) compareTails(suspect Side, logs [2]*Log, hole bool) error {
	l := &c.Copy
	if !l.Valid || (l.Since >= l.End && l.Complete >= c.Next) {
		return nil
	}
	if logs[Upstream].Reader != nil { // a lost source confirms nothing
		t := tails{&c.Position, logs, [2]kafka.Offset{c.Next, l.End}, suspect, hole}
		if w := l.LastCopied[Downstream]; w.Content != 0 {
			t.ends[Downstream] = min(l.End, w.Offset+1)
		}
		up, upErr := t.check(Upstream)
		down, downErr := t.check(Downstream)
		// Retention can't have deleted more on each side than on the other.
		differs := max(up, down) == unexplained || min(up, down) == expired
		if err := cmp.Or(upErr, downErr); !differs && !errors.Is(err, ErrDamaged) {
			return unlessUnreadable(err)
		}
	}
	l.Since, l.Complete, c.findings.Unproven = l.End, max(l.Complete, c.Next), true
	l.Marker = false // a record may have taken its offset
	return nil
}

type tails struct {
	*Position
	logs    [2]*Log
	ends    [2]kafka.Offset
	suspect Side
	// hole means that compaction is at work, whatever Log.Compacted says.
	hole bool
}

// absence says why the other side lacks records of a tail.
type absence int

const (
	harmless absence = iota // it lacks none, or only what it has overwritten or deleted in order
	expired                 // it has none of them, and its retention may be the reason
	unexplained
)

// check looks for the tail of one side on the other side.
func (t *tails) check(side Side) (absence, error) {
	tail, margin, err := t.read(side)
	if len(tail) == 0 || err != nil {
		return harmless, err
	}
	// Markers make the offsets drift apart, so the second try goes by the timestamps.
	other, s := t.logs[1-side], newSearch(side, tail)
	from := t.ends[1-side] - (t.ends[side] - tail[0].Offset) - margin
	newest := make(map[uint64]kafka.Offset) // by key, the offset after a record that may overwrite
	offer := func(e Entry) bool {
		s.offer(e)
		if e.Offset >= t.ends[1-side] || t.inRange(1-side, e.Offset) {
			newest[e.Key] = max(newest[e.Key], e.Offset+1)
		}
		return s.left > 0
	}
	whole, err := other.sample(from, offer)
	if err == nil && s.left == len(tail) && (from > other.Start || !whole) {
		if from, err = other.bisect(other.Start, tail[0].Timestamp); err == nil {
			_, err = other.sample(from, offer)
		}
	}
	compacted := other.Compacted || t.hole
	if err != nil || (compacted && !whole && side != t.suspect) { // a long backlog may have any key
		return harmless, err
	}
	// missing has keys. Unless they are retained, those before the first twin may be too old.
	missing, twin := make(map[uint64]bool), kafka.Offset(-1)
	for i, e := range tail {
		found := s.found[i] >= 0
		if found && twin < 0 && max(from, other.Start) > 0 {
			maps.DeleteFunc(missing, func(_ uint64, retained bool) bool { return !retained })
		}
		twin = max(twin, s.found[i])
		if compacted && (found || e.Tombstone || newest[e.Key] > twin+1) {
			delete(missing, e.Key)
		} else if !found {
			missing[e.Key] = t.retained(side, e.Offset, max(from, other.Start))
		}
	}
	retained := slices.Contains(slices.Collect(maps.Values(missing)), true) // in any order
	switch {
	case len(missing) == 0:
		return harmless, nil
	case twin < 0 && other.Start > 0 && from <= other.Start && !retained:
		return expired, nil
	}
	return unexplained, nil
}

// read returns the records of a tail that the ledger answers for, and its length in offsets.
func (t *tails) read(side Side) (tail []Entry, length kafka.Offset, err error) {
	log := *t.logs[side]
	log.Start = max(log.Start, [2]kafka.Offset{t.Copy.Complete, t.Copy.Since}[side])
	last, err := log.lastBefore(t.ends[side])
	if err != nil {
		return nil, 0, err
	}
	end := last.Offset + 1
	length, err = log.windowBefore(end)
	s := log.scan(end-length, end)
	for s.next() {
		if !t.inRange(side, s.Offset) {
			tail = append(tail, s.Entry)
		}
	}
	return tail, length, cmp.Or(err, s.err)
}

// retained reports whether the position shows that the twin of a record was at start or later.
func (t *tails) retained(side Side, offset, start kafka.Offset) bool {
	last := [2]kafka.Offset{t.Last, t.Downstream}
	back := last[side] - offset
	return t.Downstream >= 0 && 0 <= back && back < t.Run && last[1-side]-back >= start
}

func (t *tails) inRange(side Side, offset kafka.Offset) bool {
	return side == Downstream && slices.ContainsFunc(t.Copy.Ranges, func(r Range) bool { return r.Start <= offset && offset < r.End })
}

// sample passes on the records from an offset onward, while more returns true. whole is false if
// they are too many.
func (l *Log) sample(from kafka.Offset, more func(Entry) bool) (whole bool, err error) {
	const most = 64 << 20 // bytes; a guess
	s := l.scan(from, l.End)
	for n, size := 0, 0; s.next() && more(s.Entry); n++ {
		size += s.Size
		if n == auditLimit || size > most {
			return false, nil
		}
	}
	return true, s.err
}
