package diskfault

import (
	"time"

	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/vfs"
)

// Reserve is the highwater.log.dir.reserve.bytes of Options.
const Reserve = 8 << 10

// Options returns the options of a directory, with a reserve if its disk fills up. A write that has
// used up the reserve file can't wait in a model, so a few bytes become free at once.
func Options(fsys vfs.FS, disk *vfs.Mem, fills bool) storage.Options {
	o := storage.Options{FS: fsys, Files: storage.NewFiles(fsys, 100), ProducerExpiration: time.Hour}
	if !fills {
		return o
	}
	o.Reserve = Reserve
	o.Files.SetSpaceWait(func(_ string, _ error, waits int) bool {
		Fill(disk, 256<<waits)
		return waits < 12 // an injected error ignores the free space
	})
	return o
}

// Fill lets another program take all but some bytes of a disk, unless that has lost power.
func Fill(disk *vfs.Mem, free int64) {
	disk.SetCapacity(0)
	if total, unused, err := disk.Space("/"); err == nil {
		disk.SetCapacity(max(total-unused+free, 1))
	}
}
