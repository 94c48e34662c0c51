package storage

// A survey reads a segment and finds the ranges that are damaged.
//
// The checksum covers neither a batch's offset nor its leader epoch. These are compared with the
// neighboring batches and segments, the offset index and the leader epoch history. A gap between
// offsets is no damage by itself: compaction leaves gaps, and followers copy them. It is only
// noted; see gaps_missing.go.
//
// The length isn't covered either. So after a damaged batch, the survey has to search for the next
// one. Records can contain anything, also whole batches. Therefore a find only counts if intact
// batches lead from it to a position that the index or the end of the file confirms.

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// surveyor is the state of a survey.
type surveyor struct {
	*segment.Window
	surveyResult
	l         *Log
	s         *segment.Segment
	end       kafka.Offset // no batch of the segment reaches it
	sealed    bool         // end is the base offset of the next segment
	compacted bool
	index     map[int64]kafka.Offset // the offset index by position; nil until it is needed
	entries   segment.IndexCheck

	next kafka.Offset    // after the last batch that counts as intact
	last *segment.Placed // that batch, or nil if damage follows it
}

// surveyResult is what a survey has found in a segment.
type surveyResult struct {
	found   segment.Damages // the End of the last one is only set when an intact batch follows
	gaps    []Gap           // between intact batches, above the log start; nil if thinned
	thinned bool            // a cleaner may have removed records
	// wrongIndex says which entry of an index contradicts the batches, if those are all intact.
	wrongIndex string
}

func (l *Log) survey(s *segment.Segment, uncached bool, pace func(int) error) (surveyResult, error) {
	if s.Absent() {
		return surveyResult{found: s.Damages()}, nil
	}
	after := l.view.Load().baseAfter(s)
	end, size := s.End()
	if after < math.MaxInt64 {
		end = after
	}
	mode := vfs.ReadOnly
	if uncached {
		mode = vfs.ReadUncached
	}
	f, err := l.fs.Open(s.File.Path(), mode)
	if err != nil {
		return surveyResult{}, err
	}
	defer f.Close() //nolint:errcheck // only read
	v := &surveyor{l: l, s: s, end: end, sealed: end == after, next: s.Base, compacted: l.Compacted()}
	v.thinned, v.entries = v.compacted, s.NewIndexCheck()
	v.Window = segment.NewWindow(f, size, func(n int) error {
		switch {
		case s.IsGone():
			return ErrChanged
		case len(v.found) > 0:
			n = 0 // readers are waiting for the result
		}
		return pace(n)
	})
	defer v.Close()
	v.run()
	if v.thinned {
		v.gaps = nil
	}
	if v.found == nil {
		v.wrongIndex = v.entries.Finish(v.next)
	}
	return v.surveyResult, v.Err
}

func (v *surveyor) run() {
	for pos := int64(0); pos < v.Size && v.Err == nil; {
		b, fault := v.Batch(pos)
		if fault != "" {
			b.To = v.search(pos, b.To)
		} else {
			fault = v.place(&b)
		}
		if fault != "" {
			v.damaged(pos, b.To, fault)
		} else {
			v.entries.Add(&b)
		}
		pos = b.To
	}
	if v.next < v.end && v.last != nil && v.last.AfterDamage {
		v.distrustLast()
	}
	if v.sealed {
		if fault := v.gapBefore(v.end); fault != "" {
			v.add(v.Size, v.Size, fault)
		}
	}
	if n := len(v.found); n > 0 && v.last == nil {
		v.found[n-1].End = max(v.end, v.found[n-1].First)
	}
}

