package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
)

// ForgetRecoveryPoint removes a partition's line from recovery-point-offset-checkpoint, if there is
// one. It is only meant for tools that replace a log, and the directory must not be open.
func ForgetRecoveryPoint(fsys vfs.FS, dir string, p kafka.TopicPartition) error {
	name := dir + "/" + logfile.RecoveryPointsFile
	b, err := fsys.ReadFile(name, logfile.MaxCheckpointSize)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	offsets, err := logfile.DecodeOffsets(b)
	if err != nil {
		return logfile.Corrupt(name, err)
	}
	if _, ok := offsets[p]; !ok {
		return nil
	}
	var rest []logfile.CheckpointEntry
	for q, offset := range offsets { // any order because they are sorted below
		if q != p {
			rest = append(rest, logfile.CheckpointEntry{Partition: q, Offset: offset})
		}
	}
	slices.SortFunc(rest, func(a, b logfile.CheckpointEntry) int { return comparePartitions(a.Partition, b.Partition) })
	return vfs.WriteFileAtomic(fsys, dir, logfile.RecoveryPointsFile, logfile.EncodeOffsets(rest))
}
