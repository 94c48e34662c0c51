package storage

// Bytes on a disk can change. A log learns of that in three steps:
//
//  1. A segment becomes suspect: the check of a read fails (segment/check.go). That only adds the
//     segment to a list, because the caller must not wait.
//  2. CheckSuspects scans the segment (scan.go). CheckSegment does so for any segment.
//  3. The damaged ranges are attached to the segment. Readers get an error for those offsets, and
//     are served all others. The log isn't compacted until package repairlog has repaired it.

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// Health is a view of a log, and not one of its parts: it has no state. It groups the operations
// that check the whole log and deal with its damage. They take the log's locks, and combine its
// parts. The embedded parts add their own exported methods, which don't need the log.
type Health struct {
	log *Log
	*missingRecords
}

// Health returns the operations for the log's damage.
func (l *Log) Health() Health { return Health{l, &l.missing} }

// Damage returns the damaged ranges that are known, in ascending order.
func (l *Log) Damage() []segment.Damage { return l.view.Load().damage() }

func (v *view) damage() []segment.Damage {
	var all []segment.Damage
	for _, s := range v.segments {
		all = append(all, s.AllDamages()...)
	}
	return all
}

// Compacted reports whether compaction may have removed records from the log.
func (l *Log) Compacted() bool { return l.config.Load().Compact || l.cleaned.Load() >= 0 }

// SuspectFile marks a segment as suspect if err says that it is corrupt.
func (h Health) SuspectFile(err error) {
	err = h.noteRemoved(err)
	if c, ok := errors.AsType[*logfile.CorruptError](err); ok && !c.Known && h.log.view.Load() != nil {
		base, _, _ := logfile.ParseSegmentName(path.Base(c.File))
		h.Suspect(base)
	}
}

// noteRemoved converts the error for a missing file of a segment into a *CorruptError, and suspects
// that segment. Somebody has removed the file, which is no reason to give up the disk.
func (h Health) noteRemoved(err error) error {
	l := h.log
	p, ok := errors.AsType[*fs.PathError](err)
	if !ok || !logfile.IsNotExist(p) || !l.hasCheckpoints() || l.view.Load() == nil {
		return err
	}
	base, _, ok := logfile.ParseSegmentName(path.Base(p.Path))
	if _, gone := l.fs.Stat(path.Dir(p.Path)); !ok || gone != nil {
		return err
	}
	h.Suspect(base)
	return logfile.CorruptAt(path.Dir(p.Path)+"/"+logfile.SegmentName(base, logfile.LogSuffix), -1, "%v", err)
}

// Suspect makes CheckSuspects check the segment that contains offset.
func (h Health) Suspect(offset kafka.Offset) {
	l := h.log
	v := l.view.Load()
	l.dir.repairQueue.add(l, v.segments[v.floor(offset)].Base)
}

// untrusted returns the base offsets of the segments that are suspected or damaged.
func (h Health) untrusted() []kafka.Offset {
	v, bases := h.log.view.Load(), slices.Clone(h.log.dir.repairQueue.suspects(h.log))
	for _, damage := range v.damage() {
		bases = append(bases, damage.Segment)
	}
	slices.Sort(bases)
	return slices.Compact(bases)
}

// suspectSuffix marks a segment that must be scanned when its log is opened.
const suspectSuffix = ".suspect" + logfile.DeletedSuffix

// markUntrusted prepares a log for a time out of service, because ScrubFile lists only open logs.
func (h Health) markUntrusted() {
	for _, base := range h.untrusted() {
		_ = h.log.writeMark(base, suspectSuffix) // without it, the damage waits for the next scrub
	}
}

// checkMarked scans the segments that its opening has suspected, before the log is served again.
func (h Health) checkMarked(bases []kafka.Offset) {
	for _, base := range bases {
		h.Suspect(base)
		h.CheckSuspectsNow()
	}
}

// CheckSuspectsNow is CheckSuspects without a limit. It leaves any error to the readers.
func (h Health) CheckSuspectsNow() {
	_, _ = h.CheckSuspects(func(int) error { return nil })
}

// CheckSuspects scans the suspected segments, and returns their number or the first error. A
// segment stays suspected until a scan of it has succeeded. See CheckSegment for pace.
func (h Health) CheckSuspects(pace func(bytes int) error) (int, error) {
	suspects := h.log.dir.repairQueue.suspects(h.log)
	var failed error
	for _, base := range suspects {
		failed = cmp.Or(failed, h.checkSuspect(base, pace))
	}
	if failed != nil {
		return 0, failed
	}
	return len(suspects), nil
}

