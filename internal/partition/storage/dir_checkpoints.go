package storage

// This file decides when a directory's checkpoints are written. Their state is in checkpoints.go.

import (
	"cmp"
	"errors"

	"github.com/highwater/highwater/internal/kafka"
)

// CheckpointRecoveryPoints writes recovery-point-offset-checkpoint.
func (d *Dir) CheckpointRecoveryPoints() error { return d.checkpoint(recoveryPoints) }

// CheckpointStartOffsets writes log-start-offset-checkpoint. It contains only start offsets that
// differ from the first segment's base offset.
func (d *Dir) CheckpointStartOffsets() error { return d.checkpoint(startOffsets) }

// CheckpointHighWatermarks writes replication-offset-checkpoint. The caller must not hold any log's
// mu.
func (d *Dir) CheckpointHighWatermarks() error { return d.checkpoint(highWatermarks) }

// CheckpointMovedHighWatermarks is for a timer. It visits no log unless a high watermark has moved.
func (d *Dir) CheckpointMovedHighWatermarks() error {
	if !d.checkpoints.highWatermarksDue() {
		return cmp.Or(d.checkPresent(), d.Err())
	}
	return d.checkpoint(highWatermarks)
}

// CheckpointCleanedOffsets writes cleaner-offset-checkpoint for the logs that have been cleaned.
func (d *Dir) CheckpointCleanedOffsets() error { return d.checkpoint(cleanedOffsets) }

func (d *Dir) checkpoint(kind checkpointKind) error {
	if kind == highWatermarks { // a timer writes them often
		if err := d.checkPresent(); err != nil {
			return err
		}
	}
	return d.checkpoints.write(kind, d)
}

// forget removes the checkpoint entries of an earlier log with the same name, to prevent them from
// being applied to a new one.
func (d *Dir) forget(p kafka.TopicPartition) error {
	onDisk := d.checkpoints.forget(p)
	d.mu.Lock()
	delete(d.refused, p)
	d.mu.Unlock()
	if !onDisk {
		return nil
	}
	var errs []error
	for kind := range checkpointKinds {
		errs = append(errs, d.checkpoint(kind))
	}
	return errors.Join(errs...)
}

// trusted returns the recovery point to checkpoint. It never lies beyond the end of a segment with
// unsynced indexes, so recovery checks them. A lower value would make recovery take damage in the
// synced records for a torn write.
func (l *Log) trusted() kafka.Offset {
	o := l.recovery.Load()
	segments := l.view.Load().segments
	for i := len(segments) - 2; i >= 0; i-- {
		if segments[i].indexUnsynced.Load() {
			o = min(o, segments[i+1].base)
		} else if segments[i].base < o {
			break
		}
	}
	return o
}

// hasCheckpoints is false for the metadata log, which has only a recovery point.
func (l *Log) hasCheckpoints() bool { return l.partition.Topic != kafka.ClusterMetadataTopic }

// checkpointLowered calls changeLocked, and then writes each checkpoint whose offset went down.
func (l *Log) checkpointLowered(changeLocked func() error) error {
	offsets := func() (o [checkpointKinds]kafka.Offset) {
		o[recoveryPoints] = l.recovery.Load()
		if l.hasCheckpoints() {
			o[startOffsets], o[highWatermarks], o[cleanedOffsets] = l.start.Load(), l.hw.Load(), l.cleaned.Load()
		}
		return o
	}
	l.mu.Lock()
	before, err := offsets(), l.writableLocked()
	if err == nil {
		err = changeLocked()
	}
	after := offsets()
	l.mu.Unlock()
	for kind := range checkpointKinds {
		if err == nil && after[kind] < before[kind] {
			err = l.dir.checkpoint(kind)
		}
	}
	return err
}
