package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// The checksum doesn't cover the base offset, the length and the leader epoch of a batch. Damage
// there must not make synced batches look as if they were above the recovery point.
func TestDamagedHeaderKeepsSyncedBatches(t *testing.T) {
	const name, batches, uncovered = "d/f-0/00000000000000000000.log", 4, 16
	c := DefaultConfig()
	for _, gap := range []int64{0, 3} { // compaction leaves gaps
		for bit := range int64(batches * uncovered * 8) {
			fsys := memfs.New()
			d, l := faultLog(t, fsys, c)
			for range batches {
				copyAt(t, l, l.EndOffset()+gap, 1, 2)
			}
			must(t, errors.Join(l.Flush(l.EndOffset()), d.Checkpoints().WriteRecoveryPoints(), d.Abandon()))
			b, err := fsys.ReadFile(name, 1<<20)
			must(t, err)
			batch, at := bit/(uncovered*8), bit%(uncovered*8)
			must(t, fsys.FlipBit(name, batch*int64(record.Batch(b).Size())*8+at))
			before, err := fsys.ReadFile(name, 1<<20)
			must(t, err)
			_, _, started := startLogs(fsys, c)
			if after, err := fsys.ReadFile(name, 1<<20); err != nil || !bytes.Equal(before, after) {
				t.Fatalf("gap %d, bit %d of batch %d: %d of %d bytes are left (%v); the start returned %v", gap, at, batch, len(after), len(before), err, started)
			}
		}
	}
}

// Recovery reads only the headers before its last index entry. An offset that has jumped beyond
// that entry must not hide the batches after it, or their producers could write them twice.
func TestJumpingOffsetHidesNoProducer(t *testing.T) {
	fsys, c := memfs.New(), DefaultConfig()
	d, l := faultLog(t, fsys, c)
	copyAt(t, l, 0, 1, 2)
	numbered(t, l, 1)
	for l.Size() < 3*int64(c.IndexIntervalBytes) {
		copyAt(t, l, l.EndOffset(), 1, 2)
	}
	// This is like a crash after the index was written.
	snapshot := "d/f-0/" + logfile.SegmentName(l.EndOffset(), logfile.SnapshotSuffix)
	must(t, d.Close(1), fsys.Remove(snapshot), fsys.Remove("d/"+logfile.CleanShutdownFile))
	edit(t, fsys, firstSegment, func(b []byte) []byte {
		b[5] ^= 1 // of the first base offset
		return b
	})
	_, l, err := startLogs(fsys, c)
	must(t, err)
	if l.producers.Get(7) == nil && !l.suspension.active() {
		t.Error("the log takes writes, although it has forgotten a producer")
	}
}

// Zeros hide where the last batch should begin, but a few bytes can't have had so many offsets.
func TestLastOffsetJumpsAfterDamage(t *testing.T) {
	for _, compact := range []bool{false, true} {
		fsys, c := memfs.New(), DefaultConfig()
		c.Compact = compact
		d, l := faultLog(t, fsys, c)
		for range 3 {
			copyAt(t, l, l.EndOffset(), 1, 2)
		}
		must(t, errors.Join(l.Flush(l.EndOffset()), d.Checkpoints().WriteRecoveryPoints(), d.Abandon()))
		edit(t, fsys, firstSegment, func(b []byte) []byte {
			size := len(b) / 3
			clear(b[size : 2*size])
			b[2*size+5] ^= 1
			return b
		})
		_, l, err := startLogs(fsys, c)
		must(t, err)
		if end := l.EndOffset(); end > 6 {
			t.Errorf("compacted %v: the log ends at %d", compact, end)
		}
	}
}

