package raftloop

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop/raftlooptest"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestDamageIsNotServed flips bits in a batch and in a snapshot. Followers would refuse them for
// ever, so the replica should end instead of sending them.
func TestDamageIsNotServed(t *testing.T) {
	l := openReplica(t, nil)
	l.begin(2, 1)
	batch := l.batch(0, 2, 1)
	l.answer(0, func(p *kmsg.FetchResponseTopicPartition) { p.RecordBatches, p.HighWatermark = batch, 2 })
	id := kafka.OffsetAndEpoch{Offset: 2, Epoch: 1}
	w, err := l.r.CreateSnapshot(id, l.now)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.Append([]byte("record")), w.Freeze(), l.r.SnapshotCreated(l.now, id)); err != nil {
		t.Fatal(err)
	}
	f := func(name string, at int64, serve func() error) {
		t.Helper()
		for _, damaged := range []bool{true, false} {
			if err := l.r.opt.FS.(*memfs.FS).FlipBit(l.r.dir+"/"+name, 8*at); err != nil {
				t.Fatal(err)
			}
			if err := serve(); (err != nil) != damaged {
				t.Fatalf("byte %d of %s, damaged %v: got error %v", at, name, damaged, err)
			}
		}
	}
	for at := range int64(len(batch)) {
		if at/4 == 3 {
			continue // no checksum covers the epoch
		}
		f(raftlooptest.FileName(0), at, func() error {
			l.r.answers[0] = func(kmsg.Response) {}
			m := &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Partitions: make([]kmsg.FetchResponseTopicPartition, 1)}}}
			return l.r.reply(&raft.Reply{Msg: m, Read: &raft.Read{MaxBytes: 1000}})
		})
	}
	size := l.r.snapshots[0].size
	for _, at := range []int64{0, 30, size / 2, size - 1} {
		f(SnapshotName(id), at, func() (err error) {
			for pos := int64(0); pos < size && err == nil; pos += 50 {
				err = l.r.readSnapshot(&raft.SnapshotRead{ID: id, Position: pos, MaxBytes: 50}, new(kmsg.FetchSnapshotResponseTopicPartition))
			}
			return err
		})
	}
}

// syncedLog returns a log with two batches below its recovery point, and a function that opens the
// log on a disk and also returns the recovery point.
func syncedLog(t *testing.T) (*memfs.FS, Log, func(*memfs.FS) (Log, kafka.Offset)) {
	l := &leader{t: t, now: time.UnixMilli(1_000_000)}
	var dir *storage.Dir
	open := func(disk *memfs.FS) (Log, kafka.Offset) {
		var err error
		if dir, err = storage.OpenDir("data", storage.Options{FS: disk, Files: storage.NewFiles(disk, 16)}); err != nil {
			t.Fatal(err)
		}
		synced := dir.Checkpoints().RecoveryPoint(metadataPartition)
		log, _, err := OpenStorageLog(dir, &Options{FS: disk}, 0, l.now)
		if err != nil {
			t.Fatal(err)
		}
		return log, synced
	}
	disk := memfs.New()
	if err := errors.Join(disk.Mkdir("data"), disk.SyncDir("")); err != nil {
		t.Fatal(err)
	}
	log, _ := open(disk)
	if err := errors.Join(log.Append(l.now, append(l.batch(0, 2, 1), l.batch(2, 2, 1)...)), log.Flush(), dir.Checkpoints().WriteRecoveryPoints()); err != nil {
		t.Fatal(err)
	}
	return disk, log, open
}

// In TestGapRefusesStart, a bit flips in the offset of the last batch, which no checksum covers.
// With a log that seems longer than it is, the replica could win an election that it must lose.
func TestGapRefusesStart(t *testing.T) {
	disk, log, open := syncedLog(t)
	// Without the recovery point, recovery can't see that the batch has moved.
	err := disk.FlipBit("data/__cluster_metadata-0/"+raftlooptest.FileName(0), 8*(log.Size()/2+6))
	if err = errors.Join(err, disk.Remove("data/"+logfile.RecoveryPointsFile), disk.SyncDir("data")); err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(1, 2))
	disk = disk.Crash(r)
	log, _ = open(disk)
	o := Options{FS: disk, MetadataLogDir: "data", Rand: r, OpenLog: func(string, kafka.Offset) (Log, error) { return log, nil }}
	if _, err := OpenReplica(o, time.UnixMilli(1_000_000), func(raft.Send) {}); err == nil {
		t.Errorf("opened a log of 4 records that ends at %d", log.EndOffset())
	}
}

