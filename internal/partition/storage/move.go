package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/record"
)

// A replica can move to another log directory while it is in use. The target directory gets a
// future log, in a directory with the suffix -future. CopyFrom is called repeatedly to append the
// records of the current log to it, until it has caught up. Then, while appends are blocked,
// TakeOver renames the future log to the partition's name. The old log is renamed to …-delete only
// after that rename is durable.
//
// A power failure can leave one of these states:
//
//   - Before the renames, there is a complete current log and a future log. Copying resumes at the
//     end of the future log.
//   - Between the renames, two logs have the partition's name. One of them contains everything that
//     the other contains. The caller that opens both compares them with Holds.
//   - After the renames, there is only the new log.
//
// Kafka performs the same steps in the same order. Unlike Kafka's, a future log here has only
// caught up when all of it was read again and compared with the current log (checkCopy).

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
	if d.logs[l.partition] == l {
		delete(d.logs, l.partition)
		d.sorted = nil
	}
	if d.futures[l.partition] == l {
		delete(d.futures, l.partition)
	}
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

// StrandOffline renames the directory of a partition without an open log to …-stray and returns the
// new name, or "" if there is no such directory.
func (d *Dir) StrandOffline(p kafka.TopicPartition, unique [16]byte) (name string, err error) {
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
	return name, d.forget(p)
}

// SetMoving records whether this log is being copied to another directory. The log must not be
// compacted during the copy. Otherwise a tombstone could disappear before the copy reaches it, and
// the copy would retain the deleted record.
func (l *Log) SetMoving(yes bool) {
	l.moving.Store(yes)
	if yes {
		l.cuts.Add(1) // stops a running clean
	}
}

// Moving returns the last value of SetMoving.
func (l *Log) Moving() bool { return l.moving.Load() }

// CopyFrom appends records of from that the future log l doesn't have yet. It copies complete
// batches of at most limit bytes in total, but at least one batch. If the histories differ because
// from was truncated, it first truncates l to the common prefix. buf is used for the batches.
// CopyFrom returns it for the next call, possibly replaced by a larger one. n is the number of
// bytes appended. caughtUp is set if l ends where from ends, and its bytes have been checked. If
// l.Err is nil after an error, the error was caused by reading from.
func (l *Log) CopyFrom(from *Log, limit int, buf []byte, now time.Time) (n int, caughtUp bool, _ []byte, err error) {
	from.mu.Lock() // waits for a running truncation
	cuts := from.cuts.Load()
	from.mu.Unlock()
	if err := l.align(from, now); err != nil {
		return 0, false, buf, err
	}
	end := from.EndOffset()
	if next := l.EndOffset(); next < end {
		var s Slice
		s, buf, err = from.readInto(buf, next, limit, end)
		defer s.Release()
		switch {
		case from.cuts.Load() != cuts:
			return 0, false, buf, nil // from was truncated, so the batches may not continue l
		case err != nil && next < from.LocalStartOffset():
			return 0, false, buf, nil // the next call starts l again
		case err != nil:
		case s.Len() == 0: // compaction has removed everything up to the end
			err = l.skipTo(from, end, now)
		default:
			n, err = l.copySlice(from, &s, buf, now)
		}
		if err != nil {
			return 0, false, buf, err
		}
	}
	l.SetHighWatermark(max(l.HighWatermark(), min(from.HighWatermark(), l.EndOffset())))
	if start := min(from.LogStartOffset(), l.HighWatermark()); start > l.LogStartOffset() {
		if _, err := l.AdvanceStartOffset(start); err != nil {
			return n, false, buf, err
		}
	}
	if l.EndOffset() < end {
		return n, false, buf, nil
	}
	caughtUp = l.EndOffset() == from.EndOffset()
	checked, err := l.checkCopy(from, cuts, now)
	return n, caughtUp && checked && from.cuts.Load() == cuts, buf, err
}

// copyCheck is the progress of checkCopy. Only the caller of CopyFrom uses it.
type copyCheck struct {
	next     kafka.Offset // everything below it was found equal
	cuts     uint64       // of the future log, when next was set
	restarts int
}

