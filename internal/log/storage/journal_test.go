package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/journal"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

func durableConfig() Config {
	c := DefaultConfig()
	c.Durable = true
	return c
}

// makeDurable does what a replica does before its records count.
func makeDurable(l *Log) error {
	if l.NeedsSyncInPlace() {
		return l.Flush(l.EndOffset())
	}
	return l.Dir().Journal().Commit()
}

func tend(t *testing.T, d *Dir, at time.Duration) (due []*Log) {
	t.Helper()
	due, _, err := d.Journal().Tend(time.UnixMilli(0).Add(at), func() bool { return true })
	must(t, err)
	return due
}

// commitEach appends numbered records, each in a frame of its own.
func commitEach(t *testing.T, l *Log, n int) {
	t.Helper()
	for range n {
		numbered(t, l, 1)
		must(t, makeDurable(l))
	}
}

// journaledLog returns a log with 10 durable records. Only the first one is synced in place, and
// the others are in the journal's first file.
func journaledLog(t *testing.T) (*memfs.FS, *Dir, *Log) {
	t.Helper()
	fsys := withDir(t)
	d, l := faultLog(t, fsys, durableConfig())
	d.Loaded()
	tend(t, d, 0)
	numbered(t, l, 1)
	must(t, l.Flush(1))
	commitEach(t, l, 9)
	if l.RecoveryPoint() != 1 || l.DurableEnd() != 10 {
		t.Fatalf("the log is synced up to %d, and durable up to %d", l.RecoveryPoint(), l.DurableEnd())
	}
	return fsys, d, l
}

const (
	firstJournalFile = "d/" + journal.FilePrefix + "0"
	journalList      = "d/" + journal.FilePrefix + "list"
)

// loseUnsynced cuts the power, and leaves the log's segment only its first records.
func loseUnsynced(t *testing.T, fsys *memfs.FS, l *Log, keep int64) *memfs.FS {
	t.Helper()
	size := l.Size() / l.EndOffset() * keep
	fsys = fsys.Restart()
	edit(t, fsys, firstSegment, func(b []byte) []byte { return b[:size] })
	return fsys
}

func openJournaled(t *testing.T, fsys *memfs.FS) (*Dir, *Log, Recovery) {
	t.Helper()
	d := newDir(t, fsys)
	l, found, err := d.Open(logfile.PartitionDir{Name: "f-0", Partition: faultPartition}, durableConfig(), time.UnixMilli(0))
	must(t, err)
	d.Loaded()
	return d, l, found
}

func journalFiles(t *testing.T, fsys *memfs.FS) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(contents(t, fsys, "d"))), func(name string) bool { return !journal.IsFile(name) })
}

// A start after a power failure has all records and their producer, and nothing to warn of. It
// needs no sync before they count again.
func TestReplayIsSilent(t *testing.T) {
	fsys, d, _ := journaledLog(t)
	must(t, d.Checkpoints().WriteHighWatermarks())
	for seed := range uint64(50) {
		crashed := fsys.Crash(rand.New(rand.NewPCG(seed, 0)))
		d, l, found := openJournaled(t, crashed)
		if l.EndOffset() != 10 || l.HighWatermark() != 10 || l.MustSync() || l.Incomplete() || !d.Journal().Intact() {
			t.Fatalf("end %d, high watermark %d, durable end %d, incomplete %v", l.EndOffset(), l.HighWatermark(), l.DurableEnd(), l.Incomplete())
		}
		if len(found.Notes) > 0 || len(namesWith(t, crashed, logfile.AsideSuffix)) > 0 {
			t.Fatalf("notes %v, files %v", found.Notes, namesWith(t, crashed, ""))
		}
		numbered(t, l, 1) // its sequence number follows
	}
}

// The only batch that follows a tear stays, unless the journal has another one at its offset.
func TestJournalRefutesBatchAfterTear(t *testing.T) {
	for _, flips := range []bool{false, true} {
		fsys, d, l := journaledLog(t)
		must(t, d.Checkpoints().WriteRecoveryPoints())
		last := int(l.Size()) / 10 * 9
		fsys = fsys.Restart()
		zeroBytes(t, fsys, 0, last)
		if flips {
			must(t, fsys.FlipBit(firstSegment, int64(8*(last+7)))) // from 9 to 8
		}
		_, l, _ = openJournaled(t, fsys)
		stays := slices.ContainsFunc(l.Damage(), func(d segment.Damage) bool { return d.To == int64(last) })
		if stays == flips {
			t.Errorf("with a flip: %v; the log ends at %d, with the damage %+v", flips, l.EndOffset(), l.Damage())
		}
	}
}

