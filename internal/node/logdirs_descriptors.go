package node

import (
	"sync"
	"time"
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