const (
	// checkBytes is how much one call of checkCopy compares. Appends wait for the last call of a
	// move, and this takes a few milliseconds.
	checkBytes = 4 << 20
	// maxCopyRestarts is how often a damaged copy begins again before the disk is taken to be bad.
	maxCopyRestarts = 2
)

// checkCopy compares the next part of the future log l with from, and reports whether it has
// reached the end of l. If l is damaged, it is emptied, so that the copy begins again. cuts is the
// value of from.cuts for which l is a prefix of from.
func (l *Log) checkCopy(from *Log, cuts uint64, now time.Time) (done bool, err error) {
	k := &l.copied
	if own := l.cuts.Load(); own != k.cuts {
		k.next, k.cuts = 0, own
	}
	start := max(k.next, from.LocalStartOffset())
	c, err := l.compare(from, start, l.EndOffset(), checkBytes)
	if err == nil && c.lacks != nil {
		err = from.checkBatchAt(c.next) // a damaged original must not replace its intact copy
	}
	switch {
	case from.cuts.Load() != cuts, from.LocalStartOffset() > start:
		return false, nil // the comparison ran during a truncation or a deletion
	case err != nil:
		return false, err
	case c.lacks == nil:
		k.next = c.next
		return c.done, nil
	case k.restarts == maxCopyRestarts:
		return false, l.fail(logfile.CorruptAt(l.Path(), -1, "each copy of %s differs from it: %v", from.Path(), c.lacks))
	}
	k.restarts++
	return false, l.startAt(from, from.LocalStartOffset(), now)
}

// checkBatchAt verifies the checksum of the first batch that ends at or after offset.
func (l *Log) checkBatchAt(offset kafka.Offset) error {
	r := l.batchesFrom(offset)
	defer r.close()
	b, err := r.next()
	if b != nil {
		b, err = r.whole()
	}
	if err != nil || b == nil {
		return err
	}
	if err := b.Check(); err != nil {
		return logfile.CorruptAt(r.scan.Name(), r.pos, "%v", err)
	}
	return nil
}

// align makes l a prefix of from. If they have nothing in common, l restarts at the start offset of
// from.
func (l *Log) align(from *Log, now time.Time) error {
	start, end := from.LocalStartOffset(), from.EndOffset()
	if l.LocalStartOffset() > start { // from was truncated below its start
		return l.startAt(from, start, now)
	}
	next := l.EndOffset()
	to := min(next, end)
	if e, ok := l.epochs.latest(); ok {
		if found, ends := from.epochs.endOffset(e.Epoch, end); found != e.Epoch || ends < next {
			to = min(to, commonEnd(l.Epochs(), next, from.Epochs(), end))
		}
	}
	if to < next && to > l.LocalStartOffset() && to >= start {
		return l.TruncateTo(to, now)
	}
	if to < next || next < start {
		return l.startAt(from, start, now)
	}
	return nil
}

// startAt empties the log and sets the offset of its next record. Some producers of from may have
// all their batches below offset. Those batches won't be copied, so startAt copies the state of
// these producers and writes it to a snapshot.
func (l *Log) startAt(from *Log, offset kafka.Offset, now time.Time) error {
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
	if err := l.snapshots.takeLocked(); err != nil {
		return l.fail(err)
	}
	return nil
}

// commonEnd returns the offset up to which two logs are identical. a and b are their leader epochs,
// aEnd and bEnd their end offsets. It is the lower of the two end offsets of the latest common
// epoch. Without a common epoch the logs have nothing in common, and commonEnd returns -1.
func commonEnd(a []logfile.EpochStart, aEnd kafka.Offset, b []logfile.EpochStart, bEnd kafka.Offset) kafka.Offset {
	for i := len(a) - 1; i >= 0; i-- {
		j, found := slices.BinarySearchFunc(b, a[i], func(x, y logfile.EpochStart) int { return cmp.Compare(x.Epoch, y.Epoch) })
		if !found {
			continue
		}
		if i+1 < len(a) {
			aEnd = a[i+1].Start
		}
		if j+1 < len(b) {
			bEnd = b[j+1].Start
		}
		return min(aEnd, bEnd)
	}
	return -1
}