// CheckSuspectAt suspects the segment that contains offset, and scans only that one.
func (h Health) CheckSuspectAt(offset kafka.Offset, pace func(bytes int) error) error {
	v := h.log.view.Load()
	base := v.segments[v.floor(offset)].Base
	h.log.dir.repairQueue.add(h.log, base)
	return h.checkSuspect(base, pace)
}

func (h Health) checkSuspect(base kafka.Offset, pace func(int) error) error {
	v := h.log.view.Load()
	s := v.segments[v.floor(base)]
	// The page cache has what the reader saw, and the disk what the next process will see.
	err := h.check(s, false, pace)
	if err == nil && s.AllDamages() == nil {
		err = h.check(s, true, pace)
	}
	if err == nil {
		h.log.dir.repairQueue.removeSuspect(h.log, base)
	}
	return err
}

// liveFor is how long after its last write a segment counts as being in the page cache.
const liveFor = time.Minute

// CheckSegment scans the first segment that begins at or after the offset from. It returns the
// offset for the next call, or -1 after the last segment, even with an error. It leaves the page
// cache as it is.
//
// pace is called with the number of bytes after each read. It may block to limit the rate, and
// return an error to end the check.
func (h Health) CheckSegment(from kafka.Offset, now time.Time, pace func(bytes int) error) (next kafka.Offset, err error) {
	s, next, uncached := h.log.view.Load().nextToCheck(from, now)
	if s != nil {
		err = h.check(s, uncached, pace)
	}
	if err == nil && next == kafka.NoOffset { // once for all the digests that it has learned
		err = h.log.updateList()
	}
	return next, err
}

// InspectSegment is like CheckSegment, but only returns the damage. The log doesn't learn of it.
func (h Health) InspectSegment(from kafka.Offset, now time.Time) (found []segment.Damage, next kafka.Offset, err error) {
	s, next, uncached := h.log.view.Load().nextToCheck(from, now)
	if s != nil {
		err = h.scanStable(s, uncached, func(int) error { return nil }, func(v *scanner) { found = v.found })
	}
	return found, next, err
}

// nextToCheck returns the segment to check, or nil, and the offset for the next call.
func (v *view) nextToCheck(from kafka.Offset, now time.Time) (s *segment.Segment, next kafka.Offset, uncached bool) {
	i := v.floor(from)
	if v.segments[i].Base < from {
		i++
	}
	if i < len(v.segments)-1 {
		return v.segments[i], v.segments[i].Base + 1, true
	}
	s = v.active()
	if i == len(v.segments) || s.Size() == 0 {
		return nil, kafka.NoOffset, false
	}
	// Appends would have to wait for a read that bypasses the cache.
	written, err := s.LastWritten()
	return s, kafka.NoOffset, err != nil || now.Sub(time.UnixMilli(written)).Abs() >= liveFor
}

// ErrChanged is returned by a check or a repair during which the log was truncated, compacted or
// otherwise changed. Nothing was done, and the caller may try again.
var ErrChanged = errors.New("the log changed in the meantime")

// check scans a segment, and attaches the result to it. It rebuilds indexes that are wrong, stale
// or gone, notes the digest of a closed segment that is whole, and adds to the border.
func (h Health) check(s *segment.Segment, uncached bool, pace func(int) error) error {
	l := h.log
	var wrongIndex string
	var oldGapsBelow kafka.Offset
	var headers headerNews
	err := h.scanStable(s, uncached, pace, func(v *scanner) {
		wrongIndex, headers = v.wrongIndex, v.headers
		if !slices.Equal(v.found, s.AllDamages()) {
			l.generation.Add(1) // stops a running clean, and a repair that began with the previous result
			s.SetDamages(v.found)
			l.dir.repairQueue.add(l)
		}
		l.border.change(func(b border.Border) border.Border { return v.addTo(b, l.view.Load()) })
		oldGapsBelow, headers.generation = v.oldGapsBelow(), l.generation.Load()
		if v.sealed && v.found == nil {
			s.Expect(logfile.ListedSegment{Digest: v.digest, MaxTimestamp: v.entries.MaxTimestamp()})
		}
	})
	if oldGapsBelow > 0 {
		l.dir.note("log has old gaps although its topic is not compacted; they count as compaction from now on", "partition", l.partition, "file", s.File.Path(), "below", oldGapsBelow)
	}
	if err == nil {
		err = l.renewHeaders(s, headers)
	}
	if err == nil && s.Damages() == nil {
		err = l.restoreAborted(s)
	}
	switch {
	case err == nil && s.LacksIndexFile():
		return l.restoreIndexesOf(s)
	case err == nil && wrongIndex != "":
		return l.rebuildIndexes(s, wrongIndex)
	}
	return err
}

