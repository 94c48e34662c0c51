package storage

// A scan reads a segment and finds the ranges that are damaged.
//
// The checksum covers neither a batch's offset nor its leader epoch. segment.Judge compares them
// with the header index. Where that has no answer, an offset is compared with the neighboring
// batches and segments, and with the offset index. The border says which gaps are damage; see
// scan_gaps.go. Below it, only the list of segments shows whether a closed segment lacks something.
//
// The length isn't covered either. So after a damaged batch, the scan has to search for the next
// one. Records can contain anything, also whole batches. Therefore a find only counts if intact
// batches lead from it to a position that the index or the end of the file confirms. After a crash,
// they may also lead to an unfinished write.

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/journal"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// scanner is the state of a scan.
type scanner struct {
	*segment.Window
	scanResult
	log    scanInputs // search doesn't need it
	s      *segment.Segment
	end    kafka.Offset // no batch of the segment reaches it
	sealed bool         // end is the base offset of the next segment
	// known is the offset up to which the log and its history are known to reach.
	known kafka.Offset
	// crashed is set if the batches from the recovery point on may end with an unfinished write.
	crashed bool
	// sizeUnknown is set at a start if the list doesn't have the segment yet.
	sizeUnknown bool
	// journaled is empty, except at a start after a crash.
	journaled journal.Records

	size      int64
	listed    logfile.ListedSegment
	border    border.Border
	compacted bool                   // the topic is, or the log has a cleaner's checkpoint
	index     map[int64]kafka.Offset // the offset index by position; nil until it is needed
	entries   segment.IndexCheck
	judge     segment.Judge

	next kafka.Offset         // after the last batch that counts as intact
	last *segment.IntactBatch // that batch, or nil if damage follows it
	// taken counts the offsets of the accepted batches.
	taken int64
	// digestOfAll is that of all batches with the right checksum, whether accepted or not.
	digestOfAll uint64
}

// scanInputs is what a scan reads of its log. The scan holds no lock, so the values may change.
type scanInputs struct {
	fs              vfs.FS
	start, recovery *atomic.Int64 // the log start offset and the recovery point
	indexesHeaders  bool
}

// scanResult is what a scan has found in a segment.
type scanResult struct {
	found   segment.Damages // the End of the last one is only set when an intact batch follows
	digest  uint64          // of the intact batches
	learned borderNews
	// wrongIndex says which entry of an index contradicts the batches, if those are all intact.
	wrongIndex string
	headers    headerNews
}

// newScanner notes what a segment should hold now. The caller must hold the log's lock.
func (h Health) newScanner(s *segment.Segment) *scanner {
	l := h.log
	inputs := scanInputs{
		fs: l.fs, start: &l.start, recovery: &l.recovery,
		indexesHeaders: l.hasCheckpoints(),
	}
	v := &scanner{log: inputs, s: s, end: l.view.Load().baseAfter(s), next: s.Base, size: s.Size(), border: l.Border(), compacted: l.Compacted()}
	v.sealed = v.end < math.MaxInt64
	if !v.sealed {
		v.end = s.Next()
	}
	v.known, v.listed = v.end, s.Expected(v.end)
	return v
}

// scanAtStart attaches the damage that begins below the recovery point. Recovery ends the log at
// any other.
func (l *opening) scanAtStart(s *segment.Segment) error {
	l.view.Store(&view{l.segments})
	l.recovery.Store(l.recoveryPoint)
	l.scanned = s
	v := l.Health().newScanner(s)
	v.crashed, v.journaled = l.mayHaveTear(s), l.replay.records
	v.sizeUnknown = !v.sealed || (l.hasList && v.end > l.list.synced)
	if v.listed.Size == s.Size() && l.recoveryPoint < v.end {
		v.known = l.recoveryPoint
	}
	for _, e := range l.stored {
		// It was closed there, so its damage can't have the offsets of lost later segments.
		if !v.sealed && e.Base == s.Base && e.Size == s.Size() {
			v.known = min(v.known, e.End)
		}
	}
	err := v.read(false, func(int) error { return nil })
	if err == nil && v.headers.stale {
		l.found.note(staleHeaders, "file", s.File.Path())
		err = s.DropHeaders()
	}
	s.SetDamages(slices.DeleteFunc(v.found, func(d segment.Damage) bool { return d.First >= v.known && v.known < v.end }))
	if v.sealed && v.sizeUnknown && s.EndInDoubt() { // for the last one, see closeIfEndInDoubt
		s.Expect(logfile.ListedSegment{Size: -1})
	}
	return err
}

