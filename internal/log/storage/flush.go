package storage

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
)

// Flush makes everything below upTo durable and moves the recovery point at least that far. It
// waits for the disk, so don't call it while holding the replica's lock. Appends and reads can
// continue during that time. Concurrent calls share a sync: a call that had to wait for another one
// usually finds its work done.
//
// For the active segment, Flush syncs only the .log, and the header index and the transaction index
// if they have grown. Recovery can rebuild the rest and verifies it in every segment that ends at
// or above the recovery point (resume.go). However, an index that was truncated is synced once
// because its old entries must not reappear.
func (l *Log) Flush(upTo kafka.Offset) error { return l.flush(upTo, math.MaxInt64) }

// flush is Flush, but it doesn't raise the recovery point above limit.
func (l *Log) flush(upTo, limit kafka.Offset) error {
	if upTo <= l.recovery.Load() && !l.view.Load().sealedUnsynced() {
		return l.Err()
	}
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if upTo <= l.recovery.Load() && !l.view.Load().sealedUnsynced() {
		return l.Err()
	}
	l.mu.Lock()
	if err := l.writableLocked(); err != nil {
		l.mu.Unlock()
		return err
	}
	v := l.view.Load()
	active := v.active()
	end, path, snapshots := active.Next(), l.path, l.snapshots.unsynced
	segments := v.unsynced(l.recovery.Load())
	l.snapshots.unsynced = nil
	log := active // the segment that only needs its .log synced
	if active.IndexUnsynced.Swap(false) {
		log = nil
	}
	l.mu.Unlock()
	err := l.writeAllAgain()
	if err == nil {
		flushed := l.dir.timeFlush()
		err = l.syncSegments(path, segments, log, snapshots)
		flushed()
	}
	if err == nil {
		err = l.list.extend(active.Base)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.snapshots.unsynced = append(snapshots, l.snapshots.unsynced...)
		if l.closed != nil {
			return l.closed // the directory was deleted concurrently
		}
		return l.fail(err)
	}
	for _, s := range segments {
		if s != active { // it may have rolled in the meantime
			s.IndexUnsynced.Store(false)
		}
	}
	l.startOnDisk.deleting.Store(false)
	if slices.Contains(segments, active) {
		l.anchored.Store(true)
	}
	l.recovery.Store(max(l.recovery.Load(), min(end, limit)))
	l.endEarlierCopyLocked()
	return nil
}

// FlushAt is like Flush, but for background work. It also records the time, for flush.ms.
func (l *Log) FlushAt(now time.Time) error {
	l.lastFlush.Store(&now)
	return l.Flush(l.EndOffset())
}

// PrepareRoll does the syncs that a log's first roll needs, so that no append has to wait for them.
// It syncs no records.
func (l *Log) PrepareRoll() error {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if l.firstRollReady.Swap(true) || l.isClosed() || l.Err() != nil || len(l.view.Load().segments) > 1 {
		return nil
	}
	err := l.syncSegments(l.path, nil, nil, nil)
	if err == nil && !l.listed.Load() {
		err = l.dir.checkpoints.WriteRecoveryPoints()
	}
	if err == nil {
		err = l.beginList()
	}
	if err != nil && !l.isClosed() {
		return l.fail(err)
	}
	return nil
}

// unsynced returns the segments with data above the recovery point, and the sealed ones
// with unsynced indexes.
func (v *view) unsynced(recovery kafka.Offset) []*segment.Segment {
	var out []*segment.Segment
	for i, s := range v.segments {
		end := v.active().Next()
		if i < len(v.segments)-1 {
			end = v.segments[i+1].Base
		}
		if (end > recovery && s.Size() > 0) || s.IndexUnsynced.Load() {
			out = append(out, s)
		}
	}
	return out
}

// FlushDue reports whether the log needs a Flush: a segment has rolled, an earlier copy can go, or
// flush.ms has passed and there is something to sync.
func (l *Log) FlushDue(now time.Time) bool {
	if l.view.Load().sealedUnsynced() || (l.EarlierCopyEnd() != 0 && l.EndOffset() >= l.earlier.goal.Load()) {
		return true
	}
	interval := l.config.Load().FlushInterval
	if interval == Never || l.EndOffset() <= l.recovery.Load() {
		return false
	}
	since := now.Sub(*l.lastFlush.Load())
	return since >= interval || since < 0 // a time without a monotonic reading can go back
}

// sealedUnsynced reports whether a segment has rolled since the last Flush.
func (v *view) sealedUnsynced() bool {
	// Flush syncs all of them, so any unsynced one is near the end.
	for i := len(v.segments) - 2; i >= 0 && i >= len(v.segments)-3; i-- {
		if v.segments[i].IndexUnsynced.Load() {
			return true
		}
	}
	return false
}

