package storage

// A sync usually ends in the middle of a sector, and the next append writes that sector again. If
// the power fails just then, a disk without protection can return zeros or garbage for all of it.
// So a power failure can destroy the last batches that were synced. Call that a tear.
//
// After an unclean stop, recovery explains damage by a tear in two cases:
//
//  1. No intact batch follows it. The log has then lost its tail. Recovery keeps the bytes aside
//     and truncates them, and the replica counts as incomplete.
//  2. Intact batches follow, but none that was synced. They stay, and the damage gets a mark. A
//     repair gives such a range up without an operator, if no replica has it.
//
// The metadata log has no second case, because it must have no gap. Its recovery point is also far
// behind its last sync. So its end gets a mark whenever the bytes there may have been synced.

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Disks write sectors of either size.
const (
	smallSector = 512
	largeSector = 4096
)

// smallestRecord is the size of a record without key, value and compression.
const smallestRecord = 7

// tornSuffix marks the first offset that a tear has destroyed.
const tornSuffix = ".torn" + logfile.DeletedSuffix

// tearMarks has the marks of a log's tears. Hold Log.mu to change them. Readers need no lock.
type tearMarks struct {
	*folder
	offsets atomic.Pointer[[]kafka.Offset]
}

func (t *tearMarks) list() []kafka.Offset {
	if offsets := t.offsets.Load(); offsets != nil {
		return *offsets
	}
	return nil
}

func (t *tearMarks) load(names []string) {
	if offsets := namedOffsets(names, tornSuffix); offsets != nil {
		t.offsets.Store(&offsets)
	}
}

func (t *tearMarks) has(offset kafka.Offset) bool { return slices.Contains(t.list(), offset) }

func (t *tearMarks) add(offset kafka.Offset) error {
	if t.has(offset) {
		return nil
	}
	if err := t.writeMark(offset, tornSuffix); err != nil {
		return err
	}
	t.offsets.Store(new(append(slices.Clone(t.list()), offset)))
	return nil
}

// keepOnly removes the marks that are no longer needed.
func (t *tearMarks) keepOnly(needed func(kafka.Offset) bool) {
	all := t.list()
	if len(all) == 0 {
		return
	}
	var kept []kafka.Offset
	for _, offset := range all {
		if needed(offset) {
			kept = append(kept, offset)
		} else {
			_ = t.removeMark(offset, tornSuffix) // the next start checks a mark that stays
		}
	}
	t.offsets.Store(&kept)
}

// Torn reports whether a power failure explains a damaged range.
func (h Health) Torn(d segment.Damage) bool {
	return d.Kind == segment.Corrupt && h.log.tears.has(d.First)
}

// HasTears reports whether Torn holds for any range.
func (h Health) HasTears() bool { return len(h.log.tears.list()) > 0 }

// EndsAtTear reports whether the metadata log may have had synced records after its end.
func (h Health) EndsAtTear() bool { return h.log.tears.has(h.log.EndOffset()) }

// BeginEpochEarlier durably moves the start of a leader epoch back into a torn range.
func (h Health) BeginEpochEarlier(epoch kafka.LeaderEpoch, start kafka.Offset) error {
	l := h.log
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	// A follower may have truncated its log while the other replicas were asked.
	if latest, _ := l.epochs.latest(); latest.Epoch < epoch || !h.HasTears() {
		return ErrChanged
	}
	l.epochs.insert(logfile.EpochStart{Epoch: epoch, Start: start})
	return l.epochs.write(l.fs, l.path, l.EndOffset())
}

// forgetHealedTears removes the marks whose damage is gone, so that they can't explain a later one.
func (h Health) forgetHealedTears() {
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	h.forgetHealedTearsLocked()
}

func (h Health) forgetHealedTearsLocked() {
	h.log.tears.keepOnly(func(offset kafka.Offset) bool {
		return slices.ContainsFunc(h.log.Damage(), func(d segment.Damage) bool { return d.First == offset })
	})
}

