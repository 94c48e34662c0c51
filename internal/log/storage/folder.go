package storage

import (
	"fmt"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// folder is a partition's directory. A Log shares it with the parts that have files there.
type folder struct {
	fs        vfs.FS
	partition kafka.TopicPartition
	path      string // changes under Log.mu when the directory is renamed
	// namesDirty is set if the names in the directory have changed since the last sync.
	namesDirty atomic.Bool
}

// ensureFile creates an empty file at a path in the directory, unless there is a file already.
func (f *folder) ensureFile(path string) error {
	_, err := segment.SizeOrCreate(f.fs, path, func() { f.namesDirty.Store(true) })
	return err
}

// writeMark durably creates an empty file that is named after an offset; see missing.go.
func (f *folder) writeMark(offset kafka.Offset, suffix string) error {
	err := f.ensureFile(f.path + "/" + logfile.SegmentName(offset, suffix))
	if err == nil {
		err = f.fs.SyncDir(f.path)
	}
	if err != nil {
		return fmt.Errorf("mark the missing records of %v: %w", f.partition, err)
	}
	return nil
}

// removeMark removes a file of writeMark, if it exists. It doesn't sync the directory.
func (f *folder) removeMark(offset kafka.Offset, suffix string) error {
	f.namesDirty.Store(true)
	return logfile.UnlessNotExist(f.fs.Remove(f.path + "/" + logfile.SegmentName(offset, suffix)))
}
