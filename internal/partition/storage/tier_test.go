package storage

import (
	"errors"
	"testing"
	"time"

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
