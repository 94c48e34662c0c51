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

var checkpointNames = [...]string{recoveryPointsName, startOffsetsName, highWatermarksName, cleanerOffsetsName}

// staleEntry is a partition that a checkpoint file may still list although its log is gone.
type staleEntry struct {
	file      string
	partition kafka.TopicPartition
}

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
// mu.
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
	stale := d.staleIn(name) // before the logs are listed, so that none of these is among them
	d.mu.Lock()              // for both lists, or a log that is being opened could be in neither
	logs, others := d.allLocked(), d.othersLocked(name)
	if name == recoveryPointsName && d.metadata != nil {
		logs = append(logs[:len(logs):len(logs)], d.metadata)
	}
	d.mu.Unlock()
	entries := make([]checkpointEntry, 0, len(logs))
	for _, l := range logs {
		if o, ok := offset(l); ok {
			entries = append(entries, checkpointEntry{l.partition, o})
		}
	}
	content := encodeOffsets(append(entries, others...))
	// On an idle broker, the content is usually unchanged.
	if sum := sha256.Sum256(content); d.sums[name] != sum {
		delete(d.sums, name)
		if err := vfs.WriteFileAtomic(d.o.FS, d.path, name, content); err != nil {
			return d.fail(fmt.Errorf("write %s/%s: %w", d.path, name, err))
		}
		d.sums[name] = sum
	}
	if name == recoveryPointsName {
		for _, l := range logs {
			l.listed.Store(true)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range stale {
		delete(d.stale, e)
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

// othersLocked returns a checkpoint's entries for partitions without open logs, either because they
// haven't been opened yet or because opening them failed.
func (d *Dir) othersLocked(name string) (out []checkpointEntry) {
	for tp, o := range d.loaded[name] {
		if d.logs[tp] == nil && d.futures[tp] == nil && (d.metadata == nil || tp != d.metadata.partition) {
			out = append(out, checkpointEntry{tp, o})
		}
	}
	slices.SortFunc(out, func(a, b checkpointEntry) int { return comparePartitions(a.partition, b.partition) })
	return out
}

// markStaleLocked notes that the checkpoint files may still list a log that has left the directory.
// Each file loses the entry when it is next written.
func (d *Dir) markStaleLocked(l *Log) {
	for _, name := range checkpointNames {
		if name != cleanerOffsetsName || l.cleaned.Load() >= 0 { // no timer writes that file
			d.stale[staleEntry{name, l.partition}] = true
		}
	}
}

// staleIn returns the stale entries of one file.
func (d *Dir) staleIn(name string) (out []staleEntry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for e := range d.stale { // any order
		if e.file == name {
			out = append(out, e)
		}
	}
	return out
}

// forget removes the checkpoint entries of an earlier log with the same name, to prevent them from
// being applied to a new one.
func (d *Dir) forget(p kafka.TopicPartition) error {
	stale := false
	d.mu.Lock()
	for _, name := range checkpointNames {
		_, loaded := d.loaded[name][p]
		stale = stale || loaded || d.stale[staleEntry{name, p}]
		delete(d.loaded[name], p)
	}
	delete(d.refused, p)
	d.mu.Unlock()
	if !stale {
		return nil
	}
	return errors.Join(d.CheckpointRecoveryPoints(), d.CheckpointStartOffsets(), d.CheckpointHighWatermarks(), d.CheckpointCleanedOffsets())
}
