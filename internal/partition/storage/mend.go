package storage

// A damaged segment is never changed in place. Patch and Replace write new segments with the same
// base offsets, and put them into the log in the steps of a cleaner (rewrite.go). So a start of
// Kafka or Highwater completes or undoes an interrupted repair. Before that, the damaged bytes are
// copied to a synced .aside file.

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/producer"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Fill passes batches to add, in ascending order. If it returns an error, the log stays as it is.
type Fill func(add func(record.Batch) error) error

// DamagedBytes fills p with the bytes of a damaged range, from its position off on.
func (l *Log) DamagedBytes(d segment.Damage, p []byte, off int64) error {
	f, err := l.fs.Open(d.File, vfs.ReadOnly)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	return segment.ReadSectors(f, p, d.From+off)
}

// EndsSegment reports whether a damaged range reaches the end of its file.
func (l *Log) EndsSegment(d segment.Damage) bool {
	v := l.view.Load()
	return d.To == v.segments[v.floor(d.Segment)].Size()
}

// Patch replaces all damaged ranges of one segment, which must be as Damage has returned them.
// fills has the batches for each range. Patch returns the files with the damaged bytes. See
// CheckSegment for pace.
func (l *Log) Patch(ds []segment.Damage, fills []Fill, now time.Time, pace func(int) error) (aside []string, err error) {
	if ds[0].Segment == l.view.Load().active().Base {
		if _, err := l.Seal(now); err != nil {
			return nil, err
		}
	}
	v := l.view.Load()
	s := v.segments[v.floor(ds[0].Segment)]
	if err := l.check(s, false, pace); err != nil { // the intact parts are about to be read that way
		return nil, err
	}
	if s.Damages() == nil {
		if err := l.check(s, true, pace); err != nil {
			return nil, err
		}
	}
	m, err := l.beginMend(s.Base, s.Base+1)
	if err != nil {
		return nil, err
	}
	defer m.close()
	if m.old[0] != s || !slices.Equal(s.Damages(), ds) {
		return nil, ErrChanged
	}
	limit, transactional := max(s.Size(), int64(l.config.Load().SegmentBytes)), false
	err = splice(s, ds, fills, s.Size(), func(b record.Batch) error {
		transactional = transactional || b.Transactional()
		return m.addWithin(b, limit)
	}, pace)
	if err == nil {
		err = m.write()
	}
	switch grown := len(m.out) > 1 || m.out[0].Size() > s.Size(); {
	case err != nil:
	case !grown && s.Missing.Load() == 0:
		// The markers are the same, and only the index knows where their transactions began.
		m.out[0].Aborted, err = s.AbortedFrom(s.Base)
	case transactional:
		err = m.replayAborted()
	}
	if err != nil {
		return nil, err
	}
	return m.commit(now)
}

// splice passes the intact batches in the first size bytes of a segment to add, and those of the
// fills between them.
func splice(s *segment.Segment, ds []segment.Damage, fills []Fill, size int64, add func(record.Batch) error, pace func(int) error) error {
	f, err := s.File.Use()
	if err != nil {
		return err
	}
	defer s.File.Release()
	copyIntact := func(from, to int64) error {
		scan := segment.ScanBatches(f, from, to)
		defer scan.Close()
		for {
			b, _, ok, err := scan.Next()
			if err != nil || !ok {
				return err
			}
			if err := errors.Join(add(b), pace(len(b))); err != nil {
				return err
			}
		}
	}
	var pos int64
	for i, d := range ds {
		if err := copyIntact(pos, d.From); err != nil {
			return err
		}
		if err := fills[i](add); err != nil {
			return err
		}
		pos = d.To
	}
	return copyIntact(pos, size)
}

// Seal starts a new segment unless the active one is empty, and returns its base offset.
func (l *Log) Seal(now time.Time) (kafka.Offset, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.writableLocked()
	if err == nil {
		err = l.view.Load().active().CheckEnd()
	}
	if err == nil {
		_, err = l.rollLocked(l.EndOffset(), now)
	}
	return l.view.Load().active().Base, err
}

