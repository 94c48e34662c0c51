package storage

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/testkit/mutant"
)

// rareDamages are situations that random faults seldom bring about, each with the rule it needs.
var rareDamages = []struct {
	name, rule string
	edit       mutant.Edit
	check      func(*testing.T) error
}{
	{"GapUnchecked", "a read that meets a gap checks the batch before it",
		mutant.Edit{"log/storage/read.go", `seg.CheckBefore(f, how.by, offset, after)`, `seg.CheckBefore(f, how.by, offset, 0*after)`}, shortenedBeforeGap},
	{"NeighborTakesOffsets", "a corrupt batch keeps its offsets when another one moves onto them",
		mutant.Edit{"log/storage/scan.go", `return v.border.GapsAreUsual(v.s.Base, v.compacted) && (!v.sealed ||`, `return false && (!v.sealed ||`}, movedOntoCorrupt},
	{"JumpOverRecoveryPoint", "a base offset that flips beyond the recovery point, before zeros, is no unsynced tail",
		mutant.Edit{"log/storage/recover_batch.go", `if end < l.recoveryPoint && l.recoveryPoint <= b.LastOffset &&`, `if false &&`}, jumpedBeforeZeros},
	{"ForgetDamagedEntry", "a damaged entry stays in the header index, unless the run before it goes on",
		mutant.Edit{"log/segment/headers.go", `if whole || err != nil {`, `if _ = whole; true {`}, lastEntryRotted},
	{"NoRoomToMarkLoss", "a replica that has lost its directory marks that even on a full disk",
		mutant.Edit{"log/storage/space.go", `d.missing.end(l.partition) > 0`, `false`}, lostLogOnFullDisk},
}

func TestRareDamage(t *testing.T) {
	for _, r := range rareDamages {
		if err := r.check(t); err != nil {
			t.Errorf("%s: %v", r.rule, err)
		}
	}
}

func TestRareDamageMutants(t *testing.T) {
	var all []mutant.Mutant
	checks := map[string]func(*testing.T) error{}
	for _, r := range rareDamages {
		all, checks[r.name] = append(all, mutant.Mutant{Name: r.name, Rule: r.rule, Edits: []mutant.Edit{r.edit}, Seed: 1}), r.check
	}
	mutant.Test(t, all, func(name string, _ uint64) error { return checks[name](t) })
}

// flip flips a bit in one byte of a batch.
func (s *sample) flip(t *testing.T, batch, at, bit int) {
	must(t, s.fsys.FlipBit(s.batches[batch].file, int64(8*(s.batches[batch].pos+at)+bit)))
}

// shortenedBeforeGap makes a batch seem to end before its last record, at which a consumer begins.
func shortenedBeforeGap(t *testing.T) error {
	const lastOffsetDelta = 26 // its lowest byte
	s, l := newSample(t, compactedOffsets...)
	s.flip(t, 2, lastOffsetDelta, 0)
	got, err := l.Read(s.batches[2].LastOffset(), 200, true, s.end)
	defer got.Release()
	if err == nil {
		return errors.New("the consumer passes the last record of the batch")
	}
	return logfile.UnlessCorrupt(err)
}

// movedOntoCorrupt gives a batch the offsets of the corrupt one before it, in a segment without a
// header index. If the damaged range had no offsets, a repair would just drop its bytes.
func movedOntoCorrupt(t *testing.T) error {
	s, l := newSample(t, 0, 2, 6, 20, 40)
	must(t, l.dir.Close(1), s.fsys.Remove(firstHeaders))
	l = s.start(t)
	s.flip(t, 1, len(s.batches[1].Batch)-2, 0)
	s.flip(t, 2, 7, 2) // from 6 to 2
	_, err := l.Health().CheckSegment(0, time.Time{}, func(int) error { return nil })
	hasBoth := func(d segment.Damage) bool { return d.First <= 2 && d.End >= 8 }
	if err == nil && !slices.ContainsFunc(l.Damage(), hasBoth) {
		return fmt.Errorf("the damage is %+v", l.Damage())
	}
	return err
}

// jumpedBeforeZeros raises an offset beyond the recovery point, and zeroes the next batch, in a
// segment without a header index. Both were synced, so the start must keep what follows them.
func jumpedBeforeZeros(t *testing.T) error {
	s, l := newSample(t, plainOffsets...)
	jumped, zeroed := s.batches[5], s.batches[6]
	must(t, l.dir.Abandon(), s.fsys.Remove("d/f-0/"+logfile.SegmentName(kafka.Offset(8), logfile.HeaderIndexSuffix)))
	s.flip(t, 5, 7, 6)
	edit(t, s.fsys, jumped.file, func(b []byte) []byte { clear(b[zeroed.pos:][:len(zeroed.Batch)]); return b })
	l = s.start(t)
	if l.EndOffset() != s.end {
		return fmt.Errorf("the log ends at %d instead of %d; damage %+v", l.EndOffset(), s.end, l.Damage())
	}
	return nil
}

// lastEntryRotted damages the entry of a batch after a gap, and lets the log go on after a start.
// The batch must not seem to belong to the run before it.
func lastEntryRotted(t *testing.T) error {
	s, l := newSample(t, compactedOffsets...)
	name := strings.TrimSuffix(s.batches[7].file, logfile.LogSuffix) + logfile.HeaderIndexSuffix
	must(t, l.dir.Close(1))
	edit(t, s.fsys, name, func(b []byte) []byte { b[len(b)-1] ^= 1; return b })
	l = s.start(t)
	copyAt(t, l, 300, 9, 2)
	s.note(t, l)
	_, err := s.consume(t, "after the start", l, 0)
	return err
}

// lostLogOnFullDisk creates a log again whose directory is gone. Only that log can record the loss.
func lostLogOnFullDisk(t *testing.T) error {
	s, l := newSample(t, plainOffsets...)
	must(t, l.dir.Close(1), s.fsys.RemoveAll(l.path))
	d, err := OpenDir("d", Options{FS: s.fsys, Files: NewFiles(s.fsys, 64), ProducerExpiration: time.Hour, Reserve: 1 << 20})
	must(t, err, d.Begin())
	d.Loaded()
	total, free, err := s.fsys.Space("")
	must(t, err)
	s.fsys.SetCapacity(total - free + 100_000)
	d.Space().Check()
	if _, err := d.Create(kafka.TopicPartition{Topic: "other"}, kafka.TopicID{2}, s.config, time.UnixMilli(0)); !errors.Is(err, ErrFull) {
		t.Fatalf("the full disk takes another log: %v", err)
	}
	_, err = d.Create(faultPartition, kafka.TopicID{1}, s.config, time.UnixMilli(0))
	return err
}
