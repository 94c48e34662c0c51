package observe

import (
	"io"
	"net/http"
	"slices"
	"sync"
	"time"
)

// While other requests wait, a client loses its turn if it needs more than stallTime for a piece
// of a body. Both values are guesses.
const (
	stallTime = 2 * time.Second
	piece     = 32 << 10
)

// limited calls work once fewer than maxWorking others are running.
func (s *Server) limited(w http.ResponseWriter, r *http.Request, work http.HandlerFunc) {
	if !s.awaitTurn(r) {
		http.Error(w, "too many requests at once; try again", http.StatusTooManyRequests)
		return
	}
	defer func() { <-s.working }()
	t := &turn{ResponseWriter: w, body: r.Body, wanted: func() bool { return s.queued.Load() > 0 }}
	watched := *r
	watched.Body = struct {
		io.Reader
		io.Closer
	}{t, r.Body}
	work(t, &watched)
}

func (s *Server) awaitTurn(r *http.Request) bool {
	s.queued.Add(1)
	defer s.queued.Add(-1)
	select {
	case s.working <- struct{}{}:
		return true
	case <-r.Context().Done():
	case <-time.After(queueTime):
	}
	return false
}

// turn watches the reads and writes of a request that has one of the maxWorking turns.
type turn struct {
	http.ResponseWriter
	body   io.Reader
	wanted func() bool // reports whether another request waits for a turn

	mu   sync.Mutex
	wait *time.Timer // of the call under way, or nil
}

func (t *turn) Read(b []byte) (int, error) {
	t.begin()
	defer t.end()
	return t.body.Read(b)
}

func (t *turn) Write(b []byte) (total int, err error) {
	for p := range slices.Chunk(b, piece) {
		t.begin()
		n, err := t.ResponseWriter.Write(p)
		t.end()
		total += n
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

// Unwrap is for http.ResponseController.
func (t *turn) Unwrap() http.ResponseWriter { return t.ResponseWriter }

func (t *turn) begin() {
	t.mu.Lock()
	defer t.mu.Unlock()
	var wait *time.Timer
	wait = time.AfterFunc(stallTime, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		switch {
		case t.wait != wait: // the call has returned
		case t.wanted():
			control := http.NewResponseController(t.ResponseWriter)
			_ = control.SetReadDeadline(time.Now()) // both only fail if the connection is closed
			_ = control.SetWriteDeadline(time.Now())
		default:
			wait.Reset(stallTime / 4)
		}
	})
	t.wait = wait
}

func (t *turn) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wait.Stop()
	t.wait = nil
}