// tornTail is what recovery truncates in the first case.
type tornTail struct {
	from int64 // its position in the segment
	// fitsSector is set if one sector explains all of it. Otherwise the disk may have lost any
	// number of synced records.
	fitsSector bool
}

// findTornTail sets l.tornTail if one begins with the bad batch of a pass. That needs no scan if
// the rest of the log has no intact batch at all.
func (l *opening) findTornTail(p *recoveryPass) error {
	if !l.crashed || p.below || p.s != l.segments[len(l.segments)-1] {
		return nil
	}
	bad, err := examineBadBatch(p.s, p.f, p.next, p.pos, p.size)
	if err != nil || !bad.destroyed || bad.intactAt < p.size {
		return err
	}
	tail, err := l.tailFrom(bad, p.f, p.size)
	if err != nil {
		return err
	}
	if l.metadata {
		if ok, err := l.metadataFitsSector(p, tail); !ok {
			return err
		}
	}
	l.tornTail = tail
	return nil
}

// metadataFitsSector reports whether the metadata log has lost no more than one sector explains.
// Its owner has safer ways for a larger loss, and for that of all records. A tear leaves the file
// as long as its synced records.
func (l *opening) metadataFitsSector(p *recoveryPass, tail *tornTail) (bool, error) {
	cutShort, err := p.s.EndsInsideBatch(p.f, p.next, p.pos, p.size)
	hasAllRecords := !cutShort && (l.recoveryPoint-p.next)*smallestRecord <= p.size-p.pos
	return err == nil && hasAllRecords && tail.fitsSector && p.next > 0, err
}

// tailFrom returns the torn tail from a bad batch to the end of its file.
//
// The bytes after the sector may belong to the append that tore it. They don't if more synced
// records are lost than a sector can have. If they are zeros, they may have been synced too.
func (l *opening) tailFrom(bad badBatch, f vfs.File, size int64) (*tornTail, error) {
	tail := &tornTail{from: bad.pos, fitsSector: size <= bad.sectorEnd()}
	if tail.fitsSector || (l.recoveryPoint-bad.claimedNext)*smallestRecord > largeSector {
		return tail, nil
	}
	zeros, err := segment.OnlyZeros(f, bad.sectorEnd(), min(bad.sectorEnd()+smallSector, size))
	tail.fitsSector = !zeros
	return tail, err
}

// badBatch describes a position at which recovery has found no usable batch.
type badBatch struct {
	// destroyed is false if it has the right checksum. A tear doesn't change only its offset, its
	// length or its leader epoch.
	destroyed bool
	pos       int64
	// claimedEnd and claimedNext are where it ends according to its header. If that is unreadable,
	// they are where it begins.
	claimedEnd  int64
	claimedNext kafka.Offset
	// intactAt is the position of the next intact batch, or the size of the file.
	intactAt     int64
	intactOffset kafka.Offset
}

func examineBadBatch(s *segment.Segment, f vfs.File, next kafka.Offset, pos, size int64) (d badBatch, err error) {
	w := segment.NewWindow(f, size, nil)
	defer w.Close()
	b, fault := w.Batch(pos)
	if d.intactAt, err = s.NextIntact(f, next, pos, size); err != nil {
		return d, err
	}
	onlyLengthIsWrong, err := segment.RestIsOneBatch(f, pos, d.intactAt)
	if err != nil {
		return d, err
	}
	d.destroyed, d.pos, d.claimedEnd = fault != "" && !onlyLengthIsWrong, pos, max(b.To, pos)
	d.claimedNext = next
	if h := record.Batch(w.Bytes(pos, record.HeaderSize)); b.To > 0 && len(h) == record.HeaderSize && h.BaseOffset() == next {
		d.claimedNext = max(h.NextOffset(), next)
	}
	if d.intactAt < size {
		d.intactOffset = int64(binary.BigEndian.Uint64(w.Bytes(d.intactAt, 8)))
	}
	return d, w.Err
}

