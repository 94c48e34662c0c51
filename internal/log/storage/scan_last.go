package storage

// Recovery doesn't know where the log ends. If damage lies right before the last batch, no neighbor
// confirms that batch's offset. A tear leaves exactly that, so the batch stays unless something
// refutes the offset. A second fault can therefore move it unnoticed, to an offset that the journal
// lacks, if the damaged headers are unreadable or the log may have gaps.

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
)

// maxRecordsPerByte is more than any codec packs into a byte, because each record has another
// offset.
const maxRecordsPerByte = 16

// lastHasMoved reports whether a last batch follows damage, and has a wrong offset. The journal,
// the headers of the damaged batches, or their size can show that.
func (v *scanner) lastHasMoved() bool {
	b := v.last
	if endIsKnown := v.known == v.end; endIsKnown || b == nil || !b.AfterDamage || b.Confirmed {
		return false
	}
	// A cleaner may have changed the batch since the journal got it.
	if digest, ok := v.journaled.DigestAt(b.First); ok && !v.compacted {
		return digest != b.Digest
	}
	d := &v.found[len(v.found)-1]
	if next, ok := v.claimedEnd(d); ok && !b.Legacy {
		if b.First < next || (b.First > next && !v.border.Allows(border.Span{First: next, End: b.First})) {
			return true
		}
	}
	return b.First-v.known > maxRecordsPerByte*(d.To-d.From)
}

// claimedEnd returns the offset after a damaged range, according to its headers. ok is false unless
// they continue each other, fill the range, and count a record for each offset. It also is if the
// first batch has the right checksum, because its offset may then be the fault.
func (v *scanner) claimedEnd(d *segment.Damage) (next kafka.Offset, ok bool) {
	if _, fault := v.Batch(d.From); fault == "" {
		return 0, false
	}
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
