package storage

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/highwater/highwater/internal/partition/logfile"
)

// tierMarks are the empty files which say that a log has remote records; see tier.go. Hold Log.mu
// or Log.flushing to change them.
type tierMarks struct {
	*folder
	// marked is set if the directory has a logfile.TieredFile. Only then may the log start below
	// its first segment.
	marked atomic.Bool
}

// load looks for the mark among the names in the directory.
func (t *tierMarks) load(names []string) { t.marked.Store(slices.Contains(names, logfile.TieredFile)) }

// mark must be called before the log comes to start below its first segment.
func (t *tierMarks) mark() error {
	if t.marked.Load() {
		return nil
	}
	err := t.create(logfile.TieredFile)
	t.marked.Store(err == nil)
	return err
}

// unmark removes both files.
func (t *tierMarks) unmark() error {
	if !t.marked.Swap(false) {
		return nil
	}
	return errors.Join(t.unmarkLostEpochs(), t.remove(logfile.TieredFile))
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