// sectorEnd returns the last position at which a sector that begins within the batch can end. If
// that begins within the header, it hides the batch's size.
func (b badBatch) sectorEnd() int64 { return b.claimedEnd + largeSector + record.PeekHeader }

// mayHaveTear reports whether the power may have failed while a segment had the end of the last
// sync, and was appended to.
func (l *opening) mayHaveTear(s *segment.Segment) bool {
	return l.crashed && l.recoveryPoint < (&view{l.segments}).baseAfter(s)
}

// explainTear looks for a tear among the damage that a scan has found in segment i. In the first
// case it sets l.tornTail instead of that damage, and in the second it writes the mark.
func (l *opening) explainTear(i int) error {
	s, later := l.segments[i], l.segments[i+1:]
	all := slices.Clone(s.Damages())
	n := slices.IndexFunc(all, func(d segment.Damage) bool {
		return d.Kind == segment.Corrupt && d.First < l.recoveryPoint && l.recoveryPoint <= d.End
	})
	if n < 0 || !l.mayHaveTear(s) {
		return nil
	}
	f, err := s.File.Use()
	if err != nil {
		return err
	}
	defer s.File.Release()
	d := &all[n]
	bad, err := examineBadBatch(s, f, d.First, d.From, s.Size())
	// The scan counts an intact batch as damaged if nothing confirms its place.
	hasSyncedBatch := bad.intactAt < d.To && bad.intactOffset < l.recoveryPoint
	if err != nil || !bad.destroyed || hasSyncedBatch {
		return err
	}
	if endsSegment := d.To == s.Size(); endsSegment {
		if !beginIntact(later) {
			s.SetDamages(all[:n])
			l.tornTail, err = l.tailFrom(bad, f, s.Size())
			return err
		}
		d.End = later[0].Base
		s.SetDamages(all)
	}
	l.found.note("a power failure has destroyed the last synced records; they are repaired from another replica, or given up if none has them",
		"firstDamaged", d.First, "lastDamaged", d.End-1, "file", s.File.Path())
	return l.tears.add(d.First)
}

// closedAtRecoveryPoint reports whether the metadata log was closed, and not opened since. A
// controller's directory has no clean-shutdown mark, but Close leaves a producer snapshot there.
func (l *opening) closedAtRecoveryPoint() bool { return slices.Contains(l.formerEnds, l.recoveryPoint) }

// forgetCloseLocked removes that snapshot until the next Close. Recovery and truncation write one
// too.
func (l *Log) forgetCloseLocked() error {
	base := l.view.Load().active().Base
	l.producers.Snapshot = min(l.producers.Snapshot, base)
	return l.snapshots.dropLocked(func(offset kafka.Offset) bool { return offset > base })
}

// neverWritten reports whether the sector with the end of an intact batch has no header after it.
// That sector wasn't torn if some of the batch's bytes in it aren't zeros.
func neverWritten(f vfs.File, pos, size int64) (bool, error) {
	const sizeEnd = 12 // a header begins with the offset and the size
	sector := pos - pos%smallSector
	if pos+sizeEnd > sector+smallSector {
		return false, nil
	}
	if mayBeTorn, err := segment.OnlyZeros(f, sector, pos); err != nil || mayBeTorn {
		return false, err
	}
	return segment.OnlyZeros(f, pos, min(pos+sizeEnd, size))
}

// mayBeTornWrite reports whether some bytes can be what a power failure has left of the batch with
// a base offset: its beginning, or zeros.
func mayBeTornWrite(b []byte, offset kafka.Offset) bool {
	want := binary.BigEndian.AppendUint64(nil, uint64(offset))
	return bytes.HasPrefix(want, b[:min(len(b), len(want))]) || len(bytes.Trim(b, "\x00")) == 0
}