// TrustEpochs scans the segment of a range again, and takes its doubted batches as they are. See
// CheckSegment for pace.
func (h Health) TrustEpochs(d segment.Damage, now time.Time, pace func(int) error) error {
	l := h.log
	v := l.view.Load()
	s := v.segments[v.floor(d.Segment)]
	if !slices.Contains(s.AllDamages(), d) {
		return ErrChanged
	}
	s.TrustEpochs()
	if err := h.check(s, false, pace); err != nil {
		return err
	}
	// Recovery rebuilds no transaction index of a damaged segment, nor any without the producers.
	end := v.baseAfter(s)
	if h.AwaitsRepair() {
		end = l.EndOffset()
	}
	if h.ResumeProducers(now) == nil { // otherwise appends get the error
		_ = l.checkAborted(disk.Upkeep, s.Base, end) // readers check again
	}
	return nil
}

// scanStable scans a segment. If the log hasn't changed since, it passes the result to
// takeLocked.
func (h Health) scanStable(s *segment.Segment, uncached bool, pace func(int) error, takeLocked func(*scanner)) error {
	l := h.log
	l.flushing.Lock() // during a swap, the names of a new segment's indexes are still the old one's
	l.mu.Lock()       // waits for a running truncation
	v, generation, err := h.newScanner(s), l.generation.Load(), l.closed
	l.mu.Unlock()
	l.flushing.Unlock()
	if err != nil {
		return err
	}
	if err = v.read(uncached, pace); logfile.IsNotExist(err) && l.hasCheckpoints() && l.present() {
		err = h.scanRemoved(v)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed != nil:
		return l.closed
	case l.generation.Load() != generation || !slices.Contains(l.view.Load().segments, s):
		return ErrChanged
	case err == nil:
		takeLocked(v)
	}
	return err
}

// scanRemoved scans a segment whose file has lost its name. Unless the file is still open, an
// empty one takes its place.
func (h Health) scanRemoved(v *scanner) error {
	l := h.log
	l.flushing.Lock() // waits for running renames
	name := v.s.File.Path()
	if _, err := l.fs.Stat(name); err == nil || v.s.IsGone() || l.isClosed() {
		l.flushing.Unlock()
		return ErrChanged
	}
	f, err := v.s.File.Use()
	if logfile.IsNotExist(err) {
		if err = l.ensureFile(name); err == nil {
			f, err = v.s.File.Use()
		}
	}
	l.flushing.Unlock()
	if err != nil {
		return err
	}
	defer v.s.File.Release()
	err = v.readFile(f, f, func(int) error { return nil })
	if v.found == nil {

		v.addTail(segment.Unlinked, v.s.Base, v.size, "the file was removed while it was open")
	}
	return err
}

// saveRemovedLocked writes the segments again that somebody has removed while they were open. The
// log is about to close, and the descriptors may have the only copy. If that fails, the next start
// finds them missing.
func (h Health) saveRemovedLocked() {
	l := h.log
	for _, s := range l.view.Load().segments {
		name := s.File.Path()
		if l.isReplica() && s.File.IsOpen() {
			if _, err := l.fs.Stat(name); logfile.IsNotExist(err) && h.saveRemoved(s) != nil {
				_ = l.fs.Remove(name + ".tmp") // the stop needs the space
			}
		}
	}
}

func (h Health) saveRemoved(s *segment.Segment) error {
	f, err := s.File.Use()
	if err != nil {
		return err
	}
	defer s.File.Release()
	if s.Size() > h.log.dir.space.Free()/2 {
		return vfs.ErrNoSpace
	}
	return h.log.saveFile(h.log.path, s.File.Path(), func(w io.Writer) error {
		_, err := io.Copy(w, io.NewSectionReader(f, 0, s.Size())) // it may have been truncated too
		return err
	})
}