// read scans the file that has the segment's name.
func (v *scanner) read(uncached bool, pace func(int) error) error {
	mode := vfs.ReadOnly
	if uncached {
		mode = vfs.ReadUncached
	}
	f, err := v.log.fs.Open(v.s.File.Path(), mode)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	if uncached {
		return v.readFile(f, v.s.File.Uncached(f), pace)
	}
	return v.readFile(f, new(v.s.File.Stream(f, disk.Upkeep, v.size)), pace)
}

// readFile scans f, whose bytes it takes from content. If the header index turns out to be of no
// use, it begins again without it.
func (v *scanner) readFile(f vfs.File, content segment.Source, pace func(int) error) error {
	unused := *v
	err := v.readOnce(f, content, pace)
	outvoted := v.judge.Contradicted && v.sealed && v.digestOfAll == v.listed.Digest
	replaceable := v.judge.Damaged && v.sealed && v.found == nil
	if useless := v.judge.Stale || outvoted || replaceable; err != nil || !useless {
		return err
	}
	*v = unused
	v.headers.stale = true
	return v.readOnce(f, content, pace)
}

func (v *scanner) readOnce(f vfs.File, content segment.Source, pace func(int) error) error {
	onDisk, err := f.Size()
	if err != nil {
		return err
	}
	v.entries = v.s.NewIndexCheck()
	v.Window = segment.NewWindow(content, v.size, func(n int) error {
		switch {
		case v.s.IsGone():
			return ErrChanged
		case len(v.found) > 0:
			n = 0 // readers are waiting for the result
		}
		return pace(n)
	})
	defer v.Close()
	if v.headers.stale {
		v.judge = v.s.JudgeWithoutIndex(v.Window)
	} else if v.judge, err = v.s.NewJudge(0, v.Window); err != nil {
		return errors.Join(err, v.judge.Close())
	}
	if v.sealed && v.log.indexesHeaders && !v.judge.BeginsWithSegment() {
		v.headers.adoption = new(segment.Adoption)
	}
	v.run(onDisk)
	v.addListedDamage()
	v.describeRanges(onDisk)
	if v.found == nil {
		v.wrongIndex = v.entries.Finish(v.next)
	} else {
		v.headers.adoption = nil
	}
	return cmp.Or(v.judge.Close(), v.Err)
}

const reasonMissing = "the segment is missing, or has lost its end"

// endsEarly reports whether offsets lie between the last batch and the next segment, and no damage
// at the end of the file accounts for them.
func (v *scanner) endsEarly() bool { return v.sealed && v.next < v.end && v.found.Last(v.size) == nil }

// addListedDamage compares a segment with the border, and a closed one with its entry in the list.
// The first rule that fits decides:
//
//  1. If it ends early, and the list says that it had more bytes, its end is missing.
//  2. If it has other damage, that explains any difference.
//  3. If it has an unexplained gap, or another size or digest, it differs as a whole.
//  4. If it is unchecked, and ends early although no cleaner has worked on it, a gap follows it.
func (v *scanner) addListedDamage() {
	want, early := v.listed, v.endsEarly()
	hadMoreBytes := want.Size > v.size || want.Size < 0 // a negative size stands for a known loss
	otherSize := want.Size >= 0 && want.Size != v.size
	otherDigest := want.Digest != 0 && want.Digest != v.digest
	oldGap := early && v.isOldGap()
	if early && !hadMoreBytes && !oldGap {
		v.passGap(border.Span{First: v.next, End: v.end})
	}
	switch {
	case early && hadMoreBytes:
		v.addTail(segment.Missing, v.next, v.size, reasonMissing)
	case v.found != nil:
	case v.learned.unexplained:
		v.addDiffers(reasonUnexplained)
	case v.sealed && (otherSize || otherDigest):
		v.addDiffers("its batches are not those in " + logfile.SegmentListFile)
	case oldGap:
		v.addTail(segment.Gap, v.next, v.size, "the offsets after the segment are missing, and another replica may have them")
	}
}

