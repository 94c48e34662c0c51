package storage

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
)

// tierMarks are the empty files which say that a log has remote records; see tier.go. Hold Log.mu
// or Log.flushing to change them.
type tierMarks struct {
	*folder
	// marked is set if the directory has a logfile.TieredFile. Only then may the log start below
	// its first segment.
	marked atomic.Bool
	// localStart is the offset below which the log has dropped or skipped uploaded records, or 0 if
	// no mark says so. The list of segments has a segment only after its sync, so without this mark
	// a lost first segment would look like an uploaded one.
	localStart kafka.Offset
}

// localStartSuffix ends with .deleted, so that Kafka and older releases remove the mark. They would
// drop further segments without moving it.
const localStartSuffix = ".local-start" + logfile.DeletedSuffix

// IsLocalStartMark reports whether a file in a log's directory says where its local records begin.
func IsLocalStartMark(name string) bool {
	_, suffix, ok := logfile.ParseSegmentName(name)
	return ok && suffix == localStartSuffix
}

// load looks for the marks among the names in the directory.
func (t *tierMarks) load(names []string) {
	t.marked.Store(slices.Contains(names, logfile.TieredFile))
	for _, offset := range namedOffsets(names, localStartSuffix) {
		t.localStart = max(t.localStart, offset)
	}
}

// markLocalStart must be called before the segments below an offset go. A full disk needs that to
// get space, so it goes on without the mark.
func (t *tierMarks) markLocalStart(offset kafka.Offset) error {
	if offset == t.localStart {
		return nil
	}
	if err := t.unmarkLocalStart(); err != nil {
		return err
	}
	err := t.create(logfile.SegmentName(offset, localStartSuffix))
	if vfs.NoSpace(err) {
		return nil
	}
	t.localStart = offset
	return err
}

func (t *tierMarks) unmarkLocalStart() error {
	if t.localStart == 0 {
		return nil
	}
	err := t.remove(logfile.SegmentName(t.localStart, localStartSuffix))
	if err == nil {
		t.localStart = 0
	}
	return err
}

// mark must be called before the log comes to start below its first segment.
func (t *tierMarks) mark() error {
	if t.marked.Load() {
		return nil
	}
	err := t.create(logfile.TieredFile)
	t.marked.Store(err == nil)
	return err
}

// unmark removes all marks.
func (t *tierMarks) unmark() error {
	if !t.marked.Swap(false) {
		return nil
	}
	return errors.Join(t.unmarkLocalStart(), t.unmarkLostEpochs(), t.remove(logfile.TieredFile))
}

// markLostEpochs records that the leader epoch history doesn't reach back to the log start offset.
func (t *tierMarks) markLostEpochs() error { return t.create(logfile.LostEpochsFile) }

func (t *tierMarks) unmarkLostEpochs() error { return t.remove(logfile.LostEpochsFile) }

func (t *tierMarks) create(name string) error {
	if err := t.ensureFile(t.path + "/" + name); err != nil {
		return fmt.Errorf("create %s/%s: %w", t.path, name, err)
	}
	return t.fs.SyncDir(t.path)
}

func (t *tierMarks) remove(name string) error {
	return errors.Join(logfile.UnlessNotExist(t.fs.Remove(t.path+"/"+name)), t.fs.SyncDir(t.path))
}
