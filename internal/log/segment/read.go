package segment

import (
	"cmp"
	"errors"
	"math"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Locate finds the first batch with a last offset at or above offset, within the first limit bytes.
// ok is false if there is no such batch.
func (s *Segment) Locate(f vfs.File, offset kafka.Offset, limit int64) (header BatchPlace, ok bool, err error) {
	if place, ok := s.owner.Recent().locate(s, offset, limit); ok {
		return place, true, nil
	}
	return s.locateInFile(f, offset, limit)
}

// CheckTruncation checks the batches whose headers Truncate(offset) needs. One flipped bit in their
// offsets would make it remove too much. It ignores what is known from recent appends, because the
// file may have changed since.
func (s *Segment) CheckTruncation(f vfs.File, offset kafka.Offset) error {
	size := s.Size()
	place, ok, err := s.locateInFile(f, offset, size)
	if err != nil {
		return err
	}
	if !ok {
		return s.CheckBefore(f, disk.Urgent, offset, size)
	}
	if _, err := s.checkBatches(f, s.load(f, disk.Urgent, place.Pos, place.Pos+1), place.Pos, place.Pos+1, place.Pos); err != nil {
		return err
	}
	return s.CheckBefore(f, disk.Urgent, offset, place.Pos)
}

func (s *Segment) locateInFile(f vfs.File, offset kafka.Offset, limit int64) (header BatchPlace, ok bool, err error) {
	if s == s.owner.Active() {
		if err := s.CheckEnd(); err != nil {
			return BatchPlace{}, false, err
		}
	}
	floor, err := s.offsetFloor(offset)
	if err != nil {
		return BatchPlace{}, false, err
	}
	pos := int64(floor.Position)
	if s.Damages().at(pos) != nil {
		pos = 0 // the entry may have been made from damaged bytes
	}
	if pos < limit {
		header, ok, err = s.search(f, pos, s.Base+int64(floor.Relative), offset, limit)
		if pos == 0 || !errors.Is(err, errWrongEntry) {
			return header, ok, err
		}
	}
	// The entry is wrong, or the index is ahead of what the caller may see.
	if pos, err = s.PositionOf(offset); err != nil || pos >= limit {
		return BatchPlace{}, false, err
	}
	return s.search(f, pos, math.MaxInt64, offset, limit)
}

// errWrongEntry says that no batch with the offset of an index entry begins at its position.
var errWrongEntry = errors.New("the offset index has a wrong entry")

// search implements locate from a position on. indexed is the offset that the index has for it, or
// math.MaxInt64 if the position is known to be right.
func (s *Segment) search(f vfs.File, from int64, indexed, offset kafka.Offset, limit int64) (BatchPlace, bool, error) {
	scan := s.scanIntact(f, from, limit)
	defer scan.Close()
	for next := s.Base; ; {
		h, pos, size, ok, err := scan.Next()
		if from > 0 && pos == from && indexed < math.MaxInt64 && (err != nil || (ok && !s.matchesEntry(h, indexed))) {
			return BatchPlace{}, false, errWrongEntry
		}
		if err != nil || !ok {
			return BatchPlace{}, false, err
		}
		if h.LastOffset() < next || h.LastOffsetDelta() < 0 { // it would be passed over without a trace
			return BatchPlace{}, false, logfile.CorruptAt(scan.name, pos, "the batch has the offsets %d to %d, but must reach %d", h.BaseOffset(), h.LastOffset(), next)
		}
		next = h.NextOffset()
		if h.LastOffset() >= offset {
			return BatchPlace{Pos: pos, Size: size, Base: h.BaseOffset(), Last: h.LastOffset(), Epoch: h.PartitionLeaderEpoch()}, true, nil
		}
	}
}

// BatchPlace contains the position of a batch and the main fields of its header.
type BatchPlace struct {
	Pos        int64
	Size       int
	Base, Last kafka.Offset
	Epoch      kafka.LeaderEpoch
}

// eachHeader calls visit with the batch headers of a segment from pos on, until it returns false or
// a header is damaged. intact reads the whole batch, and reports whether its checksum is right.
func eachHeader(s *Segment, pos int64, visit func(h record.Batch, pos int64, intact func() bool) bool) error {
	f, err := s.File.Use()
	if err != nil {
		return err
	}
	defer s.File.Release()
	scan := s.scanIntact(f, pos, s.Size())
	defer scan.Close()
	var size int
	intact := func() bool {
		b := make(record.Batch, size)
		err = ReadFull(f, b, pos)
		return err == nil && b.Check() == nil
	}
	for more := true; more && err == nil; {
		var h record.Batch
		h, pos, size, more, err = scan.Next()
		more = more && visit(h, pos, intact)
	}
	return logfile.UnlessCorrupt(err)
}

// EachBatch calls f for the checked batches of a segment from pos onward, until f returns false.
func (s *Segment) EachBatch(pos int64, f func(b record.Batch) (more bool, err error)) error {
	file, err := s.File.Use()
	if err != nil {
		return err
	}
	defer s.File.Release()
	scan, err := s.ScanChecked(file, file, pos, s.Size())
	if err != nil {
		return err
	}
	defer scan.Close()
	for {
		b, _, ok, err := scan.Next()
		if err != nil || !ok {
			s.owner.ReportCorruption(err)
			return err
		}
		if more, err := f(b); err != nil || !more {
			return err
		}
	}
}

// readChecked reads a batch with the right checksum. Its size may be damaged, so a large batch is
// verified before it gets memory.
func readChecked(f vfs.File, pos int64, size int) (record.Batch, error) {
	if size > ChunkSize {
		w := NewWindow(f, pos+int64(size), nil)
		defer w.Close()
		if _, fault := w.Batch(pos); fault != "" {
			return nil, cmp.Or(w.Err, logfile.CorruptAt(f.Name(), pos, "%s", fault))
		}
	}
	b := make(record.Batch, size)
	if err := ReadFull(f, b, pos); err != nil {
		return nil, err
	}
	if err := b.Check(); err != nil {
		return nil, logfile.CorruptAt(f.Name(), pos, "batch at offset %d: %v", b.BaseOffset(), err)
	}
	return b, nil
}

// OffsetAfter returns an offset above all records before the position end, or bound if the index
// has none.
func (s *Segment) OffsetAfter(f vfs.File, end int64, bound kafka.Offset) (kafka.Offset, error) {
	if err := s.openIndexes(); err != nil {
		return 0, err
	}
	var raw entry
	var found bool
	err := s.lookUp(offsetIndex, func(index entryFile) error {
		_, n, err := index.find(func(e []byte) bool { return int64(logfile.DecodeOffsetEntry(e).Position) < end })
		found = err == nil && n+1 < index.count
		if found {
			raw, err = index.at(n + 1)
		}
		return err
	})
	if err != nil && s.IsGone() {
		return bound, nil // the index was removed in the meantime
	}
	if err != nil || !found {
		return bound, err
	}
	e := logfile.DecodeOffsetEntry(raw[:])
	if right, err := s.confirms(f, e); err != nil || !right || int64(e.Position) < end {
		return bound, err
	}
	return s.Base + int64(e.Relative), nil
}

// RangeBefore returns the positions of about n bytes of batches before offset.
func (s *Segment) RangeBefore(offset kafka.Offset, n int64) (pos, end int64, err error) {
	end = s.Size()
	err = s.openIndexes()
	if err == nil && s.Next() > offset {
		var e logfile.OffsetEntry
		e, err = s.offsetFloor(offset)
		end = int64(e.Position)
	}
	if err == nil && end > n {
		pos, err = s.PositionFloor(end - n)
	}
	return pos, end, err
}

// PositionFloor returns the position of an indexed batch at or below position, or 0.
func (s *Segment) PositionFloor(position int64) (floor int64, err error) {
	err = s.lookUp(offsetIndex, func(index entryFile) error {
		e, err := index.positionFloor(position)
		floor = int64(e.Position)
		return err
	})
	return floor, err
}

// Replayed is what replay has seen.
type Replayed struct {
	Records int64
	Aborted []logfile.AbortedEntry
}

// Replay applies the batches of a segment between pos and the offset last. It reads only
// their headers, except for transaction markers and unexpected batches.
func (s *Segment) Replay(ps *producer.State, pos int64, last kafka.Offset) (r Replayed, err error) {
	file, err := s.File.Use()
	if err != nil {
		return r, err
	}
	defer s.File.Release()
	from := ps.End
	scan := ScanHeaders(file, pos, s.Size())
	defer scan.Close()
	scan.CheckLengths(s.Next())
	for next := s.Base; ; {
		d := s.Damages().at(scan.Pos)
		if scan.Pos >= scan.limit {
			d = s.Damages().Last(scan.limit)
		}
		if d != nil {
			if d.First < last && d.End > from && !(ps.PassesDamage && len(ps.Ongoing()) == 0) {
				return r, d.Err()
			}
			scan.Pos = d.To
		}
		h, at, size, ok, err := scan.Next()
		if ok && (h.LastOffset() < next || h.LastOffset() >= s.Next()) { // no checksum covers it
			err = logfile.CorruptAt(file.Name(), at, "the batch begins at offset %d, but only %d to %d are possible there", h.BaseOffset(), next, s.Next()-1)
		}
		if err != nil || !ok {
			return r, err
		}
		if base := h.BaseOffset(); base >= last {
			if afterGap := base > max(next, from); afterGap {
				// The offset may have jumped, and would then hide the batches after it.
				if h, _, _, ok, _ := scan.Next(); ok && h.BaseOffset() <= last {
					err = logfile.CorruptAt(file.Name(), at, "the batch begins at offset %d, but the next one at %d", base, h.BaseOffset())
				}
			}
			return r, err
		}
		next = h.NextOffset()
		if h.LastOffset() < from {
			continue
		}
		r.Records += int64(h.Count())
		if h.ProducerID() == kafka.NoProducerID && h.Magic() >= 2 { // zeros look like magic 0
			continue
		}
		// A changed header would leave a wrong producer, which no repair removes. Nearly every
		// batch of a compacted segment is unexpected, but the scan has most small ones whole.
		if (h.Control() || !ps.Get(h.ProducerID()).Expects(h)) && (len(h) < size || h.Check() != nil) {
			if h, err = readChecked(file, at, size); err != nil {
				return r, err
			}
		}
		if !h.HasProducerID() {
			continue
		}
		f, err := producer.FactsOf(h, at)
		if err != nil {
			return r, logfile.CorruptAt(file.Name(), at, "control batch at offset %d: %v", h.BaseOffset(), err)
		}
		if e, ok := ps.Apply(&f); ok {
			r.Aborted = append(r.Aborted, e)
		}
	}
}
