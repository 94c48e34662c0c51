package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sort"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
)

// source reads and checks the content of remote segments.
type source struct {
	store   tiered.Store
	indexes cache[kafka.UUID, []logfile.OffsetEntry]
	aborts  cache[kafka.UUID, []logfile.AbortedEntry]
	// ends has the positions where downloads have ended. A consumer goes on there, without an
	// index.
	ends cache[place, int64]
}

type place struct {
	id     kafka.UUID
	offset kafka.Offset
}

const (
	// indexStep is the distance between the entries of an offset index that are kept in memory.
	indexStep = 64 << 10
	// scanBytes is how much a search reads at a time.
	scanBytes = 256 << 10
	// maxBatch bounds the memory for a batch whose length is damaged. It is above Kafka's default
	// for socket.request.max.bytes.
	maxBatch = 256 << 20
)

func failed(s *tiered.Segment, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("remote segment %d (%v): %w", s.Start, s.ID, err)
}

// needsBuffer says that a batch was cut off, and how many bytes its check needs.
type needsBuffer int

func (n needsBuffer) Error() string { return fmt.Sprintf("the batch has %d bytes", int(n)) }

// read reads size bytes of a span's batches in [offset, end), or more for a large first batch. They
// are at the start of r's last result. It leaves out a damaged batch and all after it.
func (s *source) read(ctx context.Context, r segmentReader, p tiered.Span, offset, end kafka.Offset, size int) (*batches, error) {
	position, floor, err := s.locate(ctx, r, p.Segment, offset)
	if err != nil || position == int64(p.Size) {
		return &batches{next: end}, err
	}
	for {
		c := cursor{segment: p.Segment, position: position, floor: floor}
		if c.rest, err = r.bytes(ctx, p.Segment, position, min(size, int(int64(p.Size)-position))); err != nil {
			return nil, failed(p.Segment, err)
		}
		b, err := c.batches(offset, end)
		if need, ok := errors.AsType[needsBuffer](err); ok {
			size = int(need)
			continue
		}
		if err == nil && b.size > 0 {
			s.ends.put(place{p.ID, b.next}, b.nextPosition, 0)
		}
		return b, err
	}
}

func isWhole(b []byte) bool {
	first, _, _ := record.Next(b)
	return first != nil
}

// cursor checks downloaded batches.
type cursor struct {
	segment  *tiered.Segment
	position int64
	rest     []byte       // from position on
	floor    kafka.Offset // after the last batch
}

// batches checks and describes the batches in [offset, end).
func (c *cursor) batches(offset, end kafka.Offset) (*batches, error) {
	out := &batches{size: len(c.rest), position: c.position}
	for {
		out.nextPosition = c.position
		whole := int(c.position - out.position)
		b, err := c.next()
		switch _, cut := errors.AsType[needsBuffer](err); {
		case err != nil && whole == 0:
			return nil, err
		case b != nil && b.LastOffset() < offset:
			return nil, failed(c.segment, fmt.Errorf("the batch for offset %d ends at %d", offset, b.LastOffset()))
		case b != nil && b.LastOffset() < end:
			if whole == 0 {
				out.firstSize, out.firstEnd = len(b), b.NextOffset()
			}
			out.next, out.transactional = b.NextOffset(), out.transactional || b.Transactional()
			continue
		case whole == 0:
			return &batches{next: end}, nil
		case !cut || out.next >= end || isWhole(c.rest):
			out.size = whole
		}
		return out, nil
	}
}