// A compacted log may have gaps, but no cleaner has worked on its last segment.
func TestLastOffsetJumpsInCompactedLog(t *testing.T) {
	fsys, c := memfs.New(), DefaultConfig()
	c.Compact = true
	d, l := faultLog(t, fsys, c)
	copyAt(t, l, 0, 1, 2)
	must(t, errors.Join(l.Flush(l.EndOffset()), d.Checkpoints().WriteRecoveryPoints(), d.Abandon()))
	edit(t, fsys, firstSegment, func(b []byte) []byte {
		b[7] ^= 32
		return b
	})
	_, l, err := startLogs(fsys, c)
	must(t, err)
	if end := l.EndOffset(); end > 2 {
		t.Errorf("the log ends at %d", end)
	}
}

// Kafka can leave its recovery point within a gap, and so can an operator who copies a directory.
func TestRecoveryPointInCopiedGap(t *testing.T) {
	fsys, c := memfs.New(), DefaultConfig()
	c.Compact = true
	d, l := faultLog(t, fsys, c)
	copyAt(t, l, 0, 1, 1)
	copyAt(t, l, 10, 1, 1)
	must(t, errors.Join(l.Flush(l.EndOffset()), d.Abandon()))
	point := []logfile.CheckpointEntry{{Partition: l.Partition(), Offset: 2}}
	must(t, vfs.WriteFileAtomic(fsys, "d", logfile.RecoveryPointsFile, logfile.EncodeOffsets(point)))
	_, l, err := startLogs(fsys, c)
	must(t, err)
	scanLog(t, l)
	if l.EndOffset() != 11 || l.Damage() != nil {
		t.Errorf("the log ends at %d, with the damage %v", l.EndOffset(), l.Damage())
	}
}

// The newest segment is gone, and the one before it is damaged. The damage must not stand for the
// lost offsets too, because a later scan may take those for a cleaner's gap.
func TestDamageHidesNoLostSegment(t *testing.T) {
	_, l, err := startLogs(logWithDamageAndLostEnd(t, newestSegment), DefaultConfig())
	must(t, err)
	if l.EndOffset() != 6 || l.Health().MissingEnd() != 8 {
		t.Errorf("the log ends at %d, and misses the end %d", l.EndOffset(), l.Health().MissingEnd())
	}
}

// The batch after the damage is the file's last, and the offsets 6 and 7 are lost. Nothing confirms
// that batch, so the damage reaches to the recovery point. Below the border, a scan accepts it.
func TestRisingBorderHidesNoLostEnd(t *testing.T) {
	for _, loss := range []lostEnd{endOfActive, endOfUnlisted, newestSegment} {
		for ops, interrupted := 0, true; interrupted; ops++ {
			fsys, c := logWithDamageAndLostEnd(t, loss), DefaultConfig()
			fsys.FailPowerAfter(ops)
			_, _, err := startLogs(fsys, c)
			interrupted = err != nil
			fsys = fsys.Crash(rand.New(rand.NewPCG(uint64(ops), 0)))
			d, l, err := startLogs(fsys, c)
			must(t, err)
			if copiesThemAgain := l.EndOffset() == 6 && l.Health().MissingEnd() == 8; !copiesThemAgain {
				t.Logf("%s is lost, and the power fails after %d operations", loss, ops)
				expectDamageBelowBorder(t, fsys, d, l)
			}
		}
	}
}

// A truncation resets the segment's entry in the list, and a full disk removes the list.
func TestLostEndIsNotForgotten(t *testing.T) {
	c, now := DefaultConfig(), time.UnixMilli(0)
	t.Run("truncation", func(t *testing.T) {
		fsys := logWithDamageAndLostEnd(t, endOfActive)
		d, l, err := startLogs(fsys, c)
		must(t, err)
		found := l.Damage()
		scanLog(t, l)
		if !slices.Equal(l.Damage(), found) {
			t.Errorf("a repair would begin again, because the damage %v has become %v", found, l.Damage())
		}
		must(t, l.TruncateTo(7, now))
		expectDamageBelowBorder(t, fsys, d, l)
	})
	t.Run("full disk", func(t *testing.T) {
		fsys := logWithDamageAndLostEnd(t, endOfActive)
		fsys.SetFault(func(op memfs.Op) error {
			if op.Kind == memfs.OpCreate && strings.Contains(op.Name, logfile.SegmentListFile) {
				return syscall.ENOSPC
			}
			return nil
		})
		d, _, err := startLogs(fsys, c)
		if !vfs.NoSpace(err) {
			t.Errorf("the start can't list the loss, and returns %v", err)
		}
		must(t, d.Abandon())
		fsys.SetFault(nil)
		d, l, err := startLogs(fsys, c)
		must(t, err)
		expectDamageBelowBorder(t, fsys, d, l)
	})
}

