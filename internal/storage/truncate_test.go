package storage

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/vfs"
)

// beforeRename is a file system that calls a function once, before the next rename.
type beforeRename struct {
	vfs.FS
	call func()
}

func (f *beforeRename) Rename(from, to string) error {
	if call := f.call; call != nil {
		f.call = nil
		call()
	}
	return f.FS.Rename(from, to)
}

// A follower has copied a compacted log, and truncates it at an offset that has no record.
func TestTruncationIntoGap(t *testing.T) {
	fsys := vfs.NewMem()
	d, l := faultLog(t, fsys, DefaultConfig())
	copyEpoch(t, l, 1, 10)
	copyAt(t, l, 20, 2, 5)
	must(t, l.TruncateTo(15, time.UnixMilli(0)))
	end := l.EndOffset()
	must(t, d.Close(1))
	if l = openAgain(t, fsys); l.EndOffset() != end {
		t.Errorf("the log ended at %d, and after a restart at %d", end, l.EndOffset())
	}
	copyEpoch(t, l, 3, 1)
}

// A log is emptied to start at its end, where it has a producer snapshot. Whenever the process is
// killed, the producers of the removed records must not stay without these records.
func TestKillWhileLogIsEmptied(t *testing.T) {
	for n, done := int64(0), false; !done; n++ {
		fsys := vfs.NewMem()
		d, l := faultLog(t, fsys, DefaultConfig())
		numbered(t, l, 10)
		must(t, d.Close(1))
		l = openAgain(t, fsys)
		last := fsys.Ops() + n
		fsys.SetFault(func(op vfs.Op) error {
			if op.N > last {
				return vfs.ErrPowerCut
			}
			return nil
		})
		done = l.TruncateFullyAndStartAt(10, kafka.NoOffset, time.UnixMilli(1000)) == nil
		fsys.SetFault(nil)
		_ = l.dir.Abandon()
		if l = openAgain(t, fsys); l.Size() == 0 && len(l.Producers()) > 0 {
			t.Errorf("killed after %d operations, the empty log has the producers %+v", n, l.Producers())
		}
	}
}

// Another log may write the recovery points while this one is emptied to start at a higher offset.
// Its old records that were never synced must not count as synced then.
func TestCheckpointWhileLogIsEmptied(t *testing.T) {
	mem := vfs.NewMem()
	fsys := &beforeRename{FS: mem}
	d := newDir(t, fsys)
	l, err := d.Create(faultPartition, kafka.TopicID{1}, DefaultConfig(), time.UnixMilli(0))
	must(t, err, mem.SyncDir("."))
	copySingles(t, l, 1, 5)
	must(t, l.Flush(5))
	copySingles(t, l, 1, 250)
	var crashed []*vfs.Mem
	fsys.call = func() {
		must(t, d.CheckpointRecoveryPoints())
		for seed := range uint64(20) {
			crashed = append(crashed, mem.Crash(rand.New(rand.NewPCG(seed, 0))))
		}
	}
	_ = l.TruncateFullyAndStartAt(1000, kafka.NoOffset, time.UnixMilli(0)) // the power fails meanwhile
	if len(crashed) == 0 {
		t.Fatal("no segment was renamed")
	}
	for _, m := range crashed {
		openAgain(t, m)
	}
}

// A log is truncated and refilled after its future copy has compared their epochs.
func TestTruncationDuringCopy(t *testing.T) {
	now := time.UnixMilli(1000)
	_, from := faultLog(t, vfs.NewMem(), DefaultConfig())
	fsys := &beforeRename{FS: vfs.NewMem()}
	l, err := newDir(t, fsys).CreateFuture(faultPartition, kafka.TopicID{1}, [16]byte{1}, DefaultConfig(), now)
	must(t, err)
	catchUp := func() {
		for done := false; !done; {
			_, done, _, err = l.CopyFrom(from, 1<<20, nil, now)
			must(t, err)
		}
	}
	copySingles(t, from, 1, 20)
	catchUp()
	must(t, l.PrepareTakeOver(), from.TruncateTo(15, now))
	fsys.call = func() { // while the copy is truncated to 15
		must(t, from.TruncateTo(10, now))
		copySingles(t, from, 3, 30)
	}
	catchUp()
	must(t, l.TakeOver(from))
	if same, err := l.Holds(from); !same || from.EndOffset() != 30 {
		t.Errorf("the moved log differs from the original, which ends at %d: %v", from.EndOffset(), err)
	}
}
