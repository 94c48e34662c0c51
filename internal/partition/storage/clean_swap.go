package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/vfs"
)

// A segment written by a cleaner enters the log in the same steps as in Kafka. Recovery can
// complete or undo each of them, both in Kafka and here (leftovers.go):
//
//  1. The new files are written with the suffix .cleaned, and the files and their names are synced.
//     After a crash they are removed.
//  2. They are renamed to .swap. While any of them is still named .cleaned, a crash undoes the
//     replacement. Afterwards, recovery completes it.
//  3. Readers switch to the new segment. The old files are renamed to .deleted, each .log first. An
//     index without a log is removed at the next start, but a log without its transaction index
//     would expose aborted records.
//  4. The .swap files are renamed to their final names, the .log first. While it is still named
//     .swap, recovery removes the files it replaces.
//
// The directory is synced between the steps because any subset of the unsynced renames may survive
// a power failure.

// newCleaned creates the files of a segment that starts at base. It fails if the log has been
// truncated since cuts was read.
func (l *Log) newCleaned(base kafka.Offset, cuts uint64) (*cleanedSegment, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return nil, err
	}
	if l.cuts.Load() != cuts {
		return nil, ErrCleaningAborted
	}
	if err := l.removeCleanedLocked(base); err != nil {
		return nil, l.fail(err)
	}
	if !l.dir.space.canSpare(newLogBytes) {
		return nil, l.dir.space.errReserved()
	}
	return newWriter(l.owner(), l.path, base, l.dir.space, l.writeFailed)
}

// writeFailed marks the log as failed after an error while writing a cleaned segment, unless the
// disk is full, the process has run out of file descriptors, or the new segment is damaged. In
// those cases the existing data is still intact, and a clean may even free up space.
func (l *Log) writeFailed(err error) error {
	if unlessCorrupt(err) == nil || vfs.NoSpace(err) || errors.Is(err, vfs.ErrNoDescriptors) || isNotExist(err) || errors.Is(err, ErrClosed) {
		return err
	}
	return l.fail(err)
}

// removeCleanedLocked removes the .cleaned files left by an earlier attempt.
func (l *Log) removeCleanedLocked(base kafka.Offset) error {
	for _, suffix := range segmentSuffixes {
		name := l.path + "/" + segmentName(base, suffix) + cleanedSuffix
		if err := l.fs.Remove(name); err != nil && !isNotExist(err) {
			return fmt.Errorf("remove %s: %w", name, err)
		}
	}
	return nil
}

// closeWriter ends the write, removing the segment's files unless it has become part of the log. If
// that fails, the next attempt or the next start removes them.
func (l *Log) closeWriter(w *cleanedSegment) {
	if w.close() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed == nil && l.Err() == nil {
		_ = l.removeCleanedLocked(w.seg.base)
	}
}

// replaceSegments replaces old segments with a cleaned one. The list of segments must still contain
// the old ones. The log is unchanged after an error that wraps ErrCleaningAborted, and after any
// error before the first rename.
func (l *Log) replaceSegments(old []*segment, w *cleanedSegment, cuts uint64, now time.Time) error {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	at, err := l.prepareSwap(old, cuts)
	if err != nil {
		return err
	}
	if err := l.fs.SyncDir(l.path); err != nil {
		return l.writeFailed(fmt.Errorf("sync directory %s: %w", l.path, err))
	}
	if err := l.markComplete([]*cleanedSegment{w}); err != nil {
		return err
	}
	l.showSwapped(at, len(old), w)
	return l.completeSwap(old, w, now)
}

// markComplete is step 2.
func (l *Log) markComplete(segments []*cleanedSegment) error {
	for _, w := range segments {
		for i, f := range w.files() {
			if err := f.rename(l.path + "/" + segmentName(w.seg.base, segmentSuffixes[i]) + swapSuffix); err != nil {
				return l.fail(fmt.Errorf("rename cleaned segment %d of %v: %w", w.seg.base, l.partition, err))
			}
		}
	}
	if err := l.fs.SyncDir(l.path); err != nil {
		return l.fail(fmt.Errorf("sync directory %s: %w", l.path, err))
	}
	return nil
}