// syncSegments syncs segments and the small files. It syncs the indexes of all segments except
// active, which may be nil.
func (l *Log) syncSegments(path string, segments []*segment.Segment, active *segment.Segment, snapshots []kafka.Offset) error {
	for _, s := range segments {
		err := s.File.Sync()
		switch {
		case err != nil:
		case s != active:
			err = s.SyncIndexes()
		default:
			err = s.SyncTrustedIndexes()
		}
		if err != nil && !(logfile.IsNotExist(err) && s.IsGone()) {
			return err
		}
	}
	for _, o := range snapshots {
		if err := l.snapshots.sync(path, o); err != nil {
			return err
		}
	}
	if err := l.syncNames(path); err != nil {
		return err
	}
	return l.epochs.write(l.fs, path, l.EndOffset())
}

// syncNames makes the log's directory, its topic id and the names of its files durable.
func (l *Log) syncNames(path string) error {
	if l.newDir.Load() {
		if err := l.syncNewDir(path); err != nil {
			return err
		}
		l.newDir.Store(false)
	}
	if l.namesDirty.Load() {
		l.namesSyncing.Store(true)
		defer l.namesSyncing.Store(false)
		l.namesDirty.Store(false)
		if err := l.fs.SyncDir(path); err != nil {
			l.namesDirty.Store(true)
			return fmt.Errorf("sync directory %s: %w", path, err)
		}
	}
	return nil
}

// syncNewDir makes the directory name and the topic id of a new log durable.
func (l *Log) syncNewDir(path string) error {
	if err := l.writeTopicIDAgain(path, true); err != nil {
		return err
	}
	l.namesDirty.Store(true)
	return l.dir.syncNames()
}

// Close writes the producer snapshot and the buffered index entries, syncs everything and closes
// the log, which is then clean. If the log was opened cleanly and nothing was appended, there is
// nothing to write.
func (l *Log) Close() error { return l.closeBy(l.finishLocked) }

// closeBy calls finish and closes the log, skipping finish if the log has already failed.
func (l *Log) closeBy(finish func() error) error {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed != nil {
		return nil
	}
	l.Health().saveRemovedLocked()
	err := l.Err()
	if err == nil {
		l.unmarkEarlyAcksLocked()
		if err = finish(); err != nil {
			err = l.fail(err)
		}
	}
	cerr := l.shutLocked(ErrClosed)
	if cerr != nil && l.unsettled != nil { // unsynced data may be lost
		l.unsettled, cerr = nil, l.fail(cerr)
	}
	return errors.Join(err, cerr)
}

// finishLocked makes everything in memory durable.
func (l *Log) finishLocked() error {
	segments, err := l.settleLocked()
	if err != nil {
		return err
	}
	if err := l.syncSegments(l.path, segments, nil, l.snapshots.unsynced); err != nil {
		return err
	}
	l.snapshots.unsynced = nil
	l.settled(segments)
	return l.list.extend(l.view.Load().active().Base)
}

// settleLocked writes everything that is only in memory to the files, except for indexes and leader
// epochs, which are written when they are synced. It returns the segments that need a sync.
func (l *Log) settleLocked() ([]*segment.Segment, error) {
	if err := l.writeAllAgain(); err != nil {
		return nil, err
	}
	v := l.view.Load()
	s := v.active()
	end := s.Next()
	trimmed, err := s.Settle()
	if err != nil {
		return nil, err
	}
	l.producers.End = max(l.producers.End, end)
	if err := l.snapshots.takeLocked(l.producers); err != nil {
		return nil, err
	}
	segments := v.unsynced(l.recovery.Load())
	if (s.Dirty() || trimmed) && (len(segments) == 0 || segments[len(segments)-1] != s) {
		segments = append(segments, s)
	}
	return segments, nil
}

// settled records that a closed log is fully synced.
func (l *Log) settled(segments []*segment.Segment) {
	for _, seg := range segments {
		seg.IndexUnsynced.Store(false)
	}
	l.startOnDisk.deleting.Store(false)
	l.recovery.Store(max(l.recovery.Load(), l.EndOffset()))
	l.endEarlierCopyLocked()
}

// shutLocked closes the files. Later uses fail with reason.
func (l *Log) shutLocked(reason error) error {
	l.closed = reason
	var errs []error
	for _, s := range l.view.Load().segments {
		errs = append(errs, s.Close(reason))
	}
	for _, r := range l.removals.files {
		if r.File != nil {
			_ = r.File.Forget(reason) // the file is deleted
		}
	}
	return errors.Join(errs...)
}
