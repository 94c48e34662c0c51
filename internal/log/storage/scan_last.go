package storage

// After a crash, the log's end is unknown. If damage lies right before the last batch, no neighbor
// confirms that batch's offset. A tear leaves exactly that, so the batch stays unless something
// refutes the offset. A flip in it goes unnoticed if the damaged headers are unreadable, and the
// new offset is a near one that the journal lacks.

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
)

// maxRecordsPerByte is more than any codec packs into a byte, because each record has another
// offset.
const maxRecordsPerByte = 16

// lastHasMoved reports whether the offset of such a batch is refuted. The first of these that has
// an answer decides: the journal, the headers of the damaged batches, and their size.
func (v *scanner) lastHasMoved() bool {
	b := v.last
	if endIsKnown := v.known == v.end; endIsKnown || b == nil || !b.AfterDamage || b.Confirmed {
		return false
	}
	if digest, ok := v.journaled.DigestAt(b.First); ok {
		return digest != b.Digest
	}
	d := &v.found[len(v.found)-1]
	if next, ok := v.claimedEnd(d); ok && !b.Legacy {
		gap := border.Span{First: next, End: b.First}
		mayHaveGap := v.border.GapsAreUsual(next, v.compacted) || v.border.Explains(gap)
		return b.First < next || (b.First > next && !mayHaveGap)
	}
	return b.First-v.known > maxRecordsPerByte*(d.To-d.From)
}

// claimedEnd returns the offset after a damaged range, according to its headers. ok is false unless
// they continue each other, fill the range, and count a record for each offset. One damaged field
// breaks one of these.
func (v *scanner) claimedEnd(d *segment.Damage) (next kafka.Offset, ok bool) {
	pos, next := d.From, d.First
	for pos < d.To {
		h := v.Peek(pos)
		if h == nil || h.Magic() < 2 || h.BaseOffset() != next || int64(h.Count()) != h.NextOffset()-next {
			return 0, false
		}
		size, _, _ := record.PeekSize(h) // Peek has checked it
		pos, next = pos+int64(size), h.NextOffset()
	}
	return next, pos == d.To
}