// The append after a sync can tear the sector with the synced records.
func TestReplayHealsTear(t *testing.T) {
	fsys, d, l := journaledLog(t)
	must(t, l.Flush(10), d.Checkpoints().WriteRecoveryPoints())
	size := int(l.Size())
	fsys = fsys.Restart()
	zeroBytes(t, fsys, size-400, size)
	for range 2 {
		_, l, found := openJournaled(t, fsys)
		if l.EndOffset() != 10 || l.Incomplete() || len(found.Notes) > 0 {
			t.Fatalf("end %d, incomplete %v, notes %v", l.EndOffset(), l.Incomplete(), found.Notes)
		}
		fsys = fsys.Crash(rand.New(rand.NewPCG(1, 0)))
	}
}

func TestDamagedJournal(t *testing.T) {
	f := func(what string, block int64, wantEnd kafka.Offset, wantDamage bool, wantAside int) {
		t.Helper()
		fsys, _, l := journaledLog(t)
		fsys = loseUnsynced(t, fsys, l, 3)
		must(t, fsys.FlipBit(firstJournalFile, 8*(block*4096+9)))
		d, l, _ := openJournaled(t, fsys)
		damaged, aside := d.Journal().Damage() != nil, namesWith(t, fsys, logfile.AsideSuffix)
		if l.EndOffset() != wantEnd || damaged != wantDamage || d.Journal().Intact() == damaged || len(aside) != wantAside {
			t.Errorf("%s: end %d, damage %v, aside %v", what, l.EndOffset(), d.Journal().Damage(), aside)
		}
		if lacks := l.Health().LacksSyncedEnd(); lacks != (wantDamage && wantEnd < 10) || (len(d.TakeNotes()) > 0) != wantDamage {
			t.Errorf("%s: lacks its end: %v", what, lacks)
		}
	}
	f("the last frame, as if it were torn", 9, 9, false, 0)
	f("a frame that the log needs", 5, 5, true, 1)
	f("a frame that the log has", 1, 10, true, 0)
	f("the header", 0, 3, true, 0)
}

// Nothing tells whose records a damaged frame had.
func TestDamagedJournalMakesIdleLogIncomplete(t *testing.T) {
	fsys, d, l := journaledLog(t)
	other, err := d.Create(kafka.TopicPartition{Topic: "g"}, kafka.TopicID{2}, durableConfig(), time.UnixMilli(0))
	must(t, err)
	commitEach(t, other, 1)
	commitEach(t, l, 1)
	fsys = fsys.Restart()
	must(t, fsys.FlipBit(firstJournalFile, 8*(10*4096+100)))
	d, l, err = startLogs(fsys, durableConfig())
	must(t, err)
	other = d.Log(other.Partition())
	if !other.Health().LacksSyncedEnd() || l.Incomplete() {
		t.Errorf("incomplete: the idle log %v, the one with a later entry %v", other.Incomplete(), l.Incomplete())
	}
}

func TestLostDurableRecordsAreSyncedOnes(t *testing.T) {
	f := func(what string, harm func(*memfs.FS), wantSynced bool) {
		t.Helper()
		fsys, d, l := journaledLog(t)
		must(t, d.Checkpoints().WriteHighWatermarks())
		fsys = loseUnsynced(t, fsys, l, 3)
		harm(fsys)
		if _, l, _ := openJournaled(t, fsys); l.Health().MissingEnd() != 10 || l.Health().LacksSyncedEnd() != wantSynced {
			t.Errorf("%s: misses the end %d; synced: %v", what, l.Health().MissingEnd(), l.Health().LacksSyncedEnd())
		}
	}
	f("a damaged last frame", func(fsys *memfs.FS) { must(t, fsys.FlipBit(firstJournalFile, 8*(9*4096+100))) }, true)
	f("no journal, as after Kafka", func(fsys *memfs.FS) { must(t, fsys.Remove(firstJournalFile), fsys.Remove(journalList)) }, false)
}

