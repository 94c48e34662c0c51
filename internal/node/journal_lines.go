package node

import (
	"log/slog"
	"sync"

	"github.com/highwater/highwater/internal/insight/timeline"
)

// changeLines writes the lines of changes in their order, on a goroutine that runs while there are
// any. One request can cause thousands. If the quorum wrote them to a slow log itself, it would
// miss its followers' fetches, and they would elect another controller.
type changeLines struct {
	log *slog.Logger

	mu      sync.Mutex
	queue   []*timeline.Event // the first is being written
	shorter sync.Cond
}

// maxWaitingLines need about 50 MB. Beyond that, changes wait for the log, so no line is lost.
const maxWaitingLines = 100_000

func newChangeLines(log *slog.Logger) *changeLines {
	l := &changeLines{log: log}
	l.shorter.L = &l.mu
	return l
}

func (l *changeLines) add(e timeline.Event) {
	if e.Action == timeline.AlterLogLevel { // the new level may silence a line that waits
		l.write(e)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.queue) >= maxWaitingLines {
		l.shorter.Wait()
	}
	l.queue = append(l.queue, &e)
	if len(l.queue) == 1 {
		go l.writeFrom(&e)
	}
}

func (l *changeLines) writeFrom(first *timeline.Event) {
	for e := first; e != nil; e = l.advance() {
		l.write(*e)
	}
}

func (l *changeLines) write(e timeline.Event) { l.log.Info("change", attrsOf(e)...) }

// advance removes the event that was written, and returns the next one or nil.
func (l *changeLines) advance() *timeline.Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shorter.Broadcast()
	if len(l.queue) == 1 {
		l.queue = nil
		return nil
	}
	l.queue[0], l.queue = nil, l.queue[1:]
	return l.queue[0]
}

// flush waits until all lines are written.
func (l *changeLines) flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.queue) > 0 {
		l.shorter.Wait()
	}
}
