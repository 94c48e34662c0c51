package segment

// A disk can return other bytes than it was given. So every batch is checked before anybody gets
// it: its checksum here, and its offset and leader epoch in judge.go. Only bytes that have stayed
// in memory since they were written or checked are spared; see disk.Resident.

import (
	"cmp"
	"errors"
	"sync"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// checkStep is how much is checked before other readers of that range can go on.
const checkStep = 2 << 20

// Check checks the batches that begin between two positions. One must begin at from. It returns the
// position up to which they are right. Unless that is at least to, the error says why.
//
// It also ends before a gap that the log must not have, unless the reader has begun there, at the
// position first. The read that then begins within the gap fails.
func (s *Segment) Check(f vfs.File, by disk.Reader, first, from, to int64) (good int64, err error) {
	for good = s.File.Stayed(from); good < to; good = s.File.Stayed(good) {
		pos, end := good, min(to, good+checkStep)
		// Each reader waits for the disk in its own class, and only then for another one's check.
		stream := s.load(f, by, pos, end)
		if !s.File.BeginCheck(pos, end) {
			continue // another reader has done it
		}
		if good, err = s.checkClaimed(f, stream, pos, end, first); err != nil || good < end {
			return good, err
		}
	}
	return good, nil
}

// load returns a stream that has loaded what the check of a range reads, except for the rest of its
// last batch.
func (s *Segment) load(f vfs.File, by disk.Reader, from, to int64) disk.Stream {
	stream := s.File.Stream(f, by, s.intactEnd(from))
	stream.Load(from, to+2*sectorSize)
	stream.NotAhead = true
	return stream
}

// checkClaimed ends the claim also after a panic, which only ends the reader's connection.
func (s *Segment) checkClaimed(f vfs.File, stream disk.Stream, from, to, first int64) (good int64, err error) {
	defer func() { s.File.EndCheck(from, good) }()
	return s.checkBatches(f, stream, from, to, first)
}

// CheckBytes checks the batches that have some of the bytes between two positions.
func (s *Segment) CheckBytes(f vfs.File, by disk.Reader, from, to int64) error {
	from = s.File.Stayed(from)
	if from >= to {
		return nil
	}
	first, err := s.batchAround(f, from)
	for pos := first.Pos; err == nil && pos < to; {
		pos, err = s.Check(f, by, pos, pos, to)
	}
	return err
}

// CheckBefore confirms that a search for an offset has passed over nothing up to a position. A
// reader that meets a gap calls it. A damaged header can make the batch before the gap seem to end
// earlier, and a damaged length can lead past several batches to the beginning of another. Known
// damage before the position is no error.
func (s *Segment) CheckBefore(f vfs.File, by disk.Reader, offset kafka.Offset, pos int64) error {
	if pos == 0 {
		return nil
	}
	b, err := s.batchAround(f, pos-1)
	if err != nil {
		return err
	}
	intactTo := b.First
	if s.Damages().at(b.Pos) == nil {
		intactTo = b.Next
		_, err = s.checkBatches(f, s.load(f, by, b.Pos, pos), b.Pos, pos, b.Pos)
	}
	if err == nil && intactTo > max(offset, s.Base) {
		err = logfile.CorruptAt(f.Name(), b.Pos, "the length of an earlier batch leads past offset %d", intactTo-1)
	}
	return err
}

// checkBatches is Check for bytes that nothing spares. It accepts any gap before the position
// first.
func (s *Segment) checkBatches(f vfs.File, stream disk.Stream, from, to, first int64) (good int64, err error) {
	if d := s.Damages().at(from); d != nil {
		return from, d.Err()
	}
	size := s.intactEnd(from)
	if from >= size {
		return from, logfile.CorruptAt(f.Name(), from, "the file ends too early")
	}
	before, err := s.batchBefore(f, from)
	if err != nil {
		return from, err
	}
	r := checkReaders.Get().(*checkReader)
	w := r.open(stream, size, to)
	defer r.close()
	judge, err := s.NewJudge(from, w)
	defer func() { err = cmp.Or(s.closeJudge(&judge), w.Err, err) }()
	for good = from; good < to && err == nil; good = before.To {
		if d := s.Damages().at(good); d != nil {
			return good, d.Err()
		}
		b, fault := w.Batch(good)
		if fault == "" {
			fault = judge.batch(&b, &before)
		}
		if fault != "" || w.Err != nil {
			return good, logfile.CorruptAt(f.Name(), good, "%s", fault)
		}
		gap := border.Span{First: before.Next, End: b.First}
		if good != first && !b.Legacy && !gap.Empty() && !s.owner.AllowsGap(gap) {
			break
		}
		before = b
	}
	return good, err
}

// checkReader has what one check reads with. It is pooled, so that a read allocates nothing.
type checkReader struct {
	stream disk.Stream
	window Window
}

var checkReaders = sync.Pool{New: func() any { return new(checkReader) }}

// open returns a window for the batches that begin before the position to, and end within size.
func (r *checkReader) open(stream disk.Stream, size, to int64) *Window {
	r.stream = stream
	r.window = Window{Source: &r.stream, Size: size, wanted: to, buf: chunks.Get().(*[]byte)}
	return &r.window
}

func (r *checkReader) close() {
	r.window.Close()
	*r = checkReader{}
	checkReaders.Put(r)
}

// closeJudge closes a reader's judge. A scan replaces a header index that is of no use.
func (s *Segment) closeJudge(j *Judge) error {
	if j.Stale {
		s.owner.Suspect(s.Base)
	}
	return j.Close()
}

// batchBefore returns what ends at a position: the header of a batch, known damage, or nothing.
func (s *Segment) batchBefore(f vfs.File, pos int64) (IntactBatch, error) {
	if pos == 0 {
		return IntactBatch{Next: s.Base, Epoch: kafka.NoLeaderEpoch}, nil
	}
	return s.batchAround(f, pos-1)
}

// batchAround returns the header of the batch with the byte at pos. Known damage counts as a batch.
func (s *Segment) batchAround(f vfs.File, pos int64) (IntactBatch, error) {
	var known int64 // a batch begins there
	for _, d := range s.Damages() {
		if d.From <= pos && pos < d.To {
			return IntactBatch{Pos: d.From, To: d.To, First: d.First, Next: d.End, Epoch: kafka.NoLeaderEpoch}, nil
		}
		if d.To <= pos {
			known = d.To
		}
	}
	from, err := s.confirmedFloor(f, known, pos)
	if err != nil {
		return IntactBatch{}, err
	}
	scan := ScanHeaders(f, from, s.intactEnd(from))
	defer scan.Close()
	for {
		h, at, size, ok, err := scan.Next()
		if err != nil || !ok {
			return IntactBatch{}, cmp.Or(err, logfile.CorruptAt(f.Name(), at, "the file ends too early"))
		}
		if pos < at+int64(size) {
			return placeOf(h, at, size), nil
		}
	}
}

// confirmedFloor returns the position of a batch between least and pos. One must begin at least.
func (s *Segment) confirmedFloor(f vfs.File, least, pos int64) (int64, error) {
	for pos > least {
		var e logfile.OffsetEntry
		err := s.lookUp(offsetIndex, func(index entryFile) (err error) {
			e, err = index.positionFloor(pos)
			return err
		})
		if err != nil || int64(e.Position) <= least {
			return least, err
		}
		if right, err := s.confirms(f, e); right || err != nil {
			return int64(e.Position), err
		}
		pos = int64(e.Position) - 1
	}
	return least, nil
}

// CheckedScan reads whole batches like BatchScan, and returns only those that are right.
type CheckedScan struct {
	s      *Segment
	scan   *BatchScan
	judge  Judge
	before IntactBatch
}

// ScanChecked reads the batches between two positions. f is the segment's file in use, and records
// is f or a stream of it. The caller must close the result.
func (s *Segment) ScanChecked(f vfs.File, records Source, pos, limit int64) (*CheckedScan, error) {
	before, err := s.batchBefore(f, pos)
	if err != nil {
		return nil, err
	}
	c := &CheckedScan{s: s, scan: ScanBatches(records, pos, limit), before: before}
	if c.judge, err = s.NewJudge(pos, c.scan); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// Next is like BatchScan.Next.
func (c *CheckedScan) Next() (b record.Batch, pos int64, ok bool, err error) {
	if d := c.s.Damages().at(c.scan.pos); d != nil && c.scan.pos < c.scan.limit {
		return nil, c.scan.pos, false, d.Err()
	}
	if b, pos, ok, err = c.scan.Next(); !ok {
		return nil, pos, false, err
	}
	place, fault := placeOf(b, pos, len(b)), ""
	if err := b.Check(); err != nil {
		fault = err.Error()
	} else {
		fault = c.judge.batch(&place, &c.before)
	}
	if err := errors.Join(c.judge.entries.err, c.scan.peekErr); err != nil {
		return nil, pos, false, err
	}
	if fault != "" {
		return nil, pos, false, logfile.CorruptAt(c.scan.name, pos, "%s", fault)
	}
	c.before = place
	return b, pos, true, nil
}

// Close frees the buffers.
func (c *CheckedScan) Close() {
	_ = c.s.closeJudge(&c.judge) // Next has returned its error
	c.scan.Close()
}
