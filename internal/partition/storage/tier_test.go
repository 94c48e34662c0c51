package storage

import (
	"errors"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/highwater/highwater/internal/vfs"
)

// A lost snapshot gets replaced, perhaps by an empty one. So a failed read must not count as lost.
func TestUnreadSnapshotIsNotLost(t *testing.T) {
	c, disk := DefaultConfig(), vfs.NewMem()
	c.Tier.Mode = TierOn
	_, l := faultLog(t, disk, c)
	if err := l.Tier().StartAfter(&Prefix{End: 10, lacksProducers: true}, time.UnixMilli(1)); err != nil {
		t.Fatal(err)
	}
	disk.SetFault(func(vfs.Op) error { return vfs.ErrNoDescriptors })
	if lacks, err := l.Tier().LacksProducers(); lacks || !errors.Is(err, vfs.ErrNoDescriptors) {
		t.Errorf("without descriptors: %t, %v", lacks, err)
	}
	disk.SetFault(nil)
	if lacks, err := l.Tier().LacksProducers(); !lacks || err != nil {
		t.Errorf("without the file: %t, %v", lacks, err)
	}
}

func TestCarriedCheckHoldsNoView(t *testing.T) {
	c := DefaultConfig()
	c.Tier.Mode = TierOn
	_, l := faultLog(t, vfs.NewMem(), c)
	old := weak.Make(l.view.Load())
	if err := errors.Join(l.Tier().checkCarried(0), l.Tier().StartAfter(&Prefix{End: 10}, time.UnixMilli(1))); err != nil {
		t.Fatal(err)
	}
	runtime.GC()
	if old.Value() != nil {
		t.Error("the deleted segments are still in memory")
	}
	runtime.KeepAlive(l)
}

// The copy of a log that has lost its epochs still has its remote records, even if tiering is off.
func TestPrefixWithoutEpochsIsRemote(t *testing.T) {
	_, l := faultLog(t, vfs.NewMem(), DefaultConfig())
	if err := l.Tier().StartAfter(&Prefix{End: 10}, time.UnixMilli(1)); err != nil || !l.Tier().HasRemoteOnly() {
		t.Errorf("the log has no remote records: %v", err)
	}
}
