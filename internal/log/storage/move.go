package storage

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/logfile"
)

// A replica can move to another log directory while it is in use. The target directory gets a
// future log, in a directory with the suffix -future. Package logmove appends the
// records of the current log to it, until it has caught up. Then, while appends are blocked,
// TakeOver renames the future log to the partition's name. The old log is renamed to …-delete only
// after that rename is durable.
//
// Only the move changes a future log. The cleaner and retention leave it alone, because it must
// have the same batches as the current log, and because its directory is about to be renamed.
//
// A power failure can leave one of these states:
//
//   - Before the renames, there is a complete current log and a future log. Copying resumes at the
//     end of the future log.
//   - Between the renames, two logs have the partition's name. One of them contains everything that
//     the other contains. The caller that opens both compares them with logmove.Holds.
//   - After the renames, there is only the new log.
//
// Kafka performs the same steps in the same order. Unlike Kafka's, a future log here has only
// caught up when all of it was read again and compared with the current log.

// CreateFuture creates an empty log for a replica that will move into this directory. unique
// becomes part of the directory name.
func (d *Dir) CreateFuture(p kafka.TopicPartition, id kafka.TopicID, unique [16]byte, c Config, now time.Time) (*Log, error) {
	l := d.newLog(p, d.path+"/"+logfile.FutureDir(p, unique), c)
	l.future = true
	return d.create(l, id, now)
}

// FutureNameFits reports whether the name of the partition's future directory is short enough for a
// file system.
func FutureNameFits(p kafka.TopicPartition) bool { return len(logfile.FutureDir(p, [16]byte{})) <= 255 }

// Future returns the open log of a replica moving into this directory, or nil.
func (d *Dir) Future(p kafka.TopicPartition) *Log {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.futures[p]
}

// Futures returns the logs of replicas moving into this directory, sorted by topic and partition.
func (d *Dir) Futures() []*Log {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := make([]*Log, 0, len(d.futures))
	for _, l := range d.futures {
		out = append(out, l)
	}
	slices.SortFunc(out, func(a, b *Log) int { return comparePartitions(a.partition, b.partition) })
	return out
}

// Count returns the number of logs in the directory, including those moving into it.
func (d *Dir) Count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.logs) + len(d.futures)
}

// Drop closes a log in a failed directory and removes it from the Dir. Its files are no longer
// accessed afterwards.
func (d *Dir) Drop(l *Log) {
	l.mu.Lock()
	if l.closed == nil {
		_ = l.shutLocked(ErrClosed) // the directory has failed, so another error doesn't matter
	}
	l.mu.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unregisterLocked(l)
}

// SetAside renames the directory of a future replica that can't be opened to …-stray.
func (d *Dir) SetAside(p logfile.PartitionDir) error {
	stem, ok := strings.CutSuffix(p.Name, logfile.FutureDirSuffix)
	if !ok || p.Kind != logfile.Future {
		return fmt.Errorf("set aside: %s is not the name of a future replica", p.Name)
	}
	err := d.o.FS.Rename(d.path+"/"+p.Name, d.path+"/"+stem+logfile.StrayDirSuffix)
	if err == nil {
		err = d.o.FS.SyncDir(d.path)
	}
	if err != nil {
		return d.fail(fmt.Errorf("set aside %s: %w", p.Name, err))
	}
	return nil
}

// OfflineTopicID returns the topic ID of a partition without an open log, or zero if it can't be
// read. exists is false only if the partition is known to have no directory here.
func (d *Dir) OfflineTopicID(p kafka.TopicPartition) (id kafka.TopicID, exists bool) {
	path := d.path + "/" + p.String()
	if _, err := d.o.FS.Stat(path); logfile.IsNotExist(err) {
		return kafka.TopicID{}, false
	}
	b, err := d.o.FS.ReadFile(path+"/"+logfile.PartitionMetadataFile, logfile.MaxMetaSize)
	if err == nil {
		id, err = logfile.DecodePartitionMetadata(b)
	}
	if err != nil {
		return kafka.TopicID{}, true
	}
	return id, true
}

// Fail takes the directory offline, because a change of its files has been left half done. The
// next start then counts as one after a crash.
func (d *Dir) Fail(why error) error { return d.fail(why) }

// MarkStrayOffline renames the directory of a partition without an open log to …-stray and returns
// the new name, or "" if there is no such directory.
func (d *Dir) MarkStrayOffline(p kafka.TopicPartition, unique [16]byte) (name string, err error) {
	name = logfile.RenamedDir(p, unique, logfile.StrayDirSuffix)
	err = d.o.FS.Rename(d.path+"/"+p.String(), d.path+"/"+name)
	if logfile.IsNotExist(err) {
		return "", nil
	}
	if err == nil {
		err = d.o.FS.SyncDir(d.path)
	}
	if err != nil {
		return "", d.fail(fmt.Errorf("set aside %v: %w", p, err))
	}
	d.losses.FilesMoved(d.path+"/"+p.String(), d.path+"/"+name)
	return name, d.forget(p)
}

// SetMoving records whether this log is being copied to another directory. The log must not be
// compacted during the copy. Otherwise a tombstone could disappear before the copy reaches it, and
// the copy would retain the deleted record.
func (l *Log) SetMoving(yes bool) {
	l.moving.Store(yes)
	if yes {
		l.generation.Add(1) // stops a running clean
	}
}

// Moving returns the last value of SetMoving.
func (l *Log) Moving() bool { return l.moving.Load() }

// Revision returns a number that grows whenever batches that were read may no longer be in the log,
// as after a truncation. Appends and retention don't change it.
func (l *Log) Revision() uint64 { return l.generation.Load() }

// SettledRevision is like Revision, but waits for a running truncation.
func (l *Log) SettledRevision() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.generation.Load()
}

