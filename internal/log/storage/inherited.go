package storage

// After a failed sync, Linux keeps the pages in its cache, but marks them as clean. The next sync
// succeeds, and writes nothing. So if a process ends after such an error and starts again without a
// reboot, its recovery finds intact batches that no disk has. They disappear when the cache is
// emptied, perhaps weeks later. See Rebello et al., "Can Applications Recover from fsync Failures?"
// (USENIX ATC 2020).
//
// A process can't know whether its predecessor has seen such an error. That may have been Kafka, or
// it may have been killed during the sync. So unless the machine has rebooted (boot.go), all that
// recovery finds above the recovery point counts as synced only after it has been written again:
//
//   - the batches, and the indexes of their segments;
//   - the producer snapshots;
//   - partition.metadata, unless some records were synced (writeTopicIDAgain);
//   - the names in the log's directory, which only need a sync.
//
// All other files get their names only after their sync has succeeded.
//
// Doing that in recovery would make a start wait for the disk. Instead, the background work does it
// right after the start, and each sync first does what is left. If the cache has dropped a lost
// page by then, the batch fails its check. The log then fails, and its next recovery ends it there.

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// inheritedWrites lists what an earlier process has written, and this one has yet to write again.
// Log.flushing guards it.
type inheritedWrites struct {
	tails     []inheritedTail // ascending
	snapshots []kafka.Offset
}

// inheritedTail is a recovered segment. Its batches between the two positions are left, and so are
// its indexes.
type inheritedTail struct {
	segment  *segment.Segment
	from, to int64
}

// writeAgainStep is how many bytes WriteAgain writes at a time. A truncation waits for that, which
// takes a few milliseconds.
const writeAgainStep = 4 << 20

// inheritTail notes that recovery has read a segment up to its size, and that the batches from a
// position on aren't known to be synced.
func (l *opening) inheritTail(s *segment.Segment, from int64) {
	if l.dir.boot.rebooted() {
		return
	}
	readBefore := func(t inheritedTail) bool { return t.segment == s }
	l.inherited.tails = append(slices.DeleteFunc(l.inherited.tails, readBefore), inheritedTail{s, from, s.Size()})
}

// inheritSmallFiles notes which of the other files may not be synced, at the end of a recovery.
func (l *opening) inheritSmallFiles() {
	// Snapshots below the recovery point were synced before it advanced past them.
	i, _ := slices.BinarySearch(l.snapshots.offsets, l.recoveryPoint)
	l.snapshots.unsynced = slices.Clone(l.snapshots.offsets[i:])
	if l.dir.boot.rebooted() {
		return
	}
	l.inherited.snapshots = slices.Clone(l.snapshots.unsynced)
	if neverFlushed := l.recoveryPoint <= l.segments[0].Base; neverFlushed {
		l.newDir.Store(true)
	}
	l.namesDirty.Store(true)
}

// truncated drops the bytes that a segment no longer has.
func (w *inheritedWrites) truncated(s *segment.Segment) {
	for i := range w.tails {
		if t := &w.tails[i]; t.segment == s {
			t.from, t.to = min(t.from, s.Size()), min(t.to, s.Size())
		}
	}
}

func (w *inheritedWrites) done() bool { return len(w.tails) == 0 && len(w.snapshots) == 0 }

// WriteAgain writes the next few megabytes of what recovery has found above the recovery point to
// the same place. It reports whether there is more. It doesn't sync. On a file system that copies
// on write, it may lack space. That error isn't final.
func (l *Log) WriteAgain() (more bool, _ error) {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if l.inherited.done() || l.isClosed() || l.Err() != nil {
		return false, nil
	}
	err := l.writeNextAgain(writeAgainStep)
	if err != nil && !vfs.NoSpace(err) {
		return false, l.fail(err)
	}
	return !l.inherited.done(), err
}

// writeAllAgain must precede each sync that moves the recovery point. The caller holds flushing.
func (l *Log) writeAllAgain() error {
	for !l.inherited.done() {
		if err := l.writeNextAgain(math.MaxInt64); err != nil {
			return err
		}
	}
	return nil
}

// writeNextAgain writes about limit bytes of the oldest segment, or else the snapshots.
func (l *Log) writeNextAgain(limit int64) error {
	w := &l.inherited
	if len(w.tails) == 0 {
		for _, offset := range w.snapshots {
			if err := l.snapshots.writeAgain(offset); err != nil {
				return fmt.Errorf("write a producer snapshot of %v again: %w", l.partition, err)
			}
		}
		*w = inheritedWrites{}
		return nil
	}
	t, v := &w.tails[0], l.view.Load()
	if removed := v.segments[v.floor(t.segment.Base)] != t.segment; removed {
		w.tails = w.tails[1:]
		return nil
	}
	var err error
	if t.from < t.to {
		t.from, err = t.segment.WriteBatchesAgain(t.from, t.to, limit)
	} else if err = t.segment.WriteIndexesAgain(); err == nil {
		w.tails = w.tails[1:]
	}
	if err != nil {
		l.Health().SuspectFile(err) // the repair then takes even an idle replica out of service
		return fmt.Errorf("write the records of %v again that were not synced before the start: %w", l.partition, err)
	}
	return nil
}

// writeTopicIDAgain writes partition.metadata from memory, if it exists.
func (l *Log) writeTopicIDAgain(path string, sync bool) error {
	if l.TopicID().IsZero() {
		return nil
	}
	f, err := l.fs.Open(path+"/"+logfile.PartitionMetadataFile, vfs.ReadWrite)
	if err != nil {
		return logfile.UnlessNotExist(err)
	}
	content := logfile.EncodePartitionMetadata(l.TopicID())
	if _, err = f.WriteAt(content, 0); err == nil {
		err = f.Truncate(int64(len(content)))
	}
	if err == nil && sync {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
