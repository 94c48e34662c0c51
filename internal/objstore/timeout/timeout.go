package timeout

import (
	"context"
	"sync"
	"time"
)

// clock is a context that ends when its time is used up.
type clock struct {
	context.Context
	timer *time.Timer

	mu     sync.Mutex
	left   time.Duration // at since
	since  time.Time     // when the clock last began to run
	pauses int           // the clock runs while this is 0
}

type clockKey struct{}

// Within is like context.WithTimeout, but Pause stops its clock.
func Within(parent context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	c := &clock{left: limit, since: time.Now()}
	c.Context = context.WithValue(ctx, clockKey{}, c)
	c.timer = time.AfterFunc(limit, func() { cancel(context.DeadlineExceeded) })
	return c, func() {
		c.timer.Stop()
		cancel(nil)
	}
}

// Err keeps a timeout from looking like a node that stops.
func (c *clock) Err() error {
	err := c.Context.Err()
	if err != nil && context.Cause(c.Context) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return err
}

// Pause stops the clock of the innermost Within, if there is one, until resume is called.
func Pause(ctx context.Context) (resume func()) {
	c, ok := ctx.Value(clockKey{}).(*clock)
	if !ok {
		return func() {}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pauses++
	if c.pauses == 1 {
		c.timer.Stop()
		c.left -= time.Since(c.since)
	}
	return c.resume
}

func (c *clock) resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pauses--
	if c.pauses == 0 && c.Context.Err() == nil {
		c.since = time.Now()
		c.timer.Reset(c.left)
	}
}