// place compares a batch with its surroundings. It returns what is wrong, or accepts the batch.
func (v *surveyor) place(b *segment.Placed) (fault string) {
	if b.First < v.s.Base || b.Next <= b.First || b.Next > v.end || !v.s.Fits(b.Next-1) {
		return fmt.Sprintf("the batch begins at offset %d, but the segment has the offsets %d to %d", b.First, v.s.Base, v.end-1)
	}
	if b.First < v.next {
		fault = fmt.Sprintf("the batch begins at offset %d, but the one before it ends at %d", b.First, v.next-1)
		p := v.last
		if p == nil || !p.AfterGap() || b.First < p.Before+p.Next-p.First {
			return fault
		}
		v.dropLast(fmt.Sprintf("the batch ends at offset %d, but the next one begins at %d", p.Next-1, b.First))
		if b.First != p.Before+p.Next-p.First {
			return fault // either of the two may have moved
		}
	}
	if b.First > v.next && !b.Legacy && !v.compacted {
		if synced := v.l.recovery.Load(); v.next+b.Next-b.First == synced && b.Next > synced {
			return fmt.Sprintf("the batch begins at offset %d after a gap, but without that it ends at the recovery point", b.First)
		}
		if o, ok := v.indexed(b.Pos); ok && o < b.First && o+1-(b.Next-b.First) >= v.next {
			return fmt.Sprintf("the batch begins at offset %d after a gap, but the index has offset %d for it", b.First, o)
		}
		if v.last != nil && v.last.AfterDamage {
			v.distrustLast()
		}
	}
	if fault := v.checkEpoch(b); fault != "" {
		return fault
	}
	v.thinned = v.thinned || !b.Full
	if fault := v.gapBefore(b.First); fault != "" {
		return fault
	}
	b.Before = v.next
	if b.AfterDamage = v.last == nil && len(v.found) > 0; b.AfterDamage {
		v.found[len(v.found)-1].End = max(v.firstOffset(b), v.next)
	}
	if v.last == nil {
		v.last = new(segment.Placed)
	}
	*v.last, v.next = *b, b.Next
	return ""
}

// gapBefore notes the gap between the last batch and the offset end, if there is one. If that is
// marked as missing, it counts the batch as damaged and returns the reason.
func (v *surveyor) gapBefore(end kafka.Offset) (fault string) {
	afterDamage := v.last == nil && len(v.found) > 0
	if end <= v.next || v.thinned || afterDamage || end <= v.l.start.Load() {
		return ""
	}
	if end != v.s.Missing.Load() {
		v.gaps = append(v.gaps, Gap{First: v.next, Last: end - 1})
		v.thinned = len(v.gaps) > maxGaps
		return ""
	}
	fault = fmt.Sprintf("the offsets %d to %d are missing, but another replica has them", v.next, end-1)
	if v.last != nil {
		v.dropLast(fault)
	}
	return fault
}

// checkEpoch compares a batch with the leader epoch history. If a neighbor contradicts the history
// in the same way, it is the history that is wrong.
func (v *surveyor) checkEpoch(b *segment.Placed) (fault string) {
	contradicts := func(o *segment.Placed) bool {
		want, ok := v.l.epochs.at(o.Next - 1)
		return ok && o.Epoch == b.Epoch && o.Epoch != want
	}
	if b.Epoch == kafka.NoLeaderEpoch || !contradicts(b) || v.last != nil && contradicts(v.last) {
		return ""
	}
	if b.To < v.Size {
		if after, fault := v.Batch(b.To); fault == "" && contradicts(&after) {
			return ""
		}
	}
	want, _ := v.l.epochs.at(b.Next - 1)
	return fmt.Sprintf("the batch has leader epoch %d, but %s has %d", b.Epoch, logfile.EpochsFile, want)
}

// firstOffset returns the exact first offset of a batch.
func (v *surveyor) firstOffset(b *segment.Placed) kafka.Offset {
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
func (v *surveyor) damaged(from, to int64, reason string) {
	if v.last != nil && v.last.AfterGap() {
		v.distrustLast()
	}
	v.add(from, to, reason)
}

// distrustLast counts the last batch as damaged, because it has damage on one side and a gap on the
// other. So nothing confirms its offset. In a compacted log that is normal.
func (v *surveyor) distrustLast() {
	if !v.compacted {
		v.dropLast("the batch lies between a gap and damaged bytes")
	}
}

func (v *surveyor) dropLast(reason string) {
	v.next = v.last.Before
	v.add(v.last.Pos, v.last.To, reason)
}

func (v *surveyor) add(from, to int64, reason string) {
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
func (v *surveyor) search(pos, claimed int64) int64 {
	if claimed > 0 && claimed < v.Size {
		if _, fault := v.Batch(claimed); fault == "" {
			return claimed
		}
	}
	for pos++; pos+record.PeekHeader <= v.Size && v.Err == nil; pos++ {
		if offset := int64(binary.BigEndian.Uint64(v.Bytes(pos, 8))); offset <= v.next || offset >= v.end {
			continue
		}
		for to := pos; ; {
			b, fault := v.Batch(to)
			if fault != "" {
				pos = to
				break
			}
			if _, ok := v.indexed(to); ok || b.To == v.Size || b.To-pos >= confirmingBytes {
				return pos
			}
			to = b.To
		}
	}
	return v.Size
}

// indexed returns the offset that the index has for a position.
func (v *surveyor) indexed(pos int64) (kafka.Offset, bool) {
	if v.index == nil {
		v.index = v.s.IndexedPositions()
	}
	offset, ok := v.index[pos]
	return offset, ok
}