// next returns the next batch, or nil at the end of the segment. The error is needsBuffer if rest
// has only a part of it. A batch that fails its check is passed over, if its length is possible.
func (c *cursor) next() (record.Batch, error) {
	at, left := c.position, int64(c.segment.Size)-c.position
	if left == 0 {
		return nil, nil
	}
	size, known, err := record.PeekSize(c.rest)
	if !known {
		size = record.PeekHeader
	}
	switch {
	case err != nil:
	case int64(size) > min(left, maxBatch):
		err = fmt.Errorf("it claims %d bytes", size)
	case size > len(c.rest):
		return nil, needsBuffer(size)
	case record.Batch(c.rest).BaseOffset() > c.floor && int64(len(c.rest)) < min(int64(size)+record.LogOverhead, left):
		return nil, needsBuffer(size + record.LogOverhead) // only the next batch can confirm a gap
	default:
		b := record.Batch(c.rest[:size])
		c.position, c.rest = at+int64(size), c.rest[size:]
		if err = c.check(b); err == nil {
			c.floor = b.NextOffset()
			return b, nil
		}
	}
	return nil, failed(c.segment, fmt.Errorf("the batch at position %d is %w: %v", at, tiered.ErrDamaged, err))
}

// check also compares the fields that no checksum covers with the neighbors and the catalogue.
func (c *cursor) check(b record.Batch) error {
	if err := b.Check(); err != nil {
		return err
	}
	s := c.segment
	floor, end := max(c.floor, s.Start), s.Last+1
	if b.BaseOffset() > floor && len(c.rest) >= record.LogOverhead {
		end = min(end, record.Batch(c.rest).BaseOffset())
	}
	if b.BaseOffset() < floor || b.LastOffset() < b.BaseOffset() || b.LastOffset() >= end {
		return fmt.Errorf("it has the offsets %d to %d, but only %d to %d are possible there", b.BaseOffset(), b.LastOffset(), floor, end-1)
	}
	want, ok := (tiered.History{Epochs: s.Epochs, End: end}).At(b.LastOffset())
	if !ok || b.Magic() < 2 {
		return nil
	}
	// Another epoch is a flipped bit, or the uploader's history was wrong, which a local scan
	// tolerates. Either way the records are intact, and readers get the catalogue's epoch.
	if b.PartitionLeaderEpoch() != want {
		b.SetPartitionLeaderEpoch(want)
	}
	return nil
}

// scan passes the batches that end at or after an offset to f, until that returns false.
func (s *source) scan(ctx context.Context, seg *tiered.Segment, offset kafka.Offset, f func(b record.Batch, position int64) bool) error {
	r := &directReader{store: s.store}
	defer r.close()
	return s.scanWith(ctx, r, seg, offset, f)
}

// check downloads a segment's small files, and its batches from an offset on, without any cache.
func (s *source) check(ctx context.Context, seg *tiered.Segment, offset kafka.Offset) (err error) {
	var parts [tiered.Parts][]byte
	for p := range tiered.Parts {
		if parts[p], err = s.store.Part(ctx, seg, p); err != nil {
			return failed(seg, err)
		}
	}
	if err := checkParts(seg, parts); err != nil {
		return failed(seg, fmt.Errorf("one of its indexes is %w: %w", tiered.ErrDamaged, err))
	}
	return s.scan(ctx, seg, offset, func(record.Batch, int64) bool { return true })
}

// checkParts decodes the small files that a broker can't do without.
func checkParts(seg *tiered.Segment, parts [tiered.Parts][]byte) error {
	_, badEpochs := logfile.DecodeEpochs(parts[tiered.EpochHistory])
	_, badProducers := logfile.DecodeSnapshot(parts[tiered.ProducerSnapshot])
	_, badAborts := logfile.DecodeAborted(parts[tiered.TransactionIndex], seg.Start)
	return cmp.Or(badEpochs, badProducers, badAborts)
}

// readsAt returns nil if a reader can get the batch with an offset, or a later one after a gap.
func (s *source) readsAt(ctx context.Context, seg *tiered.Segment, offset kafka.Offset) error {
	return s.scan(ctx, seg, offset, func(record.Batch, int64) bool { return false })
}