func (v *scanner) addDiffers(reason string) {
	v.addTail(segment.Differs, v.s.Base, 0, reason)
	hasFreeOffsets := v.taken < v.end-v.s.Base
	v.found[0].MayHaveMoved = hasFreeOffsets && v.listed.Size == v.size
	v.found[0].Own, v.digest = v.digest, 0
}

// describeRanges sets what each range should hold, and the kind of one at the end of the file.
func (v *scanner) describeRanges(onDisk int64) {
	want, last := v.listed, v.found.Last(v.size)
	for i, d := range v.found {
		v.found[i].Size = d.To - d.From
	}
	if last != nil {
		last.Size = max(want.Size-last.From, 0)
		if last.EndInDoubt && v.sizeUnknown {
			last.Size = 0
		}
		if v.s.Absent() {
			last.Kind = segment.Absent
		} else if last.Kind == segment.Corrupt && last.From >= onDisk {
			last.Kind, last.Reason = segment.Missing, reasonMissing
		} else if last.First >= last.End && v.sealed { // no offsets are left from which it could have moved
			if _, fault := v.Batch(last.From); fault == "" {
				last.Kind = segment.Overlaps
			}
		}
	}
	if len(v.found) == 1 && want.Digest != 0 {
		v.found[0].Digest = want.Digest - v.digest
	}
}

// addTail adds a range from a position to the end of the segment.
func (v *scanner) addTail(kind segment.Kind, first kafka.Offset, from int64, reason string) {
	v.found = append(v.found, segment.Damage{Kind: kind, First: first, End: v.end, From: from, To: v.size, Segment: v.s.Base, File: v.s.File.Path(), Reason: reason})
}

func (v *scanner) run(onDisk int64) {
	for pos := int64(0); pos < v.Size && v.Err == nil; {
		b, fault := v.Batch(pos)
		if fault != "" {
			b.To = v.search(pos, b.To)
		} else if b.To > onDisk { // it has lost only zeros
			fault = "the file ends within the batch"
		} else {
			v.digestOfAll += b.Digest
			fault = v.place(&b)
		}
		if fault != "" {
			v.damaged(pos, b.To, fault)
		} else {
			v.entries.Add(&b)
		}
		if b.Doubted {
			v.found[len(v.found)-1].Doubt = segment.Doubt{Offset: b.First, Digest: b.Digest, CRC: b.CRC, Full: b.Full}
		}
		if a := v.headers.adoption; a != nil && v.found == nil {
			a.Add(v.s, &b)
		}
		pos = b.To
	}
	if v.next < v.known && v.last != nil && v.last.AfterDamage {
		v.rejectLast()
		if mayBeShort := v.sizeUnknown || v.listed.Size != v.size; v.last == nil && mayBeShort {
			v.found[len(v.found)-1].EndInDoubt = true
		}
	}
	if v.lastHasMoved() {
		v.dropLast("the batch's offset doesn't fit the damaged bytes before it")
	}
	v.confirmLast()
	if n := len(v.found); n > 0 && v.last == nil {
		v.found[n-1].End = max(v.known, v.found[n-1].First)
	}
}

// place compares a batch with its surroundings. It returns what is wrong, or accepts the batch.
func (v *scanner) place(b *segment.IntactBatch) (fault string) {
	if fault := v.judge.Bounds(b, v.end); fault != "" {
		return fault
	}
	// Above the recovery point, a start can't trust the header index or the history yet.
	synced := v.next < v.known && (!v.followsDamage() || b.First < v.known)
	if synced {
		fault = v.checkWritten(b)
	}
	if fault == "" && !b.Confirmed {
		fault = v.checkNeighbors(b)
	}
	if fault == "" && synced {
		fault = v.checkEpoch(b)
	}
	if fault == "" {
		v.accept(b)
	}
	return fault
}

// checkEpoch compares a batch's epoch with the header index and with the history. If the history is
// what is wrong, the repair finds that out, and copies the log again.
func (v *scanner) checkEpoch(b *segment.IntactBatch) (fault string) {
	if fault := v.judge.Epoch(b, v.last); fault != "" {
		return fault
	}
	return v.judge.Listed(b, v.last)
}

