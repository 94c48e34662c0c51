package storage

import (
	"slices"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
)

// missingRecords is what a log knows about the records that it has lost, and the marks that keep
// this across a restart; see missing.go. Hold Log.mu to write or remove a mark. Readers need no
// lock.
type missingRecords struct {
	*folder
	synced endMark // the end of the synced records that the log has lost
	tail   endMark // the end of the unsynced ones
	// waived has the end offsets of the missing segments with a waiver. It may be nil.
	waived atomic.Pointer[[]kafka.Offset]
	skip   atomic.Bool // see SkipMissing
}

// Each mark is named after an offset.
const (
	missingEndSuffix     = ".missing-end" + logfile.DeletedSuffix     // the end of the synced records
	missingTailSuffix    = ".missing-tail" + logfile.DeletedSuffix    // the end of the unsynced ones
	missingSegmentSuffix = ".missing-segment" + logfile.DeletedSuffix // the segment's base offset
	waivedSuffix         = ".missing-waived" + logfile.DeletedSuffix  // the segment's end; see Waive
)

// IsMissingMark reports whether a file in a log's directory says that the log lacks records.
func IsMissingMark(name string) bool {
	_, suffix, ok := logfile.ParseSegmentName(name)
	return ok && slices.Contains([]string{missingEndSuffix, missingTailSuffix, missingSegmentSuffix, waivedSuffix}, suffix)
}

func (m *missingRecords) init(f *folder) {
	m.folder = f
	m.synced.folder, m.synced.suffix = f, missingEndSuffix
	m.tail.folder, m.tail.suffix = f, missingTailSuffix
}

// formerEnd returns the highest end offset that a mark has, or 0.
func (m *missingRecords) formerEnd() kafka.Offset { return max(m.synced.end.Load(), m.tail.end.Load()) }

// SkipMissing sets whether consumers pass the missing segments, instead of getting an error. It
// reports whether that is a change. The segments stay missing, and can be repaired.
func (m *missingRecords) SkipMissing(skip bool) bool { return m.skip.Swap(skip) != skip }

// stopsReaders returns the missing range at the end of s that readers must not skip, or nil.
func (m *missingRecords) stopsReaders(s *segment.Segment) *segment.Damage {
	if d := s.MissingEnd(); d != nil && !(s.Absent() && m.skip.Load()) {
		return d
	}
	return nil
}

// firstAfter returns the first missing range after offset that readers must not skip, or nil.
func (m *missingRecords) firstAfter(v *view, offset kafka.Offset) *segment.Damage {
	for _, s := range v.segments[v.floor(offset):] {
		if d := m.stopsReaders(s); d != nil {
			return d
		}
	}
	return nil
}

// Waived reports whether Waive was called for a missing segment.
func (m *missingRecords) Waived(d segment.Damage) bool {
	ends := m.waived.Load()
	return ends != nil && slices.Contains(*ends, d.End)
}

func (m *missingRecords) waivedEnds() []kafka.Offset {
	if ends := m.waived.Load(); ends != nil {
		return slices.Clone(*ends)
	}
	return nil
}

// waiveLocked writes the waiver of a missing segment.
func (m *missingRecords) waiveLocked(d segment.Damage) error {
	if err := m.writeMark(d.End, waivedSuffix); err != nil {
		return err
	}
	m.waived.Store(new(append(m.waivedEnds(), d.End)))
	return nil
}

// endAbsenceLocked must be called for a segment that leaves the log, or is about to get batches.
func (m *missingRecords) endAbsenceLocked(s *segment.Segment) {
	if s.Absent() {
		if d := s.Damages()[0]; m.Waived(d) {
			m.waived.Store(new(slices.DeleteFunc(m.waivedEnds(), func(end kafka.Offset) bool { return end == d.End })))
			_ = m.removeMark(d.End, waivedSuffix)
		}
		s.SetDamages(nil)
		_ = m.removeMark(s.Base, missingSegmentSuffix) // the next start checks a mark that stays
	}
}

// loadSegmentMarks removes the marks among names whose segments are no longer missing. It keeps the
// waivers of the segments that were already missing before this start, and still end where they
// did.
func (m *missingRecords) loadSegmentMarks(names []string, segments []*segment.Segment) error {
	marked := namedOffsets(names, missingSegmentSuffix)
	for _, base := range marked {
		if !slices.ContainsFunc(segments, func(s *segment.Segment) bool { return s.Base == base && s.Absent() }) {
			if err := m.removeMark(base, missingSegmentSuffix); err != nil {
				return err
			}
		}
	}
	for _, end := range namedOffsets(names, waivedSuffix) {
		same := func(s *segment.Segment) bool {
			return s.Absent() && slices.Contains(marked, s.Base) && s.Damages()[0].End == end
		}
		if slices.ContainsFunc(segments, same) {
			m.waived.Store(new(append(m.waivedEnds(), end)))
		} else if err := m.removeMark(end, waivedSuffix); err != nil {
			return err
		}
	}
	return nil
}

// endMark is an end offset that a log once had. It means nothing once the log has reached it.
type endMark struct {
	*folder
	suffix string
	end    atomic.Int64 // in the name of the mark, or 0 if there is none
}

// load keeps the highest of had and the marks among names, if that is above logEnd and the log is a
// replica. It removes the other marks.
func (m *endMark) load(names []string, had, logEnd kafka.Offset, isReplica bool) error {
	marks := namedOffsets(names, m.suffix)
	had = slices.Max(append([]kafka.Offset{had}, marks...))
	if had > logEnd && isReplica {
		if err := m.writeMark(had, m.suffix); err != nil {
			return err
		}
		m.end.Store(had)
	}
	for _, o := range marks {
		if o != m.end.Load() {
			if err := m.removeMark(o, m.suffix); err != nil {
				return err
			}
		}
	}
	return nil
}

// setLocked marks an end, unless there is one already.
func (m *endMark) setLocked(end kafka.Offset) (isNew bool, _ error) {
	if !m.end.CompareAndSwap(0, end) {
		return false, nil
	}
	return true, m.writeMark(end, m.suffix)
}

// take returns the end, or 0, and forgets it. The caller must pass it to removeLocked.
func (m *endMark) take() kafka.Offset { return m.end.Swap(0) }

// removeLocked removes the mark of an end. That needs no sync if the log has reached it.
func (m *endMark) removeLocked(end, logEnd kafka.Offset) error {
	if err := m.removeMark(end, m.suffix); err != nil || end <= logEnd {
		return err
	}
	return m.fs.SyncDir(m.path)
}

// namedOffsets returns the offsets in the names with this suffix.
func namedOffsets(names []string, suffix string) (offsets []kafka.Offset) {
	for _, name := range names {
		if offset, s, ok := logfile.ParseSegmentName(name); ok && s == suffix {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}