// Replace replaces all segments below end, a result of Seal, in one step. fill has the batches from
// the log start offset on. Replace returns the files with the damaged bytes.
//
// It refuses batches that lack an intact record without a reason; see mend_gaps.go. With unproven,
// it keeps segments aside instead of returning ErrUnproven.
func (l *Log) Replace(end kafka.Offset, fill Fill, unproven bool, now time.Time) (aside []string, err error) {
	m, err := l.beginMend(0, end)
	if err != nil {
		return nil, err
	}
	defer m.close()
	if m.end != end {
		return nil, ErrChanged
	}
	if l.Moving() { // see SetMoving
		return nil, errors.New("the log is being moved to another directory; cancel that move")
	}
	gaps, err := l.newGapCheck()
	if err != nil {
		return nil, err
	}
	defer gaps.stop()
	ps := producer.NewState(0)
	err = fill(func(b record.Batch) error {
		if err := m.add(b); err != nil {
			return err
		}
		if err := gaps.add(b); err != nil {
			return err
		}
		f, err := producer.FactsOf(b, 0)
		if err != nil {
			return err
		}
		if e, ok := ps.Apply(&f); ok {
			w := m.out[m.at]
			w.Aborted = append(w.Aborted, e)
		}
		return nil
	})
	if err == nil {
		err = gaps.finish(end, fill, unproven)
	}
	if err != nil {
		return nil, err
	}
	m.keep = gaps.keep
	// The new batches may be less compacted than the old ones. A clean that took them for compacted
	// would remove tombstones, but not the records that they delete.
	if lowerTo(&l.cleaned, l.start.Load()) {
		if err := l.dir.checkpoints.WriteCleanedOffsets(); err != nil {
			return nil, err
		}
	}
	return m.commit(now)
}

// mending writes a new segment for each of some adjacent sealed segments.
type mending struct {
	l    *Log
	rw   *Rewrite
	old  []*segment.Segment
	end  kafka.Offset              // the base offset of the segment after old
	out  []*segment.Writer         // one for each of old, and then those of addWithin
	keep map[*segment.Segment]bool // those of old that go into .aside files as a whole

	at   int          // the segment of out that gets batches
	next kafka.Offset // after the last batch
	buf  []byte       // batches that haven't been written yet
}

