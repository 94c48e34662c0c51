package backup

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Network reaches the brokers of one cluster. It is safe for concurrent use.
type Network interface {
	// Request sends a request once to host:port, in the highest version that both sides know.
	// The response belongs to the caller.
	Request(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error)
}

// Runtime has the clock and the goroutines, so that the simulator can replace them.
type Runtime interface {
	Now() time.Time
	// Sleep returns early if the command is stopped.
	Sleep(time.Duration)
	// Go starts f. The caller must call wait once.
	Go(f func()) (wait func())
}

// Each calls f with 0 to n-1, with at most limit calls at a time, and waits for all.
func Each(rt Runtime, n, limit int, f func(int)) {
	q := NewQueue(rt, limit)
	for i := range n {
		q.Add(func() { f(i) }, func() error { return nil })
	}
	_ = q.Wait() // no job fails
}

// Logger is the part of slog.Logger that a backup uses.
type Logger interface {
	Info(msg string, args ...any)
	Warn(msg string, args ...any)
}
