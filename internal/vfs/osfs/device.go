package osfs

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Devices reads Linux's counters of the block devices that directories are on. The zero value is
// ready, and safe for concurrent use.
type Devices struct {
	found sync.Map // a device for each directory
}

type device struct {
	id       uint64
	withheld int64
}

// Find looks up the device of a directory, which may wait for the disk. Network file systems, Btrfs
// and ZFS have none.
func (d *Devices) Find(dir string) {
	var st unix.Stat_t
	var space unix.Statfs_t
	if unix.Stat(dir, &st) == nil && unix.Statfs(dir, &space) == nil {
		d.found.Store(dir, device{uint64(st.Dev), (int64(space.Bfree) - int64(space.Bavail)) * blockSize(&space)})
	}
}

// FileSystem returns the number of a directory's file system, or 0, and the free bytes there that
// only root may use. It doesn't wait for the disk.
func (d *Devices) FileSystem(dir string) (id uint64, withheld int64) {
	found, _ := d.found.Load(dir)
	dev, _ := found.(device)
	return dev.id, max(dev.withheld, 0)
}

// Bytes returns how much a directory's device has read and written for all programs, or 0 if that
// is unknown. It doesn't wait for the disk.
func (d *Devices) Bytes(dir string) (read, written uint64) {
	id, _ := d.FileSystem(dir)
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(id), unix.Minor(id)))
	if err != nil {
		return 0, 0
	}
	return deviceBytes(string(text))
}

func deviceBytes(stat string) (read, written uint64) {
	const sectorsRead, sectorsWritten, sectorSize = 2, 6, 512
	fields := strings.Fields(stat)
	if len(fields) <= sectorsWritten {
		return 0, 0
	}
	read, readErr := strconv.ParseUint(fields[sectorsRead], 10, 64)
	written, writtenErr := strconv.ParseUint(fields[sectorsWritten], 10, 64)
	if readErr != nil || writtenErr != nil {
		return 0, 0
	}
	return read * sectorSize, written * sectorSize
}