// TestTruncationKeepsMovedBatch flips each bit in the offset of a batch that a truncation must
// keep. The voter may have acknowledged that batch, so it must not forget it.
func TestTruncationKeepsMovedBatch(t *testing.T) {
	file := "data/__cluster_metadata-0/" + raftlooptest.FileName(0)
	l := &leader{t: t, now: time.UnixMilli(1_000_000)}
	for bit := range int64(64) {
		disk, log, _ := syncedLog(t)
		second := log.Size() / 2
		err := errors.Join(log.Append(l.now, l.batch(4, 2, 1)), log.Flush())
		if err = errors.Join(err, disk.FlipBit(file, 8*second+bit)); err != nil {
			t.Fatal(err)
		}
		err = log.Truncate(l.now, 4)
		if _, corrupt := errors.AsType[*logfile.CorruptError](err); !corrupt || log.EndOffset() != 6 {
			t.Errorf("bit %d: the log ends at %d, and the truncation returns %v", bit, log.EndOffset(), err)
		}
	}
}

// TestInterruptedTruncation cuts the power at every step of a truncation. The log should never end
// below its recovery point, because the node would think that it has lost records, and not vote.
func TestInterruptedTruncation(t *testing.T) {
	f := func(name string, shorten func(Log, time.Time, kafka.Offset) error, to kafka.Offset) {
		for steps, done := 0, false; !done; steps++ {
			disk, log, open := syncedLog(t)
			disk.FailPowerAfter(steps)
			done = shorten(log, time.UnixMilli(1_000_000), to) == nil
			if log, synced := open(disk.Crash(rand.New(rand.NewPCG(1, uint64(steps))))); log.EndOffset() < synced {
				t.Errorf("%s, after %d steps: the log ends at %d, its recovery point is %d", name, steps, log.EndOffset(), synced)
				return
			}
		}
	}
	f("Truncate", Log.Truncate, 2)
	f("Reset", Log.Reset, 3)
	f("Reset", Log.Reset, 10)
}

// TestShortLogStaysShort opens and closes a log that has lost its end, as a failed start does. The
// next start should notice the loss too. Once the log grows, the old recovery point should be gone.
func TestShortLogStaysShort(t *testing.T) {
	disk, log, open := syncedLog(t)
	file, err := disk.Open("data/__cluster_metadata-0/"+raftlooptest.FileName(0), vfs.ReadWrite)
	if err != nil {
		t.Fatal(err)
	}
	f := func(err error, want kafka.Offset) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		var synced kafka.Offset
		disk = disk.Crash(rand.New(rand.NewPCG(1, 2)))
		if log, synced = open(disk); synced != want {
			t.Fatalf("the recovery point is %d, want %d", synced, want)
		}
	}
	f(errors.Join(file.Truncate(log.Size()/2), file.Sync()), 4)
	f(log.Close(), 4)
	l := &leader{t: t, now: time.UnixMilli(1_000_000)}
	f(log.Append(l.now, l.batch(2, 1, 1)), 2)
}

// TestDamageEndsDelivery flips a bit in the offset and in the length of a committed batch. The
// replica should end instead of waiting for ever.
func TestDamageEndsDelivery(t *testing.T) {
	for _, at := range []int64{6, 10} {
		l := openReplica(t, nil)
		l.begin(2, 1)
		l.answer(0, func(p *kmsg.FetchResponseTopicPartition) { p.RecordBatches, p.HighWatermark = l.batch(0, 2, 1), 2 })
		if err := l.r.opt.FS.(*memfs.FS).FlipBit(l.r.dir+"/"+raftlooptest.FileName(0), 8*at); err != nil {
			t.Fatal(err)
		}
		l.r.Register(Callbacks{})
		if l.r.Deliver(l.now) == nil {
			t.Errorf("byte %d is damaged, and Deliver returns no error", at)
		}
	}
}
