package storage

// A log directory has four checkpoint files. Each lists one offset per partition, by name.

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/vfs"
)

// CheckpointRecoveryPoints writes recovery-point-offset-checkpoint.
func (d *Dir) CheckpointRecoveryPoints() error {
	return d.checkpoint(recoveryPointsName, func(l *Log) (kafka.Offset, bool) { return max(l.trusted(), l.lostUpTo.Load()), true })
}

// CheckpointStartOffsets writes log-start-offset-checkpoint. It contains only start offsets that
// differ from the first segment's base offset.
func (d *Dir) CheckpointStartOffsets() error {
	return d.checkpoint(startOffsetsName, func(l *Log) (kafka.Offset, bool) {
		start := l.start.Load()
		return start, start > l.view.Load().segments[0].base
	})
}

// CheckpointHighWatermarks writes replication-offset-checkpoint. The caller must not hold any log's
// lock.
func (d *Dir) CheckpointHighWatermarks() error {
	if err := d.checkPresent(); err != nil {
		return err
	}
	return d.checkpoint(highWatermarksName, func(l *Log) (kafka.Offset, bool) { return l.hw.Load(), true })
}

// CheckpointCleanedOffsets writes cleaner-offset-checkpoint for the logs that have been cleaned.
func (d *Dir) CheckpointCleanedOffsets() error {
	return d.checkpoint(cleanerOffsetsName, func(l *Log) (kafka.Offset, bool) {
		o := l.cleaned.Load()
		return o, o >= 0
	})
}

func (d *Dir) checkpoint(name string, offset func(l *Log) (kafka.Offset, bool)) error {
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	if err := d.Err(); err != nil {
		return err
	}
	logs := d.All()
	entries := make([]checkpointEntry, 0, len(logs))
	written := make(map[kafka.TopicPartition]bool, len(logs))
	d.mu.Lock()
	if name == recoveryPointsName && d.metadata != nil {
		logs = append(logs[:len(logs):len(logs)], d.metadata)
	}
	d.mu.Unlock()
	for _, l := range logs {
		if o, ok := offset(l); ok {
			entries = append(entries, checkpointEntry{l.partition, o})
			written[l.partition] = true
		}
	}
	for _, e := range d.others(name) {
		entries = append(entries, e)
		written[e.partition] = true
	}
	content := encodeOffsets(entries)
	sum := sha256.Sum256(content)
	if d.sums[name] == sum {
		return nil // unchanged, as usual on an idle broker
	}
	delete(d.sums, name)
	if err := vfs.WriteFileAtomic(d.o.FS, d.path, name, content); err != nil {
		return d.fail(fmt.Errorf("write %s/%s: %w", d.path, name, err))
	}
	d.sums[name] = sum
	if name == recoveryPointsName {
		d.mu.Lock()
		d.written = written
		d.mu.Unlock()
	}
	return nil
}

// trusted returns the recovery point to checkpoint. It never lies beyond a segment with unsynced
// indexes.
func (l *Log) trusted() kafka.Offset {
	o := l.recovery.Load()
	segments := l.view.Load().segments
	for i := len(segments) - 2; i >= 0; i-- {
		if segments[i].indexUnsynced.Load() {
			o = min(o, segments[i].base)
		} else if segments[i].base < o {
			break
		}
	}
	return o
}

// others returns a checkpoint's entries for partitions without open logs, either because they
// haven't been opened yet or because opening them failed.
func (d *Dir) others(name string) (out []checkpointEntry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for tp, o := range d.loaded[name] {
		if d.logs[tp] == nil && d.futures[tp] == nil && (d.metadata == nil || tp != d.metadata.partition) {
			out = append(out, checkpointEntry{tp, o})
		}
	}
	slices.SortFunc(out, func(a, b checkpointEntry) int { return comparePartitions(a.partition, b.partition) })
	return out
}

// forget removes the checkpoint entries of an earlier log with the same name, to prevent them from
// being applied to a new one.
func (d *Dir) forget(p kafka.TopicPartition) error {
	d.mu.Lock()
	stale := d.written[p]
	for _, offsets := range d.loaded {
		delete(offsets, p)
	}
	delete(d.refused, p)
	d.mu.Unlock()
	if !stale {
		return nil
	}
	return errors.Join(d.CheckpointRecoveryPoints(), d.CheckpointStartOffsets(), d.CheckpointHighWatermarks(), d.CheckpointCleanedOffsets())
}