// FailCopy makes a future log reject all further appends, and returns why, wrapped in ErrFailed.
func (l *Log) FailCopy(why error) error { return l.fail(why) }

// StartCopyAt empties the log and sets the offset of its next record. Some producers of from may
// have all their batches below offset. Those batches won't be copied, so StartCopyAt copies the
// state of these producers and writes it to a snapshot.
func (l *Log) StartCopyAt(from *Log, offset kafka.Offset, now time.Time) error {
	if from.Tier().HasRemoteOnly() {
		p, err := from.Tier().prefix()
		if err != nil {
			return err
		}
		return l.Tier().StartAfter(p, now)
	}
	if err := l.TruncateFullyAndStartAt(offset, offset, now); err != nil {
		return err
	}
	l.SetHighWatermark(offset)
	from.mu.Lock()
	ps := from.producers.Below(offset)
	from.mu.Unlock()
	if ps.Len() == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	l.producers = ps
	l.publishUnstableLocked()
	if err := l.snapshots.takeLocked(l.producers); err != nil {
		return l.fail(err)
	}
	return nil
}

// SkipCopyTo advances a future replica's log end offset to end, without adding records. The log
// start offset stays, because others would follow it and delete what they have.
func (l *Log) SkipCopyTo(end kafka.Offset, from border.Source, now time.Time) error {
	gap := border.Span{First: l.EndOffset(), End: end}
	l.border.change(func(b border.Border) border.Border { return b.Copied(gap, from) })
	if err := cmp.Or(l.updateBorder(), l.recordDropped(from.Deletions)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	if err := l.activateLocked(); err != nil {
		return err
	}
	_, err := l.rollLocked(end, now)
	return err
}

// TakeOver replaces the partition's log with the future log l, and durably renames its directory.
// from is the log it replaces, or nil if there is none. l inherits everything that the copied
// batches don't contain: the state of producers whose batches retention has deleted, epochs without
// records, and the high watermark. Both logs must end at the same offset, and nothing may be
// appended during the call. TakeOver doesn't change from, which its owner then deletes.
//
// After an error, either l has failed or nothing has changed.
func (l *Log) TakeOver(from *Log) error {
	if from != nil {
		from.mu.Lock()
		defer from.mu.Unlock()
	}
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	if from != nil {
		if from.closed != nil {
			return from.closed
		}
		if from.suspension.active() {
			return from.suspension.cause
		}
		if a, b := l.view.Load().active().Next(), from.view.Load().active().Next(); a != b {
			return fmt.Errorf("log %s ends at offset %d, but %s ends at %d, so it can't be replaced", l.path, a, from.path, b)
		}
		if err := l.inheritLocked(from); err != nil {
			return l.fail(fmt.Errorf("take over from %s: %w", from.path, err))
		}
		l.inheritArrivals(from)
	}
	to := l.dir.path + "/" + l.partition.String()
	if _, err := l.fs.Stat(to); err == nil {
		return fmt.Errorf("log %s can't be renamed: %s exists", l.path, to)
	}
	err := l.dir.journal.freeName(l.partition)
	if err == nil {
		err = l.fs.Rename(l.path, to)
	}
	if err == nil {
		l.renamedLocked(to)
		err = l.fs.SyncDir(l.dir.path)
	}
	if err != nil {
		return l.fail(fmt.Errorf("rename log %s: %w", l.path, err))
	}
	l.future = false
	l.dir.mu.Lock()
	delete(l.dir.futures, l.partition)
	l.dir.listLocked(l)
	l.journaled.Store(true)
	l.dir.checkpoints.moved()
	l.dir.mu.Unlock()

	return nil
}

// inheritLocked durably copies the state that the copied batches don't contain from the old log.
func (l *Log) inheritLocked(from *Log) error {
	start := from.start.Load()
	// After a crash the copy may have the higher one, from a newer checkpoint. But the replica goes
	// on with the original's, and retention must not delete beyond that.
	l.hw.Store(from.hw.Load())
	l.inheritEarlyAcksLocked(from)
	l.cleaned.Store(from.cleaned.Load()) // the copy has the same batches
	l.formerlyCleaned.Store(from.formerlyCleaned.Load())
	l.border.change(func(b border.Border) border.Border {
		for _, lost := range from.Border().GivenUp { // below the border, the copy couldn't tell
			b = b.With(lost)
		}
		return b
	})
	if err := errors.Join(l.trimBorder(), l.deletions.inherit(&from.deletions)); err != nil {
		return err
	}
	l.advanceStartLocked(start)
	l.epochs.inherit(from.epochs.list())
	l.epochs.truncateStart(l.start.Load())
	ps := from.producers.Clone()
	// l may have a snapshot at this offset written without these producers.
	ps.Snapshot = -1
	if ps.Len() == 0 {
		ps.Snapshot = ps.End
	}
	l.producers = ps
	l.publishUnstableLocked()
	if ps.Len() > 0 || from.config.Load().Durable || from.DurableEnd() > l.recovery.Load() {
		if err := l.finishLocked(); err != nil {
			return err
		}
	} else if err := l.epochs.write(l.fs, l.path, l.view.Load().active().Next()); err != nil {
		return err
	}
	return l.dir.checkpoints.WriteStartOffsets()
}

// renamedLocked updates all paths after the log's directory was renamed.
func (l *Log) renamedLocked(to string) {
	from := l.path
	l.path = to
	for _, s := range l.view.Load().segments {
		for _, x := range s.Files() {
			x.Moved(from, to)
		}
	}
	for i := range l.removals.files {
		r := &l.removals.files[i]
		r.Name = to + "/" + path.Base(r.Name)
		if r.File != nil {
			r.File.Moved(from, to)
		}
	}
}