// followsDamage reports whether damaged bytes lie right before the next batch.
func (v *scanner) followsDamage() bool { return v.last == nil && v.found != nil }

// checkWritten compares a batch's offset with the header index. After damage, nothing may have
// confirmed the batch before it. If the two disagree, that one counts as damaged.
func (v *scanner) checkWritten(b *segment.IntactBatch) (fault string) {
	p, next := v.last, v.next
	lastInDoubt := p != nil && p.AfterDamage && !p.Confirmed && b.First != next
	if v.followsDamage() || lastInDoubt {
		next = kafka.NoOffset
	}
	if fault := v.judge.Offset(b, next); fault != "" {
		return fault
	}
	mustContinue := v.judge.InRun() && (!b.Confirmed || !v.mayHaveGapBefore(b))
	overlaps := b.Confirmed && b.First < v.next
	if p != nil && !p.Confirmed && (overlaps || (lastInDoubt && mustContinue)) {
		v.dropLast(fmt.Sprintf("the batch ends at offset %d, but the next one begins at %d", p.Next-1, b.First))
	}
	return ""
}

// mayHaveGapBefore reports whether the log may lack the offsets between the last batch and b.
func (v *scanner) mayHaveGapBefore(b *segment.IntactBatch) bool {
	gap := border.Span{First: v.next, End: b.First}
	return b.Legacy || v.border.GapsAreUsual(gap.First, v.compacted) || v.border.Explains(gap)
}

// checkNeighbors judges an offset that the header index doesn't confirm.
func (v *scanner) checkNeighbors(b *segment.IntactBatch) (fault string) {
	if fault := v.checkOverlap(b); fault != "" {
		return fault
	}
	if v.followsDamage() && b.First == v.next && v.damageHadOffsets() {
		return fmt.Sprintf("the batch begins at offset %d, which leaves none for the damaged bytes before it", b.First)
	}
	return v.checkGap(b)
}

// checkOverlap decides which of two overlapping batches has a wrong offset. It is the earlier one
// if that fits exactly into the gap before it. If it fits with offsets to spare, it may be either.
func (v *scanner) checkOverlap(b *segment.IntactBatch) (fault string) {
	if b.First >= v.next {
		return ""
	}
	fault = segment.Overlap(b, v.next)
	p := v.last
	if p == nil || p.Confirmed || !p.AfterGap() {
		return fault
	}
	endWithoutGap := p.Before + p.Next - p.First
	if b.First >= endWithoutGap {
		v.dropLast(fmt.Sprintf("the batch ends at offset %d, but the next one begins at %d", p.Next-1, b.First))
	}
	if b.First == endWithoutGap {
		return ""
	}
	return fault
}

// checkGap looks for evidence that the gap before a batch comes from a wrong offset.
func (v *scanner) checkGap(b *segment.IntactBatch) (fault string) {
	if b.First <= v.next || b.Legacy || v.border.GapsAreUsual(v.next, v.compacted) {
		return ""
	}
	offsets := b.Next - b.First
	if v.next+offsets == v.log.recovery.Load() && !v.followsDamage() {
		return fmt.Sprintf("the batch begins at offset %d after a gap, but without that it ends at the recovery point", b.First)
	}
	last, indexed := v.indexed(b.Pos)
	fitsIntoGap := last < b.First && last+1-offsets >= v.next
	if indexed && fitsIntoGap {
		return fmt.Sprintf("the batch begins at offset %d after a gap, but the index has offset %d for it", b.First, last)
	}
	if v.last != nil && v.last.AfterDamage && !v.last.Confirmed {
		v.rejectLast()
	}
	return ""
}

// accept counts a batch as intact. That ends the damaged range before it.
func (v *scanner) accept(b *segment.IntactBatch) {
	v.confirmLast()
	b.Before = v.next
	b.AfterDamage = v.last == nil && len(v.found) > 0
	if b.AfterDamage {
		v.found[len(v.found)-1].End = max(v.firstOffset(b), v.next)
	}
	if v.last == nil {
		v.last = new(segment.IntactBatch)
	}
	v.taken += b.Next - b.First
	*v.last, v.next, v.digest = *b, b.Next, v.digest+b.Digest
}

