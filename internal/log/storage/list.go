package storage

import (
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// Compaction and a lost file both leave offsets without records. So a log lists its closed
// segments, and damage is what differs from that list; see docs/contributors/decisions/0009. After
// a crash at any point, the list must not claim more than the files have:
//
//   - A segment is listed after its sync.
//   - Retention writes the list before it removes files.
//   - A swap first lists both of its outcomes.
//   - A truncation writes the list before the log grows again. Until then, it has only removed the
//     newest segments, and a start misses none from the last segment on.
//
// A list, even an empty one, also says that only this code has written the log since. So the leader
// epoch history begins in the first segment, and no segment after the list ends with a gap.

// segmentList is a log's logfile.SegmentListFile. Log.flushing guards it.
type segmentList struct {
	*folder
	view   *atomic.Pointer[view]
	epochs *EpochHistory // is written before the list
	border *borderFile   // likewise
	wanted bool          // not for the metadata log, which is never compacted

	synced kafka.Offset // the segments that end at or below it are durable
	sum    uint64       // of the file's content, or 0 if there is no file
}

// entries returns what the list should have for the current segments.
func (t *segmentList) entries() (list []logfile.ListedSegment) {
	segments := t.view.Load().segments
	for i, s := range segments[:len(segments)-1] {
		if e := s.Expected(segments[i+1].Base); e.End <= t.synced || e.Size < 0 {
			list = append(list, e)
		}
	}
	return list
}

// write makes the file list the current segments, and further ones.
func (t *segmentList) write(more ...logfile.ListedSegment) error {
	list := append(t.entries(), more...)
	err := t.epochs.write(t.fs, t.path, t.view.Load().active().Next())
	// A first list must have all segments of other programs.
	tooEarly := t.sum == 0 && (len(list) == 0 || t.unlisted())
	if !t.wanted || tooEarly {
		return err
	}
	if err == nil {
		err = t.border.save()
	}
	b := logfile.EncodeSegmentList(list)
	if err == nil && listSum(b) != t.sum {
		t.sum = unknownSum
		err = vfs.WriteFileAtomic(t.fs, t.path, logfile.SegmentListFile, b)
	}
	onlyListed := func(d segment.Damage) bool {
		return d.Kind == segment.Missing || d.Kind == segment.Differs || d.EndInDoubt
	}
	if vfs.NoSpace(err) && !slices.ContainsFunc(t.view.Load().damage(), onlyListed) { // the next check writes it again
		return t.remove()
	} else if err != nil {
		return fmt.Errorf("write %s/%s: %w", t.path, logfile.SegmentListFile, err)
	}
	t.sum = listSum(b)
	return nil
}

// unknownSum stands for a file that must be written again.
const unknownSum = 1

// unlisted reports whether an adopted segment has yet to be synced.
func (t *segmentList) unlisted() bool {
	return slices.ContainsFunc(t.view.Load().segments, func(s *segment.Segment) bool { return s.Base >= t.synced && s.Expected(0).Adopted })
}

// beginList writes an empty list before the first roll, unless there is one.
func (l *Log) beginList() error {
	if l.list.sum != 0 || !l.isReplica() {
		return nil
	}
	l.list.sum = unknownSum
	return l.list.tryWrite()
}

// tryWrite is write for a change that must go on without space or descriptors. The old list can
// then make a start look for deleted segments on the other replicas.
func (t *segmentList) tryWrite() error {
	if err := t.write(); !vfs.NoSpace(err) && !errors.Is(err, vfs.ErrNoDescriptors) {
		return err
	}
	return nil
}

func listSum(b []byte) uint64 {
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64() | 1
}

func (t *segmentList) remove() error {
	if t.sum == 0 {
		return nil
	}
	t.sum = 0
	return errors.Join(logfile.UnlessNotExist(t.fs.Remove(t.path+"/"+logfile.SegmentListFile)), t.fs.SyncDir(t.path))
}

// extend lists the segments below base, which have been synced.
func (t *segmentList) extend(base kafka.Offset) error {
	if base <= t.synced {
		return nil
	}
	t.synced = base
	return t.tryWrite()
}

// truncated updates the list after a truncation has made s the active segment. If its last offsets
// may be missing, the caller must close s, because only the list can remember them.
func (t *segmentList) truncated(s *segment.Segment) (mustRoll bool, _ error) {
	t.synced = min(t.synced, s.Base)
	if s.MissingEnd() == nil && !s.EndInDoubt() {
		return false, t.write()
	}
	return true, t.noteLoss(s)
}

// noteLoss lists the active segment as one that has lost its end. The caller must then close it.
func (t *segmentList) noteLoss(s *segment.Segment) error {
	s.Expect(logfile.ListedSegment{Size: -1})
	return t.write(s.Expected(s.Next()))
}

// closeIfEndInDoubt closes and lists the active segment if a start has found that it may have lost
// its end.
func (l *Log) closeIfEndInDoubt(now time.Time) error {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.view.Load().active()
	if !s.EndInDoubt() || !l.isReplica() {
		return nil
	}
	if err := l.list.noteLoss(s); err != nil {
		return l.fail(err)
	}
	_, err := l.rollLocked(s.Next(), now)
	return err
}

// updateList is tryWrite for a caller without locks. An error fails the log.
func (l *Log) updateList() error {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if l.isClosed() || l.Err() != nil {
		return nil
	}
	if l.list.sum != 0 {
		if _, err := l.fs.Stat(l.path + "/" + logfile.SegmentListFile); err != nil {
			l.list.sum = unknownSum // somebody has removed it
		}
	}
	if err := l.list.tryWrite(); err != nil {
		return l.fail(err)
	}
	return nil
}

// LearnTimestamps adds the largest timestamps that the list lacks, because Kafka or an older
// release has written the segments. It ends early if stopping returns true.
func (h Health) LearnTimestamps(stopping func() bool) error {
	segments := h.log.view.Load().segments
	for _, s := range segments {
		if stopping() {
			break
		}
		s.LearnTimestamp()
	}
	if len(segments) == 1 {
		return nil
	}
	return h.log.updateList() // a search may have learned them first
}

// announce adds the segments that a swap is about to put in the place of others, up to end.
func (t *segmentList) announce(out []*segment.Writer, end kafka.Offset) error {
	var more []logfile.ListedSegment
	for _, w := range slices.Backward(out) {
		e, v := w.Segment.Expected(end), t.view.Load()
		e.Size, end = w.Size(), e.Base
		// A damaged file must not pass for its replacement.
		old := v.segments[v.floor(e.Base)]
		sizeTellsApart := old.Size() != e.Size && e.Size > 0
		if old.AllDamages() == nil || old.Base != e.Base || sizeTellsApart {
			more = append(more, e)
		}
	}
	return t.write(more...)
}

// readList reads the list, and tells each closed segment what it should hold. It leaves the entries
// that no file matches in l.unmatched.
func (l *opening) readList(names []string) error {
	if _, found := slices.BinarySearch(names, logfile.SegmentListFile); found {
		name := l.path + "/" + logfile.SegmentListFile
		b, err := l.fs.ReadFile(name, logfile.MaxCheckpointSize)
		if err != nil && !errors.Is(err, vfs.ErrTooLarge) {
			return fmt.Errorf("read %s: %w", name, err)
		}
		l.list.sum = listSum(b)
		if l.stored, err = logfile.DecodeSegmentList(b); err != nil {
			l.found.note("the list of segments is damaged; adopting the segments as they are", "error", logfile.Corrupt(name, err))
		}
		l.hasList = err == nil
	}
	if len(l.segments) == 0 {
		return nil
	}
	v := &view{l.segments}
	for _, s := range l.segments[:len(l.segments)-1] {
		s.Expect(logfile.ListedSegment{Adopted: true})
	}
	for _, e := range l.stored {
		s := v.segments[v.floor(e.Base)]
		switch end, twice := l.matched[s]; {
		case e.Base >= v.active().Base:
			continue
		case s.Base != e.Base || s.Size() != e.Size:
			l.unmatched = append(l.unmatched, e)
		default:
			if twice && e.Digest != s.Expected(0).Digest {
				e.Digest = 0 // either outcome of a swap
			}
			if twice {
				e.MaxTimestamp = 0
			}
			s.Expect(e)
			if l.matched == nil {
				l.matched = map[*segment.Segment]kafka.Offset{}
			}
			l.matched[s] = max(end, e.End)
		}
		if e.Size >= 0 && l.isReplica() {
			l.list.synced = max(l.list.synced, min(e.End, v.active().Base))
		}
	}
	l.recoveryPoint = max(l.recoveryPoint, l.list.synced)
	l.unmatched = slices.DeleteFunc(l.unmatched, func(e logfile.ListedSegment) bool { return l.isListedGap(e.Base) || !l.isReplica() })
	return l.setAsideOverlapping()
}

// setAsideOverlapping sets aside the unlisted segments that would hide batches of a listed one. An
// operator may have restored them after compaction had merged their neighbors.
func (l *opening) setAsideOverlapping() error {
	for i := 1; i < len(l.segments)-1; i++ {
		before, s := l.segments[i-1], l.segments[i]
		if s.Base >= l.matched[before] || l.matched[s] > 0 {
			continue
		}
		if end, err := before.LastBatchEnd(); err != nil || end <= s.Base {
			continue
		}
		names, err := l.setAsideLocked(l.segments[i : i+1])
		if err != nil {
			return err
		}
		l.found.note("set aside a segment that overlaps a listed one; restore all segments from one backup", "file", names[0], "listed", before.File.Path())
		l.segments = slices.Delete(l.segments, i, i+1)
		before.SetEnd(min(l.segments[i].Base, before.Base+math.MaxInt32+1), before.Size())
		i--
	}
	return nil
}

// isListedGap reports whether an offset belongs to a segment that matches the list.
func (l *opening) isListedGap(offset kafka.Offset) bool {
	s := l.segments[(&view{l.segments}).floor(offset)]
	return s.Base <= offset && offset < l.matched[s]
}

// scanUnmatched finds the damage of the segments that differ from the list. Empty ones must
// already stand in for those that are gone.
func (l *opening) scanUnmatched() error {
	for _, e := range slices.Backward(l.unmatched) { // the first outcome of a swap wins
		if s := l.segments[(&view{l.segments}).floor(e.Base)]; s.Base == e.Base {
			s.Expect(e)
			if err := l.scanAtStart(s); err != nil {
				return err
			}
		}
	}
	return nil
}

// settleList writes the list if it claims something that no longer holds. Segments that it merely
// lacks can wait, so that the start doesn't.
func (l *opening) settleList() error {
	v := l.view.Load()
	v.active().Expect(logfile.ListedSegment{})
	l.list.synced = max(l.list.synced, v.segments[v.floor(l.recoveryPoint-1)].Base)
	if l.clean || l.list.synced > v.active().Base {
		l.list.synced = v.active().Base
	}
	if l.list.sum == 0 {
		return nil
	}
	if now := l.list.entries(); l.hasList && slices.Equal(l.stored, now[:min(len(now), len(l.stored))]) {
		return nil
	}
	return l.list.write()
}
