package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storageloop"
)

const (
	// descriptorPause is the time between two attempts to open a file. It is shorter than the pause
	// of the listeners, so that files usually get a descriptor before connections do.
	descriptorPause = 5 * time.Millisecond
	// descriptorPatience limits the wait during a start or a stop, which must end. It is a guess.
	descriptorPatience = 10 * time.Second
	// descriptorQuiet is the time without a wait after which a shortage counts as over.
	descriptorQuiet = time.Minute
)

// descriptorWait lets disk operations wait while the process has no file descriptor. The disk is
// fine, so the alternative, an offline log directory, would be wrong.
type descriptorWait struct {
	*shared

	mu       sync.Mutex
	last     time.Time // of the last wait
	deadline time.Time // zero while the node is serving
}

// wait pauses, and reports whether to try again.
func (w *descriptorWait) wait(err error) bool {
	first, again := w.next(time.Now())
	if first {
		w.log.Warn("out of file descriptors; disk operations wait until some are free. Raise the limit (ulimit -n), or lower max.connections", "error", err)
	}
	if again {
		time.Sleep(descriptorPause)
	}
	return again
}

func (w *descriptorWait) next(now time.Time) (first, again bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	first, w.last = now.Sub(w.last) > descriptorQuiet, now
	if w.phase.is(running) {
		w.deadline = time.Time{}
		return first, true
	}
	if first || w.deadline.IsZero() {
		w.deadline = now.Add(descriptorPatience)
	}
	return first, now.Before(w.deadline)
}

// spaceTimeout limits how long a write waits for space, if the node has something better to do. It
// is a guess.
const spaceTimeout = 3 * time.Second

// newSpaceMonitor lets disk operations wait for space, once the reserve file is used up.
func (l *logDirs) newSpaceMonitor(files *storage.Files, returned func()) *storageloop.SpaceMonitor {
	var spare spareDirs
	return storageloop.NewSpaceMonitor(storageloop.SpaceOptions{
		Files: files, Log: logging.Named(l.log, logging.Storage),
		Freed: returned,
		GiveUp: func(dir string, waited time.Duration) bool {
			if l.phase.is(stopping) || l.life.Err() != nil {
				return true
			}
			if waited < spaceTimeout {
				return false
			}
			// A waiting write can hold up other directories. But the node may need this one.
			return !l.phase.is(running) || (dir != l.static.MetadataLogDir && spare.take(dir, l.forPartitions()))
		},
	})
}

// spareDirs keeps the last online log directory from going offline for lack of space.
type spareDirs struct {
	mu sync.Mutex
	// taken has the directories whose writes have given up. They may not be offline yet.
	taken map[*replica.Dir]bool
}

// take reports whether the directory at path may go offline, because another one of dirs remains.
func (s *spareDirs) take(path string, dirs []*replica.Dir) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.ContainsFunc(dirs, func(d *replica.Dir) bool { return d.Path() != path && d.Err() == nil && !s.taken[d] }) {
		return false
	}
	taken := map[*replica.Dir]bool{} // without those that a revival has replaced
	for _, d := range dirs {
		taken[d] = s.taken[d] || d.Path() == path
	}
	s.taken = taken
	return true
}

func (l *logDirs) startSpaceMonitor(context.Context) error {
	l.spaceMonitor.Start()
	return nil
}

func (l *logDirs) stopSpaceMonitor(context.Context) error {
	l.spaceMonitor.Stop()
	return nil
}
