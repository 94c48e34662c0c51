package admissionloop

import (
	"sync"
	"time"
)

// Detacher runs calls that a stalled disk may hold up for any time. The zero value is ready to use.
type Detacher struct {
	mu      sync.RWMutex
	closed  bool
	running sync.WaitGroup
}

// Run calls f on another goroutine, and waits for it for at most the given time. After Close, it
// simply calls f.
func (d *Detacher) Run(patience time.Duration, f func()) {
	done := make(chan struct{})
	if !d.start(func() { f(); close(done) }) {
		f()
		return
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
}

func (d *Detacher) start(f func()) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if !d.closed {
		d.running.Go(f)
	}
	return !d.closed
}

// Close waits for the calls under way.
func (d *Detacher) Close() {
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	d.running.Wait()
}
