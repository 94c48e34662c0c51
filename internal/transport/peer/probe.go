package peer

import (
	"context"
	"time"
)

// Probe finds out whether anything listens on a node's addresses, without sending anything. It
// calls done once, and doesn't block. The error is Refused only if all addresses refuse.
func (c *Client) Probe(to []Endpoint, timeout time.Duration, done func(error)) {
	c.mu.Lock()
	closed := c.closed
	if !closed {
		c.tasks.Go(func() { done(c.probe(to, timeout)) })
	}
	c.mu.Unlock()
	if closed {
		done(ErrClosed)
	}
}

func (c *Client) probe(to []Endpoint, timeout time.Duration) (refusal error) {
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	for _, e := range to {
		conn, err := c.cfg.Dial(ctx, "tcp", e.String())
		if err == nil {
			return conn.Close()
		}
		refusal = err
		if !Refused(err) {
			return err
		}
	}
	return refusal
}
