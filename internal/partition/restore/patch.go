package restore

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Fill passes batches to add, in ascending order. If it returns an error, the log stays as it is.
type Fill func(add func(record.Batch) error) error

// Patch replaces all damaged ranges of one segment, which must be as Log.Damage has returned them.
// fills has the batches for each range, with size bytes in all, and loss what they lack. Patch
// returns the files with the damaged bytes. See storage.Health.CheckSegment for pace.
func Patch(l *storage.Log, ds []segment.Damage, fills []Fill, size int64, loss Loss, now time.Time, pace func(int) error) (aside []string, err error) {
	if err := cmp.Or(checkSpace(l.Dir(), size), l.Health().Recheck(ds[0].Segment, now, pace)); err != nil {
		return nil, err
	}
	rw, err := l.BeginRewrite()
	if err != nil {
		return nil, err
	}
	defer rw.Close()
	m, err := begin(l, rw, ds[0].Segment, now)
	if err != nil {
		return nil, err
	}
	s := m.old
	if !slices.Equal(s.AllDamages(), ds) {
		return nil, storage.ErrChanged
	}
	transactional, markers := len(loss.Markers) > 0, loss.Markers
	m.out[0].Segment.Expect(logfile.ListedSegment{Adopted: s.Expected(0).Adopted}) // a gap may still follow it
	err = splice(s, ds, fills, func(b record.Batch) (err error) {
		transactional = transactional || b.Transactional()
		if markers, err = m.addMarkers(markers, b.BaseOffset()); err != nil {
			return err
		}
		return m.add(b)
	}, pace)
	if err == nil {
		_, err = m.addMarkers(markers, m.end)
	}
	if err == nil {
		err = m.write()
	}
	if err == nil && transactional {
		err = m.indexAborted(ds[0].Kind != segment.Differs && len(m.out) == 1 && m.out[0].Size() <= s.Size(), loss)
	}
	if err != nil {
		return nil, err
	}
	if !ds[0].Kind.Readable() && len(loss.Markers) == 0 && m.keepListedDigest() {
		defer l.Health().Suspect(s.Base)
	}
	return m.commit(now)
}

// keepListedDigest reports whether the patched segment has its listed size, but other batches. One
// outside the ranges may then have a wrong offset, which only the listed digest still shows.
func (m *replacement) keepListedDigest() bool {
	want, patched := m.old.Expected(0), m.out[0]
	sameSize := len(m.out) == 1 && patched.Size() == want.Size
	if !sameSize || want.Digest == 0 || want.Digest == patched.Segment.Expected(0).Digest {
		return false
	}
	patched.Segment.Expect(logfile.ListedSegment{Digest: want.Digest, Adopted: want.Adopted})
	return true
}

// indexAborted makes the transaction indexes of a patch. If it has no further markers, it takes the
// old index, because only that may know where their transactions began.
func (m *replacement) indexAborted(same bool, loss Loss) error {
	if aborted, err := m.old.AbortedFrom(0); same && err == nil && loss.listedIn(aborted) {
		m.out[0].Aborted = slices.DeleteFunc(slices.Clone(aborted), loss.lacksMarker)
		return nil
	}
	ps, err := m.rw.OpenBefore(m.old)
	for _, w := range m.out {
		var r segment.Replayed
		w.Segment.SetEnd(min(m.end, w.Segment.Base+math.MaxInt32+1), w.Size())
		if err == nil {
			r, err = w.Segment.Replay(ps, 0, math.MaxInt64)
		}
		w.Aborted = r.Aborted
	}
	return err
}

// splice passes the intact batches of a segment to add, and those of the fills between them.
func splice(s *segment.Segment, ds []segment.Damage, fills []Fill, add func(record.Batch) error, pace func(int) error) error {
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
	return copyIntact(pos, s.Size())
}