// A follower that catches up may commit records before it syncs them. Their loss is none.
func TestCheckpointedHighWatermarkIsDurable(t *testing.T) {
	fsys, d, l := journaledLog(t)
	numbered(t, l, 5)
	must(t, d.Checkpoints().WriteHighWatermarks())
	if _, l, _ := openJournaled(t, loseUnsynced(t, fsys, l, 3)); l.EndOffset() != 10 || l.Incomplete() {
		t.Errorf("end %d, incomplete %v", l.EndOffset(), l.Incomplete())
	}
}

// Kafka ignores the journal, and writes other records at the same offsets.
func TestStaleJournalChangesNothing(t *testing.T) {
	f := func(clean bool, records int) {
		t.Helper()
		fsys, _, l := journaledLog(t)
		fsys = loseUnsynced(t, fsys, l, 3)
		must(t, fsys.Rename(firstJournalFile, "hidden"), fsys.Remove(journalList))
		d, l, _ := openJournaled(t, fsys)
		for range records {
			batch := recordtest.Batch(t, recordtest.Plain(), 1000, "other")
			v := recordtest.Validate(t, batch, l.Config().Validation(faultPartition, record.Client, time.UnixMilli(1000)))
			_, err := l.AppendAsLeader(v, LeaderAppend{LeaderEpoch: 9, Origin: record.Client})
			must(t, err)
		}
		if clean {
			must(t, d.Close(1))
		}
		fsys = fsys.Restart()
		must(t, fsys.Rename("hidden", firstJournalFile))
		for range 2 {
			_, l, _ = openJournaled(t, fsys)
			if l.EndOffset() != 3+int64(records) || l.Incomplete() {
				t.Errorf("clean %v, %d records: end %d, incomplete %v", clean, records, l.EndOffset(), l.Incomplete())
			}
			fsys = fsys.Restart()
		}
	}
	f(false, 2)
	f(true, 2)
	f(true, 0)
}

func TestCleanStopLeavesNoJournal(t *testing.T) {
	fsys, d, _ := journaledLog(t)
	tend(t, d, 0)
	must(t, d.Close(1))
	if d.Journal().Remains() {
		t.Error("the journal is said to remain")
	}
	fsys = fsys.Crash(rand.New(rand.NewPCG(1, 0)))
	if d, l, _ := openJournaled(t, fsys); len(journalFiles(t, fsys)) > 0 || l.EndOffset() != 10 || d.Journal().Intact() {
		t.Errorf("files %v, end %d", journalFiles(t, fsys), l.EndOffset())
	}
}

func TestUnsyncedLogsNeedNoJournal(t *testing.T) {
	fsys, d, l := journaledLog(t)
	l.SetConfig(DefaultConfig())
	numbered(t, l, 1)
	if due := tend(t, d, 0); !slices.Equal(due, []*Log{l}) || len(journalFiles(t, fsys)) == 0 || l.MustSync() {
		t.Fatalf("before the log is synced: due %v, files %v", due, journalFiles(t, fsys))
	}
	must(t, l.Flush(11))
	tend(t, d, 0)
	if len(journalFiles(t, fsys)) > 0 {
		t.Fatalf("afterwards: files %v", journalFiles(t, fsys))
	}
	l.SetConfig(durableConfig())
	tend(t, d, 0)
	commitEach(t, l, 2)
	if l.RecoveryPoint() != 11 || l.DurableEnd() != 13 {
		t.Errorf("durable again: the log is synced up to %d, and durable up to %d", l.RecoveryPoint(), l.DurableEnd())
	}
}

// Even without periodic syncs, records leave the journal within an hour. It then writes nothing.
func TestJournalForgetsAndRests(t *testing.T) {
	fsys, d, _ := journaledLog(t)
	run := func(from, to time.Duration) {
		for at := from; at < to; at += time.Minute {
			for _, l := range tend(t, d, at) {
				must(t, l.Flush(l.EndOffset()))
			}
			if size := d.Journal().Stats().Bytes; size > 64<<20 {
				t.Fatalf("the journal takes %d bytes", size)
			}
		}
	}
	run(0, time.Hour)
	for name, b := range contents(t, fsys, "d") {
		if bytes.Contains(b, []byte(numberedValue(5))) {
			t.Errorf("%s still has a record", name)
		}
	}
	fsys.SetFault(func(op memfs.Op) error {
		if op.Kind.Changes() {
			t.Errorf("an idle journal does %v on %s", op.Kind, op.Name)
		}
		return nil
	})
	run(time.Hour, 3*time.Hour)
}