// beginMend begins to replace the segments with offsets in [from, to).
func (l *Log) beginMend(from, to kafka.Offset) (_ *mending, err error) {
	rw, err := l.BeginRewrite()
	if err != nil {
		return nil, err
	}
	m := &mending{l: l, rw: rw}
	defer func() {
		if err != nil {
			m.close()
		}
	}()
	if m.old = rw.Segments(from, to); len(m.old) == 0 || m.old[len(m.old)-1].Base == rw.SealedEnd() {
		return nil, ErrChanged
	}
	m.next, m.end = m.old[0].Base, rw.EndOf(m.old[len(m.old)-1])
	var size int64
	for _, s := range m.old {
		size += s.Size()
	}
	if err := l.dir.RoomToRepair(size); err != nil {
		return nil, err
	}
	for _, s := range m.old {
		w, err := rw.NewSegment(s.Base)
		if err != nil {
			return nil, err
		}
		m.out = append(m.out, w)
		if w.Modified, err = rw.Modified(s); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// RoomToRepair returns an error unless a repair may write size bytes. A full disk would stop the
// producers of all partitions in the directory.
func (d *Dir) RoomToRepair(size int64) error {
	if size > d.space.Free()/2 {
		return fmt.Errorf("%w: the repair needs %d free bytes in %s", vfs.ErrNoSpace, 2*size, d.path)
	}
	return nil
}

// addWithin is like add for a single old segment, but begins another one instead of exceeding limit
// bytes. The range at a segment's end can span segments whose files are gone.
func (m *mending) addWithin(b record.Batch, limit int64) error {
	if w := m.out[m.at]; w.Size() > 0 && (w.Size()+int64(len(b)) > limit || !w.Segment.Fits(b.LastOffset())) {
		if err := m.write(); err != nil {
			return err
		}
		next, err := m.rw.NewSegment(m.next)
		if err != nil {
			return err
		}
		next.Modified, m.out, m.at = w.Modified, append(m.out, next), m.at+1
	}
	return m.add(b)
}

func (m *mending) add(b record.Batch) error {
	if err := b.Check(); err != nil {
		return fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err)
	}
	if b.BaseOffset() < m.next || b.LastOffset() >= m.end {
		return fmt.Errorf("the batch at offset %d is not between %d and %d", b.BaseOffset(), m.next, m.end-1)
	}
	for m.at+1 < len(m.out) && b.LastOffset() >= m.old[m.at+1].Base {
		if b.BaseOffset() < m.old[m.at+1].Base {
			return fmt.Errorf("the batch at offset %d reaches into the next segment", b.BaseOffset())
		}
		if err := m.write(); err != nil {
			return err
		}
		m.at++
	}
	if err := m.out[m.at].Add(record.Filtered{Size: len(b), LastOffset: b.LastOffset(), MaxTimestamp: b.MaxTimestamp()}); err != nil {
		return err
	}
	if m.next, m.buf = b.NextOffset(), append(m.buf, b...); len(m.buf) < segment.ChunkSize {
		return nil
	}
	if m.l.dir.space.Free() < spareChunks*segment.ChunkSize {
		return fmt.Errorf("%w in %s", vfs.ErrNoSpace, m.l.dir.path)
	}
	return m.write()
}

// spareChunks is the free space, in chunks, at which a repair gives up. The batches of another
// replica can be larger than the ones that they replace. The value is a guess.
const spareChunks = 16

func (m *mending) write() error {
	err := m.out[m.at].Write(m.buf)
	m.buf = m.buf[:0]
	return err
}

// commit puts the new segments into the log, and returns the files with the damaged bytes.
func (m *mending) commit(now time.Time) (aside []string, err error) {
	l := m.l
	err = m.write()
	for _, w := range m.out {
		if err == nil {
			err = w.Finish()
		}
	}
	if err == nil {
		err = l.Flush(l.EndOffset())
	}
	// Recovery must not take a gap for a loss, and the log must not start before its first batch.
	if err == nil {
		err = errors.Join(l.dir.checkpoints.WriteRecoveryPoints(), l.dir.checkpoints.WriteStartOffsets())
	}
	for _, s := range m.old {
		if err == nil {
			aside, err = l.keepDamaged(aside, s, s.Damages())
		}
		if err == nil && m.keep[s] {
			aside, err = l.keepDamaged(aside, s, []segment.Damage{{First: s.Base, To: s.Size()}})
		}
	}
	if err == nil {
		err = m.rw.Swap(m.old, m.out, now)
	}
	if err != nil {
		return nil, err
	}
	// Checks of the transaction indexes have stopped at the damage, or were misled by it.
	l.cuts.Add(1)
	l.checkedTxns.mu.Lock()
	l.checkedTxns.ranges = nil
	l.checkedTxns.mu.Unlock()
	l.dir.absolve(l)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range m.old {
		if s.Absent() { // its readers must go on getting the error
			_ = l.unmark(s.Base, missingSegmentSuffix)
		}
	}
	_ = l.resumeProducersLocked(now) // appends get the error
	return aside, nil
}

// KeepDamaged copies what InspectSegment has found to .aside files, unless the segment is gone.
func (l *Log) KeepDamaged(ds []segment.Damage) (names []string, err error) {
	for _, s := range l.view.Load().segments {
		if len(ds) > 0 && s.Base == ds[0].Segment {
			return l.keepDamaged(nil, s, ds)
		}
	}
	return nil, nil
}

// keepDamaged copies each damaged range to a file, and appends its name to names. The name follows
// from the range and its bytes, so attempts that fail later don't add up.
func (l *Log) keepDamaged(names []string, s *segment.Segment, ds []segment.Damage) ([]string, error) {
	dir := l.Path()
	for _, d := range ds {
		if d.From == d.To {
			continue
		}
		write := func(w io.Writer) error { return s.CopyBytes(w, d.From, d.To) }
		sum := crc32.New(checksums)
		if err := write(sum); err != nil {
			return names, err
		}
		name := fmt.Sprintf("%s/%s%s.at-%d.%08x", dir, logfile.SegmentName(d.First, logfile.LogSuffix), logfile.AsideSuffix, d.From, sum.Sum32())
		_ = l.fs.Remove(name + ".tmp") // left by an earlier attempt, if it exists
		if err := l.saveFile(dir, name, write); err != nil {
			return names, fmt.Errorf("write %s: %w", name, err)
		}
		names = append(names, name)
	}
	return names, nil
}

func (m *mending) close() { m.rw.Close() }

// absolve withdraws the Doubt that a read of l has caused, once no damage of l is left.
func (d *Dir) absolve(l *Log) {
	dir := l.Path() + "/"
	d.mu.Lock()
	defer d.mu.Unlock()
	if c, ok := errors.AsType[*logfile.CorruptError](d.doubt); ok && strings.HasPrefix(c.File, dir) && len(l.Damage()) == 0 {
		d.doubt = nil
	}
}
