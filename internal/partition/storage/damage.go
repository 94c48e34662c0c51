package storage

// Bytes on a disk can change. A log learns of that in three steps:
//
//  1. Something casts doubt on a segment: a read or a clean fails, or a reader asks for the same
//     records twice. That only adds the segment to a list, because the caller must not wait.
//  2. CheckSuspects surveys the segment (survey.go). CheckSegment does so without any doubt.
//  3. The damaged ranges are attached to the segment. Readers get an error for those offsets, and
//     are served all others. The log isn't compacted until Patch or Replace has mended it.

import (
	"errors"
	"path"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/segment"
)

// Damage returns the damaged ranges that are known, in ascending order.
func (l *Log) Damage() []segment.Damage {
	var all []segment.Damage
	for _, s := range l.view.Load().segments {
		all = append(all, s.Damages()...)
	}
	return all
}

// Compacted reports whether compaction may have removed records from the log.
func (l *Log) Compacted() bool { return l.config.Load().Compact || l.cleaned.Load() >= 0 }

// suspectFile casts doubt on a segment if err says that it is corrupt.
func (l *Log) suspectFile(err error) {
	if c, ok := errors.AsType[*logfile.CorruptError](err); ok && !c.Known && l.view.Load() != nil {
		base, _, _ := logfile.ParseSegmentName(path.Base(c.File))
		l.Suspect(base)
	}
}

// Suspect makes CheckSuspects check the segment that contains offset.
func (l *Log) Suspect(offset kafka.Offset) {
	v := l.view.Load()
	l.dir.trouble(l, v.segments[v.floor(offset)].Base)
}

// trouble adds l to the logs that Troubled returns, with more suspected segments.
func (d *Dir) trouble(l *Log, suspects ...kafka.Offset) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.troubled == nil {
		d.troubled = map[*Log][]kafka.Offset{}
	}
	all := slices.Concat(d.troubled[l], suspects)
	slices.Sort(all)
	d.troubled[l] = slices.Compact(all)
}

// Troubled returns the open logs with damage, suspects or noted gaps, sorted by partition.
func (d *Dir) Troubled() []*Log {
	d.mu.Lock()
	defer d.mu.Unlock()
	var logs []*Log
	for l, suspects := range d.troubled { // any order
		if d.logs[l.partition] != l || len(suspects)+len(l.gaps)+len(l.Damage()) == 0 {
			delete(d.troubled, l)
		} else {
			logs = append(logs, l)
		}
	}
	slices.SortFunc(logs, func(a, b *Log) int { return comparePartitions(a.partition, b.partition) })
	return logs
}

// suspects returns the base offsets of the suspected segments. The caller must not modify them.
func (l *Log) suspects() []kafka.Offset {
	l.dir.mu.Lock()
	defer l.dir.mu.Unlock()
	return l.dir.troubled[l]
}

// CheckSuspects surveys the suspected segments, and returns their number. See CheckSegment for
// pace.
func (l *Log) CheckSuspects(pace func(bytes int) error) (int, error) {
	suspects := l.suspects()
	for _, base := range suspects {
		v := l.view.Load()
		s := v.segments[v.floor(base)]
		// The page cache has what the reader saw, and the disk what the next process will see.
		err := l.check(s, false, pace)
		if err == nil && s.Damages() == nil {
			err = l.check(s, true, pace)
		}
		if errors.Is(err, ErrChanged) {
			return 0, err
		}
		l.dir.mu.Lock()
		if left, ok := l.dir.troubled[l]; ok {
			l.dir.troubled[l] = slices.DeleteFunc(slices.Clone(left), func(o kafka.Offset) bool { return o == base })
		}
		l.dir.mu.Unlock()
		if err != nil {
			return 0, err
		}
	}
	return len(suspects), nil
}

// Reread notes that a reader has asked for the records at offset again, as it does if it finds them
// damaged. Usually there is another reason, so only these records will be checked.
func (l *Log) Reread(offsets ...kafka.Offset) {
	if l.reread.Swap(&offsets) == nil {
		l.dir.mu.Lock()
		defer l.dir.mu.Unlock()
		l.dir.reread = append(l.dir.reread, l)
	}
}

// RereadPending reports whether an earlier call of Reread still waits for its check.
func (l *Log) RereadPending() bool { return l.reread.Load() != nil }

// rereadBytes is the default size of a partition's part of a fetch.
const rereadBytes = 1 << 20

