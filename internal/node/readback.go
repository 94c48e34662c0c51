package node

import (
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

// readback makes sure that clients can read their own changes. For example, a client that has just
// deleted a topic may immediately ask the same broker about it. The controller's response is
// therefore delayed until this broker has applied all metadata it knew of when the response
// arrived. A node with only the broker role may not have fetched the change by that time, because
// the controller doesn't wait for it.
type readback struct {
	mu      sync.Mutex
	applied kafka.Offset // the offset after the last applied record
	waiting []*readbackWait
}

type readbackWait struct {
	end   kafka.Offset
	timer *time.Timer
	once  sync.Once
	done  func()
}

// readbackLimit is the maximum delay of a response. The delay is usually a few milliseconds, but
// may be longer if the disk is slow or the quorum has just lost its majority. The value is a guess.
const readbackLimit = time.Second

// after calls done once the metadata below end has been applied or after readbackLimit.
func (r *readback) after(end kafka.Offset, done func()) {
	r.mu.Lock()
	if end <= r.applied {
		r.mu.Unlock()
		done()
		return
	}
	w := &readbackWait{end: end, done: done}
	w.timer = time.AfterFunc(readbackLimit, func() {
		r.mu.Lock()
		r.waiting = slices.DeleteFunc(r.waiting, func(x *readbackWait) bool { return x == w })
		r.mu.Unlock()
		w.once.Do(w.done)
	})
	r.waiting = append(r.waiting, w)
	r.mu.Unlock()
}

// advance is called when the metadata below end has been applied.
func (r *readback) advance(end kafka.Offset) {
	r.mu.Lock()
	r.applied = end
	var due []*readbackWait
	r.waiting = slices.DeleteFunc(r.waiting, func(w *readbackWait) bool {
		if w.end <= end {
			due = append(due, w)
		}
		return w.end <= end
	})
	r.mu.Unlock()
	for _, w := range due {
		w.timer.Stop()
		w.once.Do(w.done)
	}
}

// ask sends a request to the active controller, calling done once this broker has applied the
// controller's changes.
func (n *Node) ask(req kmsg.Request, deadline time.Time, done func(kmsg.Response, error)) {
	n.broker.uplink.Ask(req, deadline, func(m kmsg.Response, err error) {
		if err != nil {
			done(m, err)
			return
		}
		n.afterMetadata(func() { done(m, err) })
	})
}

// afterMetadata calls done once this broker has applied all metadata that it has received so far.
func (n *Node) afterMetadata(done func()) {
	n.broker.readback.after(n.quorum.Status().LogEnd, done)
}