// expectDamageBelowBorder raises the border to the log's end, and restarts. All offsets from 6 on
// must still count as damaged.
func expectDamageBelowBorder(t *testing.T, fsys *memfs.FS, d *Dir, l *Log) {
	t.Helper()
	end, err := l.Seal(time.UnixMilli(0))
	must(t, err)
	l.Health().RaiseBorder(segment.Damage{End: end})
	must(t, l.updateBorder(), l.Flush(end), d.Abandon())
	_, l, err = startLogs(fsys, DefaultConfig())
	must(t, err)
	scanLog(t, l)
	if !slices.ContainsFunc(l.Damage(), func(d segment.Damage) bool { return d.First <= 6 && d.End == end }) {
		t.Errorf("the damage is only %v", l.Damage())
	}
}

// lostEnd says where the batch was that logWithDamageAndLostEnd removes.
type lostEnd string

const (
	endOfActive   lostEnd = "the end of the active segment"
	endOfUnlisted lostEnd = "the end of a closed segment that isn't listed yet"
	newestSegment lostEnd = "the newest segment"
)

// logWithDamageAndLostEnd writes four batches of two records, damages the second, and removes the
// last.
func logWithDamageAndLostEnd(t *testing.T, loss lostEnd) *memfs.FS {
	t.Helper()
	fsys := memfs.New()
	d, l := faultLog(t, fsys, DefaultConfig())
	for range 3 {
		copyAt(t, l, l.EndOffset(), 1, 2)
	}
	size := l.Size()
	if loss == newestSegment {
		_, err := l.Seal(time.UnixMilli(0))
		must(t, err)
	}
	copyAt(t, l, 6, 1, 2)
	must(t, l.Flush(8), d.Checkpoints().WriteRecoveryPoints())
	if loss == endOfUnlisted {
		_, err := l.Seal(time.UnixMilli(0))
		must(t, err)
	}
	must(t, d.Abandon())
	newest, _ := filesOf(t, l, func(name string) bool { return strings.HasPrefix(name, logfile.SegmentName(6, "")) })
	for _, name := range newest {
		must(t, fsys.Remove(l.path+"/"+name))
	}
	edit(t, fsys, firstSegment, func(b []byte) []byte {
		b[size/2+30] ^= 1
		return b[:size]
	})
	syncer, err := fsys.OpenSyncer(".")
	must(t, err)
	must(t, syncer.SyncAll(), syncer.Close())
	return fsys
}

// scanLog checks every segment, as the scrub does.
func scanLog(t *testing.T, l *Log) {
	t.Helper()
	for from := kafka.Offset(0); from != kafka.NoOffset; {
		var err error
		from, err = l.Health().CheckSegment(from, time.Now(), func(int) error { return nil })
		must(t, err)
	}
}

// The border says nothing about a gap below the log start offset. Without the checkpoint of the
// recovery points, synced batches look as if they were not.
func TestGapBelowStartWithoutRecoveryPoint(t *testing.T) {
	fsys, c := memfs.New(), DefaultConfig()
	logWithGaps(t, fsys, "p pPpppp")
	d, l, _ := reopen(t, fsys, c)
	l.hw.Store(l.EndOffset())
	_, err := l.AdvanceStartOffset(3)
	must(t, err)
	scanLog(t, l)
	must(t, d.Abandon(), fsys.Remove("d/"+logfile.RecoveryPointsFile))
	if _, l, _ = reopen(t, fsys, c); l.EndOffset() != 7 {
		t.Errorf("the log ends at %d, want 7", l.EndOffset())
	}
}