// The records of a log that can't be opened wait in its directory, and hold nothing up.
func TestRefusedLogKeepsItsEntries(t *testing.T) {
	fsys, _, l := journaledLog(t)
	fsys = loseUnsynced(t, fsys, l, 3)
	name := "d/f-0/" + logfile.PartitionMetadataFile
	edit(t, fsys, name, func([]byte) []byte { return []byte("something else\n") })
	d := newDir(t, fsys)
	if _, _, err := d.Open(logfile.PartitionDir{Name: "f-0", Partition: faultPartition}, durableConfig(), time.UnixMilli(0)); err == nil || d.Err() != nil {
		t.Fatalf("the log's error is %v, and the directory's %v", err, d.Err())
	}
	d.Loaded()
	for at := time.Duration(0); at < 10*time.Minute; at += time.Minute {
		tend(t, d, at)
	}
	must(t, d.Close(1))
	if files := journalFiles(t, fsys); len(files) > 0 {
		t.Errorf("the stop has left %v", files)
	}
	edit(t, fsys, name, func([]byte) []byte { return logfile.EncodePartitionMetadata(kafka.TopicID{1}) })
	if _, l, _ := openJournaled(t, fsys); l.RecoveryPoint() != 10 || len(namesWith(t, fsys, journal.FilePrefix)) > 0 {
		t.Errorf("the repaired log is synced up to %d, and has %v", l.RecoveryPoint(), namesWith(t, fsys, journal.FilePrefix))
	}
}

func TestFailedLogKeepsItsEntries(t *testing.T) {
	f := func(what string, then func(*Dir, *Log)) {
		t.Helper()
		fsys, d, l := journaledLog(t)
		_ = l.fail(logfile.CorruptAt(firstSegment, 0, "damage"))
		then(d, l)
		if d.journal.frames.Has(faultPartition) {
			t.Errorf("%s: the journal still waits for the log", what)
		}
		if _, l, _ := openJournaled(t, loseUnsynced(t, fsys, l, 3)); l.EndOffset() != 10 {
			t.Errorf("%s: the log ends at %d", what, l.EndOffset())
		}
	}
	f("refused", func(d *Dir, l *Log) { d.RepairQueue().Refuse(l, l.Err()) })
	f("left open", func(d *Dir, _ *Log) {
		for at := time.Duration(0); at < time.Hour; at += time.Minute {
			tend(t, d, at)
		}
	})
}

// The frame of a failed sync may only be in the page cache. The next process must not build on it.
// Package dirhealth must see a sync that hangs, however many appends end meanwhile.
func TestSyncsAreCountedApart(t *testing.T) {
	fsys, d, l := journaledLog(t)
	f := func(sync func() error) {
		t.Helper()
		_, before := d.Waits().CountSyncs()
		numbered(t, l, 1)
		var waiting uint64
		fsys.SetFault(func(op memfs.Op) error {
			now, _ := d.Waits().CountSyncs()
			if op.Kind == memfs.OpSync {
				waiting = max(waiting, now)
			}
			return nil
		})
		must(t, sync())
		if _, ended := d.Waits().CountSyncs(); waiting != 1 || ended != before+1 {
			t.Errorf("%d syncs were under way, and %d have ended", waiting, ended-before)
		}
	}
	f(d.Journal().Commit)
	f(func() error { return l.FlushAwaited(l.EndOffset()) })
}