// replacement writes the segments that take the place of a sealed one.
type replacement struct {
	l   *storage.Log
	rw  *storage.Rewrite
	old *segment.Segment
	end kafka.Offset      // the base offset of the segment after old
	out []*segment.Writer // the last one gets the batches
	// limit is the size at which another segment begins. A range can span files that are gone.
	limit int64

	next kafka.Offset // after the last batch
	buf  []byte       // batches that haven't been written yet
}

// begin begins to replace the segment with this base offset.
func begin(l *storage.Log, rw *storage.Rewrite, base kafka.Offset, now time.Time) (*replacement, error) {
	found := rw.Segments(base, base+1)
	if len(found) == 0 || found[0].Base == rw.SealedEnd() {
		return nil, storage.ErrChanged
	}
	s := found[0]
	if err := checkSpace(l.Dir(), s.Size()); err != nil {
		return nil, err
	}
	w, err := rw.NewSegment(s.Base)
	if err != nil {
		return nil, err
	}
	if w.Modified, err = rw.Modified(s); logfile.IsNotExist(err) {
		w.Modified = now.UnixMilli()
	} else if err != nil {
		return nil, err
	}
	limit := max(int64(l.Config().SegmentBytes), s.Size(), s.Expected(0).Size)
	return &replacement{l: l, rw: rw, old: s, end: rw.EndOf(s), out: []*segment.Writer{w}, limit: limit, next: s.Base}, nil
}

func (m *replacement) last() *segment.Writer { return m.out[len(m.out)-1] }

func (m *replacement) add(b record.Batch) error {
	if err := b.Check(); err != nil {
		return fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err)
	}
	if b.BaseOffset() < m.next || b.LastOffset() >= m.end {
		return fmt.Errorf("the batch at offset %d is not between %d and %d", b.BaseOffset(), m.next, m.end-1)
	}
	w := m.last()
	full := w.Size()+int64(len(b)) > m.limit || !w.Segment.Fits(b.LastOffset())
	if full && w.Size() > 0 {
		if err := m.write(); err != nil {
			return err
		}
		next, err := m.rw.NewSegment(m.next)
		if err != nil {
			return err
		}
		next.Modified, m.out = w.Modified, append(m.out, next)
	}
	if err := m.last().Add(record.Filtered{Size: len(b), LastOffset: b.LastOffset(), MaxTimestamp: b.MaxTimestamp()}); err != nil {
		return err
	}
	m.next, m.buf = b.NextOffset(), append(m.buf, b...)
	if len(m.buf) < segment.ChunkSize {
		return nil
	}
	if m.l.Dir().Space().Free() < spareChunks*segment.ChunkSize {
		return fmt.Errorf("%w in %s", vfs.ErrNoSpace, m.l.Dir().Path())
	}
	return m.write()
}

// spareChunks is the free space, in chunks, at which a repair gives up. The batches of another
// replica can be larger than the ones that they replace. The value is a guess.
const spareChunks = 16

func (m *replacement) write() error {
	err := m.last().Write(m.buf)
	m.buf = m.buf[:0]
	return err
}

// commit puts the new segments into the log, and returns the files with the damaged bytes.
func (m *replacement) commit(now time.Time) (aside []string, err error) {
	err = m.write()
	for _, w := range m.out {
		if err == nil {
			err = w.Finish()
		}
	}
	if err == nil {
		aside, err = m.l.Health().KeepDamaged(m.old.AllDamages())
	}
	if err == nil {
		err = m.rw.SwapRepaired([]*segment.Segment{m.old}, m.out, now)
	}
	return aside, err
}

// checkSpace returns an error unless a repair may write size bytes. A full disk would stop the
// producers of all partitions in the directory.
func checkSpace(d *storage.Dir, size int64) error {
	if size > d.Space().Free()/2 {
		return fmt.Errorf("%w: the repair needs %d free bytes in %s", vfs.ErrNoSpace, 2*size, d.Path())
	}
	return nil
}
