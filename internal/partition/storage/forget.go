package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/vfs"
)

// ForgetRecoveryPoint removes a partition's line from recovery-point-offset-checkpoint, if there is
// one. It is only meant for tools that replace a log, and the directory must not be open.
func ForgetRecoveryPoint(fsys vfs.FS, dir string, p kafka.TopicPartition) error {
	name := dir + "/" + recoveryPointsName
	b, err := fsys.ReadFile(name, maxCheckpointSize)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	offsets, err := decodeOffsets(b)
	if err != nil {
		return Corrupt(name, err)
	}
	if _, ok := offsets[p]; !ok {
		return nil
	}
	var rest []checkpointEntry
	for q, offset := range offsets { // any order because they are sorted below
		if q != p {
			rest = append(rest, checkpointEntry{q, offset})
		}
	}
	slices.SortFunc(rest, func(a, b checkpointEntry) int { return comparePartitions(a.partition, b.partition) })
	return vfs.WriteFileAtomic(fsys, dir, recoveryPointsName, encodeOffsets(rest))
}