// After a failover, each partition of a directory may be truncated. A checkpoint lists them all,
// and only one write of it runs at a time.
func TestTruncationOfJournaledRecordsWritesNoCheckpoint(t *testing.T) {
	fsys, d, l := journaledLog(t)
	l.SetHighWatermark(5)
	must(t, d.Checkpoints().WriteRecoveryPoints(), d.Checkpoints().WriteHighWatermarks())
	created := calls(fsys, func() { must(t, l.TruncateTo(7, time.UnixMilli(0))) }, memfs.OpCreate)
	if slices.ContainsFunc(created, func(call string) bool { return strings.Contains(call, logfile.RecoveryPointsFile) }) {
		t.Errorf("the truncation has called %q", created)
	}
	if l.DurableEnd() != 7 {
		t.Errorf("the log is durable up to %d", l.DurableEnd())
	}
	for seed := range uint64(20) {
		_, l, found := openJournaled(t, fsys.Crash(rand.New(rand.NewPCG(seed, 0))))
		if l.EndOffset() != 7 || l.Incomplete() || len(found.Notes) > 0 {
			t.Fatalf("end %d, incomplete %v, notes %v", l.EndOffset(), l.Incomplete(), found.Notes)
		}
	}
}

func TestFailedJournalSync(t *testing.T) {
	fsys, d, l := journaledLog(t)
	numbered(t, l, 1)
	fsys.SetFault(memfs.FailNth(1, syscall.EIO, func(op memfs.Op) bool { return op.Kind == memfs.OpSync }))
	if err := makeDurable(l); !errors.Is(err, syscall.EIO) || d.Err() == nil || l.DurableEnd() != 10 {
		t.Fatalf("error %v, that of the directory %v, durable end %d", err, d.Err(), l.DurableEnd())
	}
	fsys = fsys.Restart()
	_, l, _ = openJournaled(t, fsys)
	commitEach(t, l, 1)
	fsys.DropCache()
	if d, l, _ := openJournaled(t, loseUnsynced(t, fsys, l, 1)); l.EndOffset() != 12 || !d.Journal().Intact() {
		t.Errorf("end %d, damage %v", l.EndOffset(), d.Journal().Damage())
	}
}

// A log that returns to a directory must not get the records of its former self.
func TestMovedLogVoidsEarlierEntries(t *testing.T) {
	fsys, d, l := journaledLog(t)
	_, err := d.Delete(l, [16]byte{1})
	must(t, err)
	future, err := d.CreateFuture(faultPartition, kafka.TopicID{1}, [16]byte{2}, durableConfig(), time.UnixMilli(0))
	must(t, err)
	numbered(t, future, 2)
	must(t, future.Flush(2), future.TakeOver(nil))
	if _, l, _ := openJournaled(t, fsys.Restart()); l.EndOffset() != 2 {
		t.Errorf("the log ends at %d", l.EndOffset())
	}
}

func TestLaterJournalIsRefused(t *testing.T) {
	fsys, _, _ := journaledLog(t)
	fsys = fsys.Restart()
	edit(t, fsys, firstJournalFile, func(b []byte) []byte {
		b[7] = 2
		binary.BigEndian.PutUint32(b[12:], crc32.Checksum(b[:12], checksums))
		return b
	})
	if _, _, err := startLogs(fsys, durableConfig()); err == nil || !strings.Contains(err.Error(), "a later release") {
		t.Errorf("the error is %v", err)
	}
}

// A killed process may leave a truncation that isn't synced. If a power failure undid it, the old
// records would stand in the place of the journal's.
func TestKilledTruncationIsSyncedFirst(t *testing.T) {
	fsys, _, l := journaledLog(t)
	must(t, l.Flush(10))
	truncated := false
	fsys.SetFault(func(op memfs.Op) error {
		if truncated {
			return errKilled
		}
		truncated = op.Kind == memfs.OpTruncate && op.Name == firstSegment
		return nil
	})
	if err := l.TruncateTo(5, time.UnixMilli(0)); !errors.Is(err, errKilled) {
		t.Fatalf("the truncation returns %v", err)
	}
	_, l, _ = openJournaled(t, fsys.Restart())
	numbered(t, l, 1)
	if l.EndOffset() != 6 || !l.NeedsSyncInPlace() {
		t.Errorf("the log ends at %d, and doesn't need a sync", l.EndOffset())
	}
}

