package storage

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/vfs"
)

// After DeleteRecords, the leader epochs may reach the disk before the new log start does. A crash
// then brings the records back, and they need their epoch again.
func TestEpochsOfRecordsThatReturn(t *testing.T) {
	fsys := vfs.NewMem()
	d, l := faultLog(t, fsys, deletionConfig())
	numbered(t, l, 12)
	old, _ := l.LatestEpoch()
	path := l.path
	err := errors.Join(l.AssignEpoch(old+2, 12), l.Flush(12))
	if _, e := l.AdvanceStartOffset(12); errors.Join(err, e) != nil {
		t.Fatal(err, e)
	}
	if err := errors.Join(d.CheckpointRecoveryPoints(), d.Abandon()); err != nil {
		t.Fatal(err)
	}
	if err := vfs.WriteFileAtomic(fsys, path, epochsName, encodeEpochs(l.epochs.entries)); err != nil {
		t.Fatal(err)
	}
	l, offsets := restarted(t, fsys, deletionConfig())
	if len(offsets) != 12 {
		t.Fatalf("the log has the offsets %v, want all 12", offsets)
	}
	if e := l.epochs.entries; len(e) == 0 || e[0].Epoch != old || e[0].Start != 0 {
		t.Errorf("the epochs are %v, want epoch %d from offset 0", e, old)
	}
}
