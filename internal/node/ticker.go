package node

import "time"

// ticker calls a function at regular intervals on its own goroutine.
type ticker struct {
	quit chan struct{}
	done chan struct{}
}

func (t *ticker) start(every time.Duration, f func(now time.Time)) {
	t.quit, t.done = make(chan struct{}), make(chan struct{})
	go func() {
		defer close(t.done)
		tick := time.NewTicker(max(every, time.Millisecond))
		defer tick.Stop()
		for {
			select {
			case <-t.quit:
				return
			case now := <-tick.C:
				f(now)
			}
		}
	}()
}

func (t *ticker) stop() {
	if t.quit == nil {
		return
	}
	close(t.quit)
	<-t.done
}
