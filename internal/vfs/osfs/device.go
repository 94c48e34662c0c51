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
	statFiles sync.Map // by directory
}

// Find looks up the device of a directory, which may wait for the disk. Network file systems, Btrfs
// and ZFS have none.
func (d *Devices) Find(dir string) {
	var st unix.Stat_t
	if unix.Stat(dir, &st) == nil {
		dev := uint64(st.Dev)
		d.statFiles.Store(dir, fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(dev), unix.Minor(dev)))
	}
}

// Bytes returns how much a directory's device has read and written for all programs, or 0 if that
// is unknown. It doesn't wait for the disk.
func (d *Devices) Bytes(dir string) (read, written uint64) {
	file, found := d.statFiles.Load(dir)
	if !found {
		return 0, 0
	}
	text, err := os.ReadFile(file.(string))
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