// firstOffset returns the exact first offset of a batch.
func (v *scanner) firstOffset(b *segment.IntactBatch) kafka.Offset {
	if !b.Legacy {
		return b.First
	}
	whole := make(record.Batch, b.To-b.Pos)
	if segment.ReadFull(v.Source, whole, b.Pos) == nil && whole.Check() == nil {
		if first, err := whole.FirstOffset(); err == nil {
			return first
		}
	}
	return b.First
}

// damaged adds the bytes between two positions to the result.
func (v *scanner) damaged(from, to int64, reason string) {
	afterGap := v.last != nil && v.last.AfterGap() && !v.last.Confirmed
	if afterGap && v.next == v.end && v.damageHadOffsets() {
		v.dropLast("the batch leaves no offset for the damaged bytes after it")
	} else if afterGap {
		v.rejectLast()
	}
	v.confirmLast()
	v.add(from, to, reason)
}

// damageHadOffsets reports whether all damaged bytes of a compacted segment were batches. If their
// neighbors leave them no offset, one of those has moved, and a repair must not just drop them.
func (v *scanner) damageHadOffsets() bool {
	return v.border.GapsAreUsual(v.s.Base, v.compacted) && (!v.sealed || (v.listed.Size == v.size && !v.listed.Adopted))
}

// rejectLast counts the last batch as damaged, because it has damage on one side and a gap on the
// other. So nothing confirms its offset. Below the border that is normal.
func (v *scanner) rejectLast() {
	if !v.border.GapsAreUsual(v.last.Before, v.compacted) {
		v.dropLast("the batch lies between a gap and damaged bytes")
	}
}

func (v *scanner) dropLast(reason string) {
	v.next, v.digest = v.last.Before, v.digest-v.last.Digest
	v.add(v.last.Pos, v.last.To, reason)
}

func (v *scanner) add(from, to int64, reason string) {
	v.last = nil
	if n := len(v.found); n > 0 && v.found[n-1].To == from {
		v.found[n-1].To = to
		return
	}
	v.found = append(v.found, segment.Damage{First: v.next, From: from, To: to, Segment: v.s.Base, File: v.s.File.Path(), Reason: reason})
}

// confirmingBytes of intact batches confirm a find without an index. No batch of the default
// maximum size can contain as many.
const confirmingBytes = 4 << 20

// search returns the position of the first intact batch after the damaged one at pos, or the size
// of the file. claimed is where that batch ends according to its header, or 0.
func (v *scanner) search(pos, claimed int64) int64 {
	if claimed > 0 {
		if to := v.TrueEnd(pos, claimed, v.offsetAt(claimed)); to < claimed {
			return to
		}
	}
	if claimed > 0 && claimed < v.Size {
		if _, fault := v.Batch(claimed); fault == "" {
			return claimed
		}
	}
	for pos++; pos+record.PeekHeader <= v.Size && v.Err == nil; pos++ {
		if offset := int64(binary.BigEndian.Uint64(v.Bytes(pos, 8))); offset <= v.next || offset >= v.end {
			continue
		}
		for to, next := pos, kafka.NoOffset; ; {
			b, fault := v.Batch(to)
			if fault != "" && v.endsWithCrash(to, next) {
				return pos
			}
			if fault != "" {
				pos = to
				break
			}
			if _, ok := v.indexed(to); ok || b.To == v.Size || b.To-pos >= confirmingBytes {
				return pos
			}
			to, next = b.To, b.Next
		}
	}
	return v.Size
}

// offsetAt returns the unchecked base offset at a position, or the segment's end without one.
func (v *scanner) offsetAt(pos int64) kafka.Offset {
	if h := v.Peek(pos); h != nil {
		return min(h.BaseOffset(), v.end)
	}
	return v.end
}

// endsWithCrash reports whether a crash explains why intact batches end at a position, before the
// offset next.
func (v *scanner) endsWithCrash(pos int64, next kafka.Offset) bool {
	return v.crashed && next >= v.log.recovery.Load() && mayBeTornWrite(v.Bytes(pos, record.PeekHeader), next)
}

// indexed returns the offset that the index has for a position.
func (v *scanner) indexed(pos int64) (kafka.Offset, bool) {
	if v.index == nil {
		v.index = v.s.IndexedPositions()
	}
	offset, ok := v.index[pos]
	return offset, ok
}