// CheckRereads verifies the checksums of what was read again in up to n logs, the oldest first.
// If one is wrong, its segment becomes a suspect.
func (d *Dir) CheckRereads(n int) {
	d.mu.Lock()
	n = min(n, len(d.reread))
	logs := d.reread[:n]
	d.reread = d.reread[n:]
	d.mu.Unlock()
	for _, l := range logs {
		for _, offset := range *l.reread.Swap(nil) {
			s, _ := l.Read(offset, rereadBytes, true, l.EndOffset()) // Read reports its own errors
			if s.Len() > 0 && !s.intact() {
				l.Suspect(s.seg.Base)
			}
			s.Release()
		}
	}
}

// intact reports whether the batches that begin in the slice have the right checksums, and ascend.
func (s *Slice) intact() bool {
	w := segment.NewWindow(s.f, s.seg.Size(), nil)
	defer w.Close()
	for pos, next := s.pos, s.first; pos < s.pos+int64(s.n); {
		b, fault := w.Batch(pos)
		if fault != "" || b.First < next {
			return false
		}
		pos, next = b.To, b.Next
	}
	return true
}

// liveFor is how long after its last write a segment counts as being in the page cache.
const liveFor = time.Minute

// CheckSegment surveys the first segment that begins at or after the offset from. It returns the
// offset for the next call, or -1 after the last segment, even with an error. It leaves the page
// cache as it is.
//
// pace is called with the number of bytes after each read. It may block to limit the rate, and
// return an error to end the check.
func (l *Log) CheckSegment(from kafka.Offset, now time.Time, pace func(bytes int) error) (next kafka.Offset, err error) {
	s, next, uncached := l.segmentFrom(from, now)
	if s == nil {
		return next, nil
	}
	return next, l.check(s, uncached, pace)
}

// InspectSegment is like CheckSegment, but only returns the damage. The log doesn't learn of it.
func (l *Log) InspectSegment(from kafka.Offset, now time.Time) (found []segment.Damage, next kafka.Offset, err error) {
	s, next, uncached := l.segmentFrom(from, now)
	if s != nil {
		err = l.surveyStable(s, uncached, func(int) error { return nil }, func(r surveyResult) { found = r.found })
	}
	return found, next, err
}

// segmentFrom returns the segment to check, or nil, and the offset for the next call.
func (l *Log) segmentFrom(from kafka.Offset, now time.Time) (s *segment.Segment, next kafka.Offset, uncached bool) {
	v := l.view.Load()
	i := v.floor(from)
	if v.segments[i].Base < from {
		i++
	}
	if i < len(v.segments)-1 {
		return v.segments[i], v.segments[i].Base + 1, true
	}
	if s = v.active(); i == len(v.segments) || s.Size() == 0 {
		return nil, kafka.NoOffset, false
	}
	// Appends would have to wait for a read that bypasses the cache.
	written, err := s.LastWritten()
	return s, kafka.NoOffset, err != nil || now.Sub(time.UnixMilli(written)).Abs() >= liveFor
}

// ErrChanged is returned by a check or a repair during which the log was truncated, compacted or
// otherwise changed. Nothing was done, and the caller may try again.
var ErrChanged = errors.New("the log changed in the meantime")

// check surveys a segment, and attaches the result to it. It rebuilds indexes that are wrong.
func (l *Log) check(s *segment.Segment, uncached bool, pace func(int) error) error {
	var wrongIndex string
	err := l.surveyStable(s, uncached, pace, func(r surveyResult) {
		l.attachLocked(s, r)
		wrongIndex = r.wrongIndex
	})
	if wrongIndex != "" {
		return l.rebuildIndexes(s, wrongIndex)
	}
	return err
}

func (l *Log) attachLocked(s *segment.Segment, r surveyResult) {
	if !slices.Equal(r.found, s.Damages()) {
		l.cuts.Add(1) // stops a running clean, and a repair that began with the previous result
		s.SetDamages(r.found)
		l.dir.trouble(l)
	}
	l.noteGaps(s.Base, l.view.Load().baseAfter(s), r.gaps)
}

// surveyStable surveys a segment. If the log hasn't changed since, it passes the result to
// takeLocked.
func (l *Log) surveyStable(s *segment.Segment, uncached bool, pace func(int) error, takeLocked func(surveyResult)) error {
	l.mu.Lock() // waits for a running truncation
	cuts, err := l.cuts.Load(), l.closed
	l.mu.Unlock()
	if err != nil {
		return err
	}
	found, err := l.survey(s, uncached, pace)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed != nil:
		return l.closed
	case l.cuts.Load() != cuts || !slices.Contains(l.view.Load().segments, s):
		return ErrChanged
	case err == nil:
		takeLocked(found)
	}
	return err
}
