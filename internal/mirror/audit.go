package mirror

import (
	"cmp"
	"errors"
	"math"

	"github.com/highwater/highwater/internal/kafka"
)

// Both limits are guesses. Beyond them, groups read more records twice.
const (
	// window is the number of offsets in which a record is looked for around its likely place.
	window = 5000
	// auditLimit is the number of records that a search keeps in memory.
	auditLimit = 100000
)

// Confirm takes the place of an audit if a copy is as the ledger expects it, and reports that.
func (c *Cursor) Confirm(target *Log) bool {
	l := &c.Copy
	if c.reconnected || l.ID != target.ID || l.Epoch != target.Epoch || target.End < l.End || target.Stable > l.expected() || l.Pending() {
		return false
	}
	l.Audited, l.Written = l.End, 0
	return true
}

// AwaitsMarker reports whether it is too early for an audit. After an election it counts the
// mirror's records, and a commit is answered before its marker makes them visible.
func (c *Cursor) AwaitsMarker(target *Log) bool {
	l := &c.Copy
	return l.Marker && l.ID == target.ID && l.Epoch != target.Epoch && target.Stable < l.End && l.End <= target.End
}

// Audit brings the ledger up to date. No write may be in flight, and no transaction open.
//
// Without transactions nothing fences a process that has died, so its last write can land behind
// newer records. Audit then sets the position back, so that the newest records are last again.
func (c *Cursor) Audit(source, target *Log, w *Writes) (rewound bool, err error) {
	if c.AwaitsMarker(target) {
		return false, nil
	}
	if err := c.checkCopy(source, target); err != nil {
		return false, err
	}
	l := &c.Copy
	if target.Stable > l.expected() {
		l.add(Range{Unseen, l.End, target.Stable, c.Next})
		l.End, l.Audited, l.Marker = target.Stable, target.Stable, false
	}
	// The position must not move before a gap in the source is crossed.
	if gap, err := c.checkSource(source, 0); gap != nil || err != nil {
		return false, err
	}
	late, err := c.examineAll(source, target)
	if late >= c.Last {
		return false, err
	}
	c.findings.Late = append(c.findings.Late, late)
	l.Since = l.End // the source may lose records before they are copied again
	w.rewinds++
	if w.rewinds > maxRewinds || c.flow.ExactlyOnce {
		return false, err
	}
	l.add(Range{Early, target.Start, l.End, c.Next})
	c.seek(late+1, source)
	return true, err
}

// maxRewinds keeps two mirrors that write the same records from answering each other without end.
const maxRewinds = 3

// checkCopy ties the ledger to the copy's present id and leader epoch.
func (c *Cursor) checkCopy(source, target *Log) error {
	l := &c.Copy
	if !l.Valid {
		return c.adopt(source, target)
	}
	if _, err := c.verifyCopy(source, target); err != nil {
		return err
	}
	sure, err := l.holds(target)
	if err != nil {
		return err
	}
	if sure < l.End {
		v := unknown
		if differ(l.ID, target.ID) || target.End < l.End || sure < l.Audited {
			v = absent
		} else if c.Downstream >= sure {
			if v, err = c.findLast(source, target, c.Downstream, c.Downstream+1); err != nil {
				return err
			}
		}
		// Markers may have taken the offsets of lost records.
		n, written := int64(0), target.scan(l.Audited, l.End)
		for written.next() {
			if written.Producer == l.Producer {
				n++
			}
		}
		if err := unlessUnreadable(written.err); err != nil {
			return err
		}
		if n < l.Written {
			l.Complete = max(l.Complete, c.Next)
		}
		if v != present {
			c.forget(sure)
		}
		l.Adopted = min(l.Adopted, sure)
		if v == absent {
			c.lost(sure)
		}
		l.add(Range{Reelected, sure, l.End, c.Next})
	}
	if differ(l.ID, target.ID) {
		l.StaleFrom, l.StaleTo = 0, 0
	}
	c.reconnected, c.shrank = false, false
	c.updateLastCopied()
	l.Marker = l.Marker && l.Epoch == target.Epoch
	l.ID, l.Epoch, l.Audited, l.Written = target.ID, target.Epoch, l.End, 0
	return nil
}

// lost notes that the copy has lost its records from an offset onward.
func (c *Cursor) lost(from kafka.Offset) {
	c.findings.Gaps = append(c.findings.Gaps, Gap{Cause: CopyLost, From: from, To: c.Copy.End})
	c.forget(from)
	c.Copy.truncate(from)
	c.Copy.Complete = max(c.Copy.Complete, c.Next)
}

// forget drops the place of the last copied record, unless it is before an offset.
func (c *Cursor) forget(from kafka.Offset) {
	if c.Downstream >= from {
		c.Downstream, c.Run, c.synced = -1, 0, -1
	}
}