// readInto reads batches like Read, and copies them to buf or a larger buffer. The caller must
// release the slice, also after an error.
func (l *Log) readInto(buf []byte, offset kafka.Offset, limit int, end kafka.Offset) (Slice, []byte, error) {
	s, err := l.Read(offset, limit, true, end)
	if err != nil || s.Len() == 0 {
		return s, buf, err
	}
	if cap(buf) < s.Len() {
		buf = make([]byte, s.Len())
	}
	buf = buf[:s.Len()]
	if m, err := s.ReadAt(buf, 0); m < len(buf) {
		if err == nil || errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return s, buf, fmt.Errorf("copy %v: %w", l.partition, err)
	}
	return s, buf, nil
}

// copySlice appends the batches in buf, which were read from the slice s of from.
func (l *Log) copySlice(from *Log, s *Slice, buf []byte, now time.Time) (int, error) {
	v, err := record.Validate(buf, &record.Options{Partition: l.partition, Origin: record.Replica, LeaderEpoch: math.MaxInt32})
	if err != nil {
		return 0, logfile.CorruptAt(s.f.Name(), s.pos, "%v", err)
	}
	defer v.Release()
	if len(v.Batches) == 0 {
		return 0, logfile.CorruptAt(s.f.Name(), s.pos, "no batch where offset %d should be", s.offset)
	}
	if first := v.Batches[0].FirstOffset; first < l.EndOffset() {
		// The log start offset may be inside a batch, and batches are copied as a whole.
		if l.Size() > 0 {
			return 0, logfile.CorruptAt(s.f.Name(), s.pos, "the batch at offset %d starts at %d, which was already copied", s.offset, first)
		}
		if err := l.startAt(from, first, now); err != nil {
			return 0, err
		}
	}
	if _, err := l.AppendAsFollower(v, now); err != nil {
		return 0, err
	}
	return len(v.Bytes), nil
}

// skipTo advances the log end offset to end without adding records.
func (l *Log) skipTo(from *Log, end kafka.Offset, now time.Time) error {
	if l.Size() == 0 {
		return l.startAt(from, end, now)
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

// PrepareTakeOver makes a future log and its checkpoint entries durable in advance, to make
// TakeOver fast.
func (l *Log) PrepareTakeOver() error {
	if err := l.Flush(l.EndOffset()); err != nil {
		return err
	}
	return errors.Join(l.dir.checkpoints.WriteRecoveryPoints(), l.dir.checkpoints.WriteStartOffsets(), l.dir.checkpoints.WriteHighWatermarks())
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
		if from.noProducers != nil {
			return from.noProducers
		}
		if a, b := l.view.Load().active().Next(), from.view.Load().active().Next(); a != b {
			return fmt.Errorf("log %s ends at offset %d, but %s ends at %d, so it can't be replaced", l.path, a, from.path, b)
		}
		if err := l.inheritLocked(from); err != nil {
			return l.fail(fmt.Errorf("take over from %s: %w", from.path, err))
		}
	}
	to := l.dir.path + "/" + l.partition.String()
	if _, err := l.fs.Stat(to); err == nil {
		return fmt.Errorf("log %s can't be renamed: %s exists", l.path, to)
	}
	err := l.fs.Rename(l.path, to)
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
	l.dir.logs[l.partition], l.dir.sorted = l, nil
	l.dir.checkpoints.moved()
	l.dir.mu.Unlock()
	if from != nil {
		l.noteGaps(0, from.EndOffset(), from.NotedGaps())
	}
	return nil
}

// inheritLocked durably copies the state that the copied batches don't contain from the old log.
func (l *Log) inheritLocked(from *Log) error {
	start := from.start.Load()
	l.hw.Store(max(l.hw.Load(), from.hw.Load()))
	l.cleaned.Store(from.cleaned.Load()) // nothing was compacted during the copy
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
	if ps.Len() > 0 || from.recovery.Load() > l.recovery.Load() {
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