func (s *source) scanWith(ctx context.Context, r segmentReader, seg *tiered.Segment, offset kafka.Offset, f func(b record.Batch, position int64) bool) error {
	position, err := s.indexed(ctx, seg, offset)
	if err != nil {
		return err
	}
	var damage error // before the first batch for f
	for c, begun := (cursor{segment: seg, position: position}), false; ; {
		at := c.position
		b, err := c.next()
		size, more := errors.AsType[needsBuffer](err)
		switch {
		case more:
			n := min(max(int(size), scanBytes), int(seg.Size)-int(at))
			if c.rest, err = r.bytes(ctx, seg, at, n); err != nil {
				return failed(seg, err)
			}
		case at == position && at > 0 && (b == nil || b.BaseOffset() > offset): // the index is wrong
			c, position = cursor{segment: seg}, 0
		case err != nil && (begun || c.position == at):
			return err
		case err != nil:
			damage = err
		case b == nil, damage != nil && b.BaseOffset() > offset:
			return damage
		default:
			damage, begun = nil, b.LastOffset() >= offset
			if begun && !f(b, at) {
				return nil
			}
		}
	}
}

// locate returns the position of the first batch that ends at or after an offset, or the size. The
// batch must not begin below floor.
func (s *source) locate(ctx context.Context, r segmentReader, seg *tiered.Segment, offset kafka.Offset) (position int64, floor kafka.Offset, err error) {
	position, ok := s.ends.get(place{seg.ID, offset})
	if ok || offset <= seg.Start {
		return position, offset, nil
	}
	position = int64(seg.Size)
	err = s.scanWith(ctx, r, seg, offset, func(b record.Batch, at int64) bool {
		position, floor = at, b.BaseOffset()
		return false
	})
	return position, floor, err
}

// indexed returns 0, or a position before the batch with an offset.
func (s *source) indexed(ctx context.Context, seg *tiered.Segment, offset kafka.Offset) (int64, error) {
	if offset <= seg.Start || seg.Size <= scanBytes {
		return 0, nil
	}
	index, ok := s.indexes.get(seg.ID)
	if !ok {
		b, err := s.store.Part(ctx, seg, tiered.OffsetIndex)
		if err != nil {
			return 0, failed(seg, err)
		}
		for index = []logfile.OffsetEntry{{}}; len(b) >= logfile.OffsetEntrySize; b = b[logfile.OffsetEntrySize:] {
			if e, last := logfile.DecodeOffsetEntry(b), index[len(index)-1]; e.Position >= last.Position+indexStep && e.Position < uint32(seg.Size) && e.Relative > last.Relative {
				index = append(index, e)
			}
		}
		s.indexes.put(seg.ID, index, cap(index)*logfile.OffsetEntrySize)
	}
	n := sort.Search(len(index), func(i int) bool { return seg.Start+int64(index[i].Relative) >= offset })
	return int64(index[n-1].Position), nil
}

// aborted returns a segment's transaction index.
func (s *source) aborted(ctx context.Context, seg *tiered.Segment) ([]logfile.AbortedEntry, error) {
	if seg.TxnIndexEmpty {
		return nil, nil
	}
	if entries, ok := s.aborts.get(seg.ID); ok {
		return entries, nil
	}
	b, err := s.store.Part(ctx, seg, tiered.TransactionIndex)
	if err != nil {
		return nil, failed(seg, err)
	}
	entries, err := logfile.DecodeAborted(b, seg.Start)
	if err != nil {
		return nil, failed(seg, fmt.Errorf("its transaction index is %w: %w", tiered.ErrDamaged, err))
	}
	s.aborts.put(seg.ID, entries, len(b))
	return entries, nil
}

// history returns the leader epochs below end that a segment's uploader had.
func (s *source) history(ctx context.Context, seg *tiered.Segment, end kafka.Offset) (tiered.History, error) {
	b, err := s.store.Part(ctx, seg, tiered.EpochHistory)
	if err != nil {
		return tiered.History{}, failed(seg, err)
	}
	epochs, err := logfile.DecodeEpochs(b)
	return tiered.History{Epochs: fromFile(epochs), End: end}, failed(seg, err)
}