// journalRows has the journal's rows for TestDeletions.
func journalRows() map[string]deletion {
	c := durableConfig()
	killed := func(t *testing.T, fsys *memfs.FS) {
		d, l := faultLog(t, fsys, c)
		d.Loaded()
		tend(t, d, 0)
		commitEach(t, l, 10)
		must(t, d.Checkpoints().WriteHighWatermarks(), d.Abandon())
		edit(t, fsys, firstSegment, func(b []byte) []byte {
			clear(b[len(b)/2 : len(b)/2+100])
			return b
		})
	}
	whole := func(t *testing.T, fsys *memfs.FS, _ bool) {
		if _, l, _ := openJournaled(t, fsys); l.EndOffset() != 10 || l.Incomplete() || len(namesWith(t, fsys, logfile.AsideSuffix)) > 0 {
			t.Errorf("the log ends at %d, and has %v", l.EndOffset(), namesWith(t, fsys, ""))
		}
	}
	return map[string]deletion{
		"A file of the journal is overwritten or deleted.": {
			prepare: killed,
			act: func(fsys *memfs.FS) error {
				d, _, err := startLogs(fsys, c)
				if err != nil {
					return err
				}
				return d.Close(1)
			},
			check: func(t *testing.T, fsys *memfs.FS, done bool) {
				if files := journalFiles(t, fsys); done && len(files) > 0 {
					t.Errorf("%v are left", files)
				}
				whole(t, fsys, done)
			},
			without: func(t *testing.T) {
				fsys, _, l := journaledLog(t)
				fsys = loseUnsynced(t, fsys, l, 3)
				if err := newDir(t, fsys).Close(1); err == nil {
					t.Error("a directory that hasn't opened its logs stops cleanly")
				}
				whole(t, fsys, false)
			},
		},
		"The unfinished end of a durable log is dropped, with any later segments.": {
			prepare: killed,
			act: func(fsys *memfs.FS) error {
				_, _, err := startLogs(fsys, c)
				return err
			},
			check: whole,
			without: func(t *testing.T) {
				fsys, _, l := journaledLog(t)
				size := int(l.Size())
				numbered(t, l, 2) // as with acks=1
				fsys = fsys.Restart()
				zeroBytes(t, fsys, size, size+100)
				if _, l, _ := openJournaled(t, fsys); l.EndOffset() != 10 || len(namesWith(t, fsys, logfile.AsideSuffix)) != 1 {
					t.Errorf("the log ends at %d, and has %v", l.EndOffset(), namesWith(t, fsys, ""))
				}
			},
		},
	}
}

// The first records of a thousand new partitions must not wait for a thousand syncs.
func TestNewLogNeedsNoSync(t *testing.T) {
	fsys := withDir(t)
	d, _ := faultLog(t, fsys, durableConfig())
	d.Loaded()
	tend(t, d, 0)
	l, err := d.Create(kafka.TopicPartition{Topic: "new"}, kafka.TopicID{2}, durableConfig(), time.UnixMilli(0))
	must(t, err)
	commitEach(t, l, 3)
	if l.RecoveryPoint() != 0 || l.DurableEnd() != 3 {
		t.Fatalf("the log is synced up to %d, and durable up to %d", l.RecoveryPoint(), l.DurableEnd())
	}
	for seed := range uint64(50) {
		d := newDir(t, fsys.Crash(rand.New(rand.NewPCG(seed, 0))))
		found, r, err := d.Open(logfile.PartitionDir{Name: "new-0", Partition: l.Partition()}, durableConfig(), time.UnixMilli(0))
		must(t, err)
		if found.EndOffset() != 3 || found.TopicID() != l.TopicID() || found.Incomplete() || len(r.Notes) > 0 {
			t.Fatalf("end %d, id %v, notes %v", found.EndOffset(), found.TopicID(), r.Notes)
		}
	}
}

// A log takes no appends while damage hides its producers. The journal's records were appended long
// before, and may be the only copy.
func TestReplayPassesOldDamage(t *testing.T) {
	fsys, d, l := journaledLog(t)
	must(t, l.Flush(10), d.Checkpoints().WriteRecoveryPoints())
	commitEach(t, l, 5)
	size := l.Size()
	fsys = fsys.Restart()
	edit(t, fsys, firstSegment, func(b []byte) []byte { return b[:size*12/15] })
	must(t, fsys.FlipBit(firstSegment, 8*(size*4/15+100)))
	if _, l, _ := openJournaled(t, fsys); l.EndOffset() != 15 || !l.Health().AwaitsRepair() || l.Health().MissingEnd() > 0 {
		t.Errorf("end %d; awaits a repair: %v", l.EndOffset(), l.Health().AwaitsRepair())
	}
}

