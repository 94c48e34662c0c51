package segment

import (
	"cmp"
	"fmt"
	"math"
	"sort"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Judge decides whether intact batches have the offsets and leader epochs with which they were
// written. It gets them in the order of the file. Readers, scans and recovery all ask it, so a scan
// finds every fault that has stopped a reader.
//
// A header index that belongs to other batches is stale, and proves nothing. These show that:
//
//   - An entry lies inside an intact batch, or has the checksum of another batch.
//   - A batch and the next one agree on a gap within a run.
//   - The batches have the digest in the list of segments. Only a scan can see that.
type Judge struct {
	s       *Segment
	epochs  History
	ahead   peeker
	file    *disk.File // the header index while it is in use, or nil
	entries headerEntries

	run      logfile.HeaderEntry // the entry of the last batch, if inRun is set
	inRun    bool
	upcoming logfile.HeaderEntry // the next intact entry; after the last one, its position is noEntry
	number   int                 // of the entry after upcoming
	skipped  bool                // damaged entries lie between run and upcoming
	last, to int64               // the positions around the last batch

	ignoresTrust bool // see DoubtedEpoch

	Stale        bool // the index has turned out to be stale
	Damaged      bool // it has a damaged entry
	Contradicted bool // a batch has another offset or epoch than it says
}

// History is a log's leader epoch history.
type History interface {
	// ExpectedEpoch returns the epoch that it has for a batch with this last offset and this epoch.
	// known is false if it can't tell.
	ExpectedEpoch(last kafka.Offset, own kafka.LeaderEpoch) (_ kafka.LeaderEpoch, known bool)
	// EpochsMayFall reports whether a batch may have a higher epoch than that.
	EpochsMayFall() bool
}

// peeker reads the header of a batch that nothing has checked. It returns nil if there is none.
type peeker interface {
	Peek(pos int64) record.Batch
}

const noEntry = math.MaxUint32

// NewJudge returns a judge for the batches from pos on. ahead reads the same file. The caller must
// close the result, also after an error.
func (s *Segment) NewJudge(pos int64, ahead peeker) (Judge, error) {
	j := s.JudgeWithoutIndex(ahead)
	x := s.headerFile()
	if x == nil {
		return j, nil
	}
	f, err := x.Use()
	if err != nil {
		return j, logfile.UnlessNotExist(err) // somebody has taken it for a leftover
	}
	j.file = x
	err = j.open(f, pos)
	return j, err
}

// JudgeFiles returns a judge for all batches of a segment that no log has opened. index is its
// header index, and log reads its .log. The caller must close the result, also after an error.
func JudgeFiles(base kafka.Offset, index vfs.File, log *Window, epochs History) (*Judge, error) {
	s := &Segment{Base: base}
	s.SetEnd(base+math.MaxInt32+1, 0)
	s.TrustEpochs() // there is no replica to ask
	j := s.JudgeWithoutIndex(log)
	j.epochs = epochs
	return &j, j.open(index, 0)
}

// open begins to read the header index at the run with a position.
func (j *Judge) open(f vfs.File, pos int64) (err error) {
	if j.entries, err = openEntries(f); err != nil {
		return err
	}
	j.number = max(sort.Search(j.entries.count, func(i int) bool {
		e, intact := j.entries.at(i)
		return !intact || int64(e.Position) > pos
	})-1, 0)
	j.readUpcoming()
	return j.entries.err
}

// JudgeWithoutIndex returns a judge that ignores the header index.
func (s *Segment) JudgeWithoutIndex(ahead peeker) Judge {
	return Judge{s: s, epochs: s.owner, ahead: ahead, upcoming: logfile.HeaderEntry{Position: noEntry}, to: -1}
}

// Close releases the header index. It returns the first error from reading it.
func (j *Judge) Close() error {
	j.entries.close()
	if j.file != nil {
		j.file.Release()
		j.file = nil
	}
	return j.entries.err
}

// BeginsWithSegment reports whether the index has an entry for the first batch. Call it on a new
// judge for position 0.
func (j *Judge) BeginsWithSegment() bool { return j.upcoming.Position == 0 }

func (j *Judge) readUpcoming() {
	j.upcoming.Position, j.skipped = noEntry, false
	for j.number < j.entries.count {
		e, intact := j.entries.at(j.number)
		j.number++
		if intact {
			j.upcoming = e
			return
		}
		j.skipped, j.Damaged = true, true
	}
}

// advance finds the run of a batch.
func (j *Judge) advance(b *IntactBatch) {
	for int64(j.upcoming.Position) <= b.Pos {
		j.run, j.inRun = j.upcoming, true
		j.readUpcoming()
		at := int64(j.run.Position)
		insideLast := j.last < at && at < j.to
		if insideLast || (at == b.Pos && j.run.Tag != uint16(b.CRC)) {
			j.Stale = true
		}
	}
	if j.Stale || (j.skipped && int64(j.run.Position) != b.Pos) { // another run may have begun
		j.inRun = false
	}
	j.last, j.to = b.Pos, b.To
}

// Offset compares a batch with the header index. next is the offset after the batch right before
// it, or NoOffset if that isn't known. It sets b.Confirmed if the offset is right. If it returns no
// fault and doesn't confirm it, only the batch's neighbors can tell.
func (j *Judge) Offset(b *IntactBatch, next kafka.Offset) (fault string) {
	j.advance(b)
	if !j.inRun {
		return ""
	}
	if int64(j.run.Position) == b.Pos {
		next = j.s.Base + int64(j.run.Relative)
	} else if next != kafka.NoOffset && b.First > next && j.continuesAfter(b) {
		j.Stale, j.inRun = true, false
		return ""
	}
	if next != kafka.NoOffset && b.First != next {
		j.Contradicted = true
		return fmt.Sprintf("the batch begins at offset %d, but was written with %d", b.First, next)
	}
	b.Confirmed = b.First == next
	return ""
}

// InRun reports whether the last batch is known to continue the one before it, or to begin a run.
func (j *Judge) InRun() bool { return j.inRun }

// continuesAfter reports whether the run has another batch after b, and that has higher offsets.
func (j *Judge) continuesAfter(b *IntactBatch) bool {
	if int64(j.upcoming.Position) <= b.To {
		return false
	}
	h := j.ahead.Peek(b.To)
	return h != nil && h.BaseOffset() >= b.Next && h.LastOffset() < j.s.Next()
}

// Epoch judges the batch that Offset has just got. before is the intact batch right before it, or
// nil. The epoch is right if the header index or the leader epoch history has it. Without an index,
// Listed decides.
func (j *Judge) Epoch(b, before *IntactBatch) (fault string) {
	if !j.inRun {
		return j.Listed(b, before)
	}
	if b.Epoch == j.run.Epoch {
		return ""
	}
	if listed, known := j.epochs.ExpectedEpoch(b.Next-1, b.Epoch); known && listed == b.Epoch {
		return ""
	}
	j.Contradicted = true
	return j.otherEpoch(b)
}

func (j *Judge) otherEpoch(b *IntactBatch) string {
	return fmt.Sprintf("the batch has leader epoch %d, but was written with %d", b.Epoch, j.run.Epoch)
}

// Listed compares a batch with the leader epoch history. A difference is no fault in two cases:
//
//   - The batch has the higher epoch. The history drops those when a restored log goes on in a
//     lower one, which never happens in the metadata log.
//   - A neighbor differs in the same way, so it is the history that is wrong.
//
// A flipped bit can raise an epoch too. So in the first case, a single batch without an entry is a
// fault, and gets b.Doubted. The repair then replaces it, or calls Segment.TrustEpochs.
func (j *Judge) Listed(b, before *IntactBatch) (fault string) {
	listed, known := j.epochs.ExpectedEpoch(b.Next-1, b.Epoch)
	differs := func(last kafka.Offset, epoch kafka.LeaderEpoch) bool {
		listed, known := j.epochs.ExpectedEpoch(last, epoch)
		return known && epoch == b.Epoch && epoch != listed
	}
	mayHaveFallen := b.Epoch > listed && j.epochs.EpochsMayFall()
	doubted := mayHaveFallen && !j.inRun && (j.ignoresTrust || !j.s.trustsEpochs.Load())
	switch {
	case b.Epoch < kafka.NoLeaderEpoch:
		return fmt.Sprintf("the batch has leader epoch %d", b.Epoch)
	case !known || b.Epoch == listed || b.Epoch == kafka.NoLeaderEpoch:
		return ""
	case mayHaveFallen && !doubted:
		return ""
	case before != nil && differs(before.Next-1, before.Epoch):
		return ""
	}
	if h := j.ahead.Peek(b.To); h != nil && differs(h.LastOffset(), h.PartitionLeaderEpoch()) {
		if doubted { // a reader wouldn't see that neighbor once it counts as damaged
			j.s.TrustEpochs()
		}
		return ""
	}
	b.Doubted = doubted
	return fmt.Sprintf("the batch has leader epoch %d, but %s has %d", b.Epoch, logfile.EpochsFile, listed)
}

// TrustEpochs ends the doubts of Judge.Listed, until the log is opened again.
func (s *Segment) TrustEpochs() { s.trustsEpochs.Store(true) }

// DoubtedEpoch returns the leader epoch of the batch that ends before an offset, if Judge.Listed
// doubts it. Intact batches must lead to it from pos.
func (s *Segment) DoubtedEpoch(pos int64, end kafka.Offset) (_ kafka.LeaderEpoch, ok bool) {
	f, err := s.File.Use()
	if err != nil {
		return kafka.NoLeaderEpoch, false
	}
	defer s.File.Release()
	w := NewWindow(f, s.Size(), nil)
	defer w.Close()
	j, err := s.NewJudge(pos, w)
	if err != nil {
		_ = j.Close() // a reader has reported the damage
		return kafka.NoLeaderEpoch, false
	}
	defer j.Close() //nolint:errcheck // likewise

	j.ignoresTrust = true // the batch stays unreadable from TrustEpochs until a scan has ended
	for 0 <= pos && pos < w.Size {
		b, fault := w.Batch(pos)
		if fault != "" || j.Offset(&b, kafka.NoOffset) != "" || j.Epoch(&b, nil) == "" || !b.Doubted {
			break
		}
		if b.Next == end {
			return b.Epoch, true
		}
		pos = b.To
	}
	return kafka.NoLeaderEpoch, false
}

// Bounds compares a batch with the offsets of its segment, which ends before end.
func (j *Judge) Bounds(b *IntactBatch, end kafka.Offset) (fault string) {
	if b.First < j.s.Base || b.Next <= b.First || b.Next > end || !j.s.Fits(b.Next-1) {
		return fmt.Sprintf("the batch begins at offset %d, but the segment has the offsets %d to %d", b.First, j.s.Base, end-1)
	}
	return ""
}

// Contradicts compares a batch that recovery or fsck has read with the header index. It returns the
// first fault of Offset or Epoch. next is as for Offset.
func (j *Judge) Contradicts(h record.Batch, pos int64, next kafka.Offset) (fault string) {
	b := placeOf(h, pos, len(h))
	if fault := j.Offset(&b, next); fault != "" || !j.inRun {
		return fault
	}
	return j.Epoch(&b, nil)
}

// Match says how a batch above the recovery point compares with the header index.
type Match int8

// The results of Unsynced.
const (
	Matches    Match = iota
	Unindexed        // the index doesn't reach the batch
	LacksEntry       // it is the file's last, and would begin a run; a crash may have lost that entry
	Mismatches       // no lost entry explains the difference
)

// Unsynced is Contradicts for a batch above the recovery point. fault describes any difference.
func (j *Judge) Unsynced(h record.Batch, pos int64, next kafka.Offset) (_ Match, fault string) {
	b := placeOf(h, pos, len(h))
	fault = j.Offset(&b, next)
	if !j.inRun {
		return Unindexed, ""
	}
	if fault == "" && b.Epoch == j.run.Epoch {
		return Matches, ""
	}
	fault = cmp.Or(fault, j.otherEpoch(&b))
	hasEntry, runIsClosed := int64(j.run.Position) == pos, j.upcoming.Position != noEntry
	if hasEntry || runIsClosed || b.First < next {
		return Mismatches, fault
	}
	after := j.ahead.Peek(b.To)
	if after == nil {
		return LacksEntry, fault
	}
	returnsToRun := b.Epoch != j.run.Epoch && after.PartitionLeaderEpoch() == j.run.Epoch
	if returnsToRun || (after.BaseOffset() < b.Next && after.BaseOffset() > next) {
		return Mismatches, fault
	}
	return Unindexed, "" // the next batch agrees with it, so its entry was lost
}

// Overlap describes a batch that begins before the offset next, with which the one before it ends.
func Overlap(b *IntactBatch, next kafka.Offset) string {
	return fmt.Sprintf("the batch begins at offset %d, but the one before it ends at %d", b.First, next-1)
}

// batch applies all rules for a reader, which stops at the first fault. before stands for what
// precedes b: a batch, known damage, or the beginning of the segment.
func (j *Judge) batch(b, before *IntactBatch) (fault string) {
	if fault := j.Bounds(b, j.s.Next()); fault != "" {
		return fault
	}
	if fault := j.Offset(b, before.Next); fault != "" {
		return fault
	}
	if !b.Confirmed && b.First < before.Next {
		return Overlap(b, before.Next)
	}
	if !b.Confirmed && b.First > before.Next && j.s.Damages().at(b.To) == nil {
		if h := j.ahead.Peek(b.To); h != nil && h.BaseOffset() < b.Next {
			return fmt.Sprintf("the batch ends at offset %d, but the next one begins at %d", b.Next-1, h.BaseOffset())
		}
	}
	return j.Epoch(b, before)
}
