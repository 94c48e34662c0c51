package storage

// The log start offset moves in memory. It is stored once the checkpoint has it, or once the
// segments below it are gone. Storing it syncs no records: a log that ends below its stored start
// after a power failure has lost only deleted ones there, and begins again at that start.

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/record"
)

// storedStart is what a log knows about its start on the disk.
type storedStart struct {
	// checkpointed is the start at the last write of the checkpoint, with or without a line.
	checkpointed atomic.Int64
	// deleting is set while a crash may bring back segments that have left the view. A sync of
	// the log's directory ends that.
	deleting atomic.Bool
	// kept is the start to store during AppendCopyAtStart, and otherwise 0.
	kept atomic.Int64
}

// StoredStartOffset returns the offset below which no crash brings records back. It is at most
// LogStartOffset. Checkpoints.WriteStartOffsets raises it to that.
func (l *Log) StoredStartOffset() kafka.Offset {
	start := l.start.Load()
	return min(start, max(l.startOnDisk.checkpointed.Load(), l.startOfSegments()))
}

// startOfSegments returns the start that the files prove without a line in the checkpoint.
func (l *Log) startOfSegments() kafka.Offset {
	first := l.view.Load().segments[0].Base // before deleting, which is set before the view changes
	if l.startOnDisk.deleting.Load() || l.Tier().On() || l.tier.marked.Load() {
		return 0
	}
	return first
}

// startLine returns the start for the checkpoint, and whether it needs a line.
func (l *Log) startLine() (kafka.Offset, bool) {
	kept := l.startOnDisk.kept.Load()
	start := max(kept, l.start.Load())
	return start, kept > 0 || start > l.startOfSegments() || l.Tier().On() || l.tier.marked.Load()
}

// AppendCopyAtStart is AppendCopy for an empty log that doesn't end where the first batch begins.
// The log restarts at that batch. If its start offset lies within the batch, the records below that
// stay deleted, also after a crash during the call.
func AppendCopyAtStart(l *Log, v *record.Validated, from border.Source, now time.Time) (Appended, error) {
	first, start := v.Batches[0].FirstOffset, l.LogStartOffset()
	if first < start {
		l.startOnDisk.kept.Store(start)
	}
	var a Appended
	err := l.TruncateFullyAndStartAt(first, kafka.NoOffset, now)
	if err == nil {
		a, err = l.AppendCopy(v, from, now)
	}
	restored := l.checkpointLowered(func() error {
		if first < start && start <= l.EndOffset() {
			l.hw.Store(max(l.hw.Load(), start))
			l.advanceStartLocked(start)
		}
		l.startOnDisk.kept.Store(0)
		return nil
	})
	return a, cmp.Or(err, restored)
}