func TestReplayOnFullDisk(t *testing.T) {
	fsys, _, l := journaledLog(t)
	fsys = loseUnsynced(t, fsys, l, 3)
	d := newDir(t, fsys)
	fsys.SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpWrite && op.Name == firstSegment {
			return syscall.ENOSPC
		}
		return nil
	})
	_, _, err := d.Open(logfile.PartitionDir{Name: "f-0", Partition: faultPartition}, durableConfig(), time.UnixMilli(0))
	if err == nil || !strings.Contains(err.Error(), "Free ") || d.Err() != nil {
		t.Fatalf("the log's error is %v, and the directory's %v", err, d.Err())
	}
	d.Loaded()
	tend(t, d, 0)
	must(t, d.Close(1))
	if _, l, _ := openJournaled(t, fsys.Restart()); l.EndOffset() != 10 {
		t.Errorf("with free space, the log ends at %d", l.EndOffset())
	}
}

// A repair may empty a refused log, which would then never reach the end of its entries.
func TestOfflineLogLeavesJournal(t *testing.T) {
	_, d, l := journaledLog(t)
	d.RepairQueue().Refuse(l, logfile.CorruptAt(firstSegment, 0, "damage"))
	if d.journal.frames.Has(faultPartition) {
		t.Error("the journal still has its entries")
	}
}

// The operator must learn that Kafka can't have the directory yet.
func TestJournalRemainsAfterUnfinishedStart(t *testing.T) {
	fsys, d, _ := journaledLog(t)
	must(t, d.Abandon())
	next := newDir(t, fsys.Restart())
	must(t, next.AbandonAtStart(-1))
	if !d.Journal().Remains() || !next.Journal().Remains() {
		t.Errorf("after a failure: %v; after an unfinished start: %v", d.Journal().Remains(), next.Journal().Remains())
	}
}

// The replica must not stay eligible, although no checkpoint lists its log yet.
func TestJournalShowsVanishedLog(t *testing.T) {
	fsys, _, _ := journaledLog(t)
	fsys = fsys.Restart()
	must(t, fsys.RemoveAll("d/f-0"))
	if gone := VanishedLogs([]*Dir{newDir(t, fsys)}); !slices.Equal(gone, []kafka.TopicPartition{faultPartition}) {
		t.Errorf("vanished: %v", gone)
	}
}

// Tend may take long between its look at the logs and its answer. A topic may meanwhile be deleted,
// and be about to be created again.
func TestTendLeavesDeletedLogAlone(t *testing.T) {
	fsys, d, l := journaledLog(t)
	_, err := d.Delete(l, [16]byte{1})
	must(t, err, fsys.Mkdir("d/f-0"))
	d.journal.keepIfStuck(faultPartition)
	if files := namesWith(t, fsys, journal.FilePrefix); len(files) > 0 {
		t.Errorf("the new directory has %v", files)
	}
}

// The journal may have the only copy of the records after a lost segment. Without space for them,
// the log stays closed, and the error says what to do.
func TestNoSpaceForUnreplayedRecords(t *testing.T) {
	fsys, d, _ := journaledLog(t)
	must(t, d.Close(1))
	d, l, _ := openJournaled(t, fsys)
	tend(t, d, 0)
	commitEach(t, l, 3)
	fsys = loseUnsynced(t, fsys, l, 5)
	fsys.SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpWrite && strings.Contains(op.Name, logfile.AsideSuffix) {
			return vfs.ErrNoSpace
		}
		return nil
	})
	d = newDir(t, fsys)
	_, _, err := d.Open(logfile.PartitionDir{Name: "f-0", Partition: faultPartition}, durableConfig(), time.UnixMilli(0))
	if err == nil || !strings.Contains(err.Error(), "there is no room to keep") || d.Err() != nil {
		t.Fatalf("the log opens with %v, and its directory has %v", err, d.Err())
	}
	fsys.SetFault(nil)
	must(t, d.Abandon())
	openJournaled(t, fsys)
	if len(namesWith(t, fsys, logfile.AsideSuffix)) != 1 {
		t.Errorf("with free space, the log has %v", namesWith(t, fsys, ""))
	}
}