// examineAll reads the ranges that wait for it. It returns the lowest source offset of a record
// that has arrived late, or else math.MaxInt64.
func (c *Cursor) examineAll(source, target *Log) (late kafka.Offset, err error) {
	late, ranges := math.MaxInt64, c.Copy.Ranges
	c.Copy.Ranges = nil
	for _, r := range ranges {
		if r.End <= target.Start || (r.Kind == Early && c.Next >= r.Next) {
			continue
		}
		if r.Kind < Unseen || r.End > target.Stable || err != nil {
			c.Copy.add(r)
			continue
		}
		margin := kafka.Offset(window)
		if r.Kind == Inherited {
			if margin, err = target.windowBefore(r.End); err != nil {
				c.Copy.add(r)
				continue
			}
		}
		from := min(r.Next, c.Next) - margin
		if r.Kind != Unseen {
			from -= r.End - r.Start
		}
		own := int64(-1)
		if r.Kind == Reelected { // the mirror has seen these writes succeed
			own = c.Copy.Producer
		}
		s, readErr := c.originals(source, target, r.Start, r.End, from, own)
		if readErr == nil && r.Kind == Inherited {
			readErr = c.findHole(source, target, r, s)
		}
		if unlessUnreadable(readErr) != nil || (errors.Is(readErr, ErrDamaged) && r.Kind != Inherited) {
			err = readErr // another replica may be healthy
			c.Copy.add(r)
		} else if readErr != nil {
			c.giveUp(r, r.End)
			c.findings.Unreadable = readErr
		} else {
			late = min(late, c.judge(r, s, source.Compacted, max(from, source.Start) > 0 || source.End > auditLimit))
		}
	}
	return late, err
}

// originals looks for the records in a range of the copy in the source, from an offset onward. It
// leaves out those of one producer.
func (c *Cursor) originals(source, target *Log, start, end, from kafka.Offset, except int64) (*search, error) {
	var wanted []Entry
	copied := target.scan(start, end)
	for len(wanted) < auditLimit && copied.next() {
		if except < 0 || copied.Producer != except {
			wanted = append(wanted, copied.Entry)
		}
	}
	s, original := newSearch(Downstream, wanted), source.scan(from, source.End)
	for misses := 0; s.left > 0 && misses < auditLimit && original.next(); misses++ {
		if s.offer(original.Entry) {
			misses = 0
		}
	}
	return s, cmp.Or(copied.err, original.err)
}

// findHole compares an inherited range in the other direction: it notes if the source has a record
// that belongs there and is missing. s has searched for the originals of the range.
func (c *Cursor) findHole(source, target *Log, r Range, s *search) error {
	if target.Compacted {
		return nil
	}
	from, copied := r.Next, make(map[fingerprint]bool)
	if r.Start == 0 && target.Start == 0 {
		from = 0
	}
	for i, e := range s.wanted {
		copied[e.fingerprints(Downstream)[0]] = true
		if s.found[i] >= 0 {
			from = min(from, s.found[i])
		}
	}
	end := min(r.Next, c.Next)
	original := source.scan(from, end)
	for original.next() {
		if f := original.fingerprints(Upstream); !copied[f[0]] && !copied[f[1]] {
			c.Copy.Complete = max(c.Copy.Complete, end)
			break
		}
	}
	return original.err
}

// giveUp notes that the origin of a range's records before an offset can't be shown. What a copy
// with a prefix had before the ledger began is taken to be the work of a mirror.
func (c *Cursor) giveUp(r Range, end kafka.Offset) {
	if r.Kind != Inherited || c.flow.Policy.Identity {
		c.Copy.Since = max(c.Copy.Since, end)
	}
}

// judge replaces a range by what a search has found in it, and returns late as examineAll does.
// partial means that the source has, or had, other records than those that were searched.
func (c *Cursor) judge(r Range, s *search, compacted, partial bool) (late kafka.Offset) {
	late = math.MaxInt64
	foreign, early := Range{Foreign, r.End, 0, r.Next}, Range{Early, r.End, r.End, 0}
	for i, e := range s.wanted {
		original := s.found[i]
		switch partial = partial && original < 0; {
		case original < 0 && r.Kind == Inherited && (compacted || partial):
			c.giveUp(r, e.Offset+1)
		case original < 0:
			foreign.Start, foreign.End = min(foreign.Start, e.Offset), e.Offset+1
		case original >= c.Next:
			early.Start, early.Next = min(early.Start, e.Offset), max(early.Next, original+1)
		case r.Kind == Unseen && original < r.Next-1 && !e.LogAppendTime && (e.Producer < 0 || e.Producer != c.Copy.Producer):
			late = min(late, original)
		}
	}
	if len(s.wanted) == auditLimit {
		foreign.Start, foreign.End = min(foreign.Start, s.wanted[auditLimit-1].Offset), r.End
	}
	if foreign.Start < foreign.End {
		c.findings.Foreign = append(c.findings.Foreign, foreign)
		if r.Kind == Reelected {
			c.Copy.Complete = max(c.Copy.Complete, c.Next) // they may have replaced the mirror's
		}
	}
	c.Copy.add(foreign)
	c.Copy.add(early)
	if early.Start < early.End {
		c.Copy.Since = max(c.Copy.Since, early.End)
	}
	return late
}
