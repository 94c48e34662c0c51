package segment

// No checksum covers a batch's length. A wrong one mostly leads to bytes that are no header. But it
// can also lead to the beginning of a later batch, above all where all have the same size. The
// batches in between then look like a gap.

import (
	"cmp"
	"encoding/binary"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
)

// TrueEnd returns where a batch with a wrong checksum ends. That is the position claimed, unless
// the checksum is right for fewer bytes, and intact batches fill the rest. These must have offsets
// between its own and end. The checksum alone proves nothing, because a producer can choose records
// that give it twice. Such records can still mislead it where a gap follows them.
func (w *Window) TrueEnd(pos, claimed int64, end kafka.Offset) int64 {
	h := w.Peek(pos)
	if h == nil {
		return claimed
	}
	stored, next := h.CRC(), h.NextOffset()
	start, table := h.Checksummed()
	sum, summed := uint32(0), pos+int64(start)
	for at := summed; at+record.PeekHeader <= claimed && w.Err == nil; at++ {
		if offset := int64(binary.BigEndian.Uint64(w.Bytes(at, 8))); offset < next || offset >= end {
			continue
		}
		sum, summed = w.checksum(sum, table, summed, at), at
		if sum != stored {
			continue
		}
		if w.hasBatches(at, claimed, next, end) {
			return at
		}
		break // a producer could cause many matches, and trying all takes quadratic time
	}
	return claimed
}

// hasBatches reports whether intact batches fill the bytes between two positions. Their offsets
// must ascend from next, and stay below end.
func (w *Window) hasBatches(pos, to int64, next, end kafka.Offset) bool {
	for pos < to {
		b, fault := w.Batch(pos)
		if fault != "" || b.First < next || b.Next > end {
			return false
		}
		pos, next = b.To, b.Next
	}
	return pos == to
}

// passed is the last batch of a HeaderScan. Its length has led to the position to.
type passed struct {
	pos, to int64
	next    kafka.Offset
}

// CheckLengths makes Next fail instead of passing over batches. For that it reads the whole batch
// before each gap, and each compressed one of magic 0 or 1. end is the offset after the last batch.
func (s *HeaderScan) CheckLengths(end kafka.Offset) { s.checksLengths, s.endOffset = true, end }

// CheckLengthsBefore checks the lengths that have led a search for an offset to a position. Unlike
// CheckBefore, it accepts a batch whose records are damaged.
func (s *Segment) CheckLengthsBefore(f Source, offset kafka.Offset, pos int64) error {
	from, err := s.PositionOf(offset)
	scan := s.scanIntact(f, from, s.Size())
	defer scan.Close()
	scan.CheckLengths(s.Next())
	for more := true; more && err == nil && scan.Pos <= pos; {
		_, _, _, more, err = scan.Next()
	}
	return err
}

// checkLength checks the last batch, if it has led to an offset that doesn't continue it.
func (s *HeaderScan) checkLength(offset kafka.Offset) error {
	b := s.last
	if !s.checksLengths || b.to != s.Pos || b.pos == b.to || b.next == offset {
		return nil
	}
	if s.from <= b.pos && b.to <= s.end && record.Batch(s.page[b.pos-s.from:b.to-s.from]).Check() == nil {
		return nil
	}
	w := NewWindow(s.f, b.to, nil)
	defer w.Close()
	if _, fault := w.Batch(b.pos); fault == "" || w.TrueEnd(b.pos, b.to, offset) == b.to {
		return w.Err
	}
	return cmp.Or(w.Err, logfile.CorruptAt(s.name, b.pos, "the batch is shorter than its length of %d bytes", b.to-b.pos))
}
