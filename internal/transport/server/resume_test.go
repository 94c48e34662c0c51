package server

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/rpc"
)

const holdKey = 60

// holds is a handler that makes its connection wait until the test releases it. After that, a
// request with a name starting with "w" waits again, but without blocking the connection.
type holds struct {
	*waits
	mu      sync.Mutex
	resumed []string
}

func (h *holds) handle(r *rpc.Request) *rpc.Pending {
	name := string(r.Body)
	p := h.waits.handle(r)
	finish := p.Finish
	p.Finish = nil
	p.Resume = func(r *rpc.Request, expired bool) *rpc.Pending {
		h.mu.Lock()
		h.resumed = append(h.resumed, name)
		h.mu.Unlock()
		if name[0] == 'w' {
			again := &rpc.Pending{Finish: finish}
			h.waits.mu.Lock()
			h.waits.pending[name+" again"] = again
			h.waits.mu.Unlock()
			return again
		}
		r.Response.Buf = append(r.Response.Buf, name...)
		if expired {
			r.Response.Buf = append(r.Response.Buf, '!')
		}
		return nil
	}
	return p
}

func (h *holds) order() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.resumed)
}

// TestResume verifies that a request can make its connection wait, even if it isn't the oldest
// outstanding one.
func TestResume(t *testing.T) {
	h := &holds{waits: newWaits()}
	ws := newWaits()
	w := start(t, Config{}, map[int16]rpc.Handler{waitKey: ws.handle, holdKey: h.handle})
	c := w.dial()
	c.send(frame(waitKey, 0, 1, false, []byte("first")), frame(holdKey, 0, 2, false, []byte("held")), frame(holdKey, 0, 3, false, []byte("wait")),
		frame(waitKey, 0, 4, false, []byte("last")), frame(echoKey, 0, 5, false, []byte("echo")))
	wait.Until(t, "the connection is held", func() bool { return h.seen("held") != nil })
	if h.seen("wait") != nil || ws.seen("last") != nil {
		t.Error("a later request was handled")
	}
	h.complete(t, "held")
	wait.Until(t, "the next request holds the connection", func() bool { return h.seen("wait") != nil })
	if ws.seen("last") != nil {
		t.Error("a later request was handled")
	}
	h.complete(t, "wait")
	wait.Until(t, "the last request is handled", func() bool { return ws.seen("last") != nil })
	ws.complete(t, "last")
	h.complete(t, "wait again")
	if got := h.order(); !slices.Equal(got, []string{"held", "wait"}) {
		t.Errorf("resumed %v", got)
	}
	ws.complete(t, "first")
	for i, want := range []string{"first", "held", "wait", "last", "echo"} {
		c.expect(int32(i+1), want)
	}
}

func TestResumeDeadline(t *testing.T) {
	h := &holds{waits: newWaits()}
	h.deadline = 20 * time.Millisecond
	w := start(t, Config{}, map[int16]rpc.Handler{holdKey: h.handle})
	c := w.dial()
	c.send(frame(holdKey, 0, 1, false, []byte("late")), frame(echoKey, 0, 2, false, []byte("next")))
	c.expect(1, "late!")
	c.expect(2, "next")
}