// completeSwap does the renames of steps 3 and 4.
func (l *Log) completeSwap(old []*segment, w *cleanedSegment, now time.Time) error {
	files, suffixes := w.files(), segmentSuffixes
	stem := l.path + "/" + segmentName(w.seg.base, "")
	removals, err := l.renameReplaced(old, now)
	l.mu.Lock()
	l.forgetSegmentsLocked(old[min(len(old), 1):], removals)
	l.mu.Unlock()
	if err == nil {
		err = files[0].rename(stem + logSuffix)
	}
	if err == nil {
		err = l.fs.SyncDir(l.path)
	}
	for i, f := range files[1:] {
		if err == nil {
			err = f.rename(stem + suffixes[i+1])
		}
	}
	if err == nil {
		err = l.fs.SyncDir(l.path)
	}
	if err != nil {
		return l.fail(fmt.Errorf("swap cleaned segment %d into %v: %w", w.seg.base, l.partition, err))
	}
	return nil
}

// prepareSwap returns the position of old in the list of segments. The caller holds flushing, so
// the list can only change by new segments at the end.
func (l *Log) prepareSwap(old []*segment, cuts uint64) (at int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return 0, err
	}
	segments := l.view.Load().segments
	at = slices.Index(segments, old[0])
	if l.cuts.Load() != cuts || at < 0 || at+len(old) >= len(segments) || !slices.Equal(segments[at:at+len(old)], old) {
		return 0, ErrCleaningAborted
	}
	return at, l.removeNowLocked(old)
}

// removeNowLocked immediately removes files scheduled for removal if a segment is about to get the
// same names. Readers with an open descriptor can continue. A reader that opens the file by name
// must not get the wrong one.
func (l *Log) removeNowLocked(segments []*segment) error {
	if len(l.removals) == 0 {
		return nil
	}
	names := make(map[string]bool, 5*len(segments))
	for _, s := range segments {
		for _, suffix := range [...]string{logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix, snapshotSuffix} {
			names[l.path+"/"+segmentName(s.base, suffix)+deletedSuffix] = true
		}
	}
	var kept []removal
	for _, r := range l.removals {
		if !names[r.name] {
			kept = append(kept, r)
			continue
		}
		if r.x != nil {
			_ = r.x.forget(fs.ErrNotExist)
		}
		if err := l.fs.Remove(r.name); err != nil && !isNotExist(err) {
			return l.fail(fmt.Errorf("remove %s: %w", r.name, err))
		}
	}
	l.setRemovalsLocked(kept)
	return nil
}

// showSwapped makes new segments visible to readers, in place of n old ones.
func (l *Log) showSwapped(at, n int, fresh ...*cleanedSegment) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v := l.view.Load()
	segments := v.segments[:at:at]
	for _, w := range fresh {
		segments = append(segments, w.seg)
	}
	segments = append(segments, v.segments[at+n:]...)
	for i, w := range fresh {
		w.show(segments[at+i+1].base)
	}
	l.view.Store(&view{segments})
}

// renameReplaced adds the suffix .deleted to the files of replaced segments. The producer snapshot
// of the first one is kept because it is also valid for the new segment.
func (l *Log) renameReplaced(old []*segment, now time.Time) ([]removal, error) {
	due := now.Add(l.config.Load().FileDeleteDelay)
	var out []removal
	for _, suffixes := range [][]string{segmentSuffixes[:1], segmentSuffixes[1:]} {
		for i, s := range old {
			removals, err := s.renameFiles(suffixes, due)
			if out = append(out, removals...); err == nil && len(suffixes) > 1 && i > 0 {
				removals, err = s.renameFiles([]string{snapshotSuffix}, due)
				out = append(out, removals...)
			}
			if err != nil {
				return out, fmt.Errorf("delete segment %d of %v: %w", s.base, l.partition, err)
			}
		}
		if err := l.fs.SyncDir(l.path); err != nil {
			return out, fmt.Errorf("sync directory %s: %w", l.path, err)
		}
	}
	return out, nil
}
