package remote

import (
	"context"
	"sync"
)

// pool runs a limited number of functions at a time, in order. A partition adds at most one.
type pool struct {
	start func(func(context.Context))
	size  func() int

	mu      sync.Mutex
	running int
	queue   []func(context.Context)
}

func (p *pool) add(f func(context.Context)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue = append(p.queue, f)
	p.fillLocked()
}

func (p *pool) fillLocked() {
	for len(p.queue) > 0 && p.running < p.size() {
		f := p.queue[0]
		p.queue, p.running = p.queue[1:], p.running+1
		p.start(func(ctx context.Context) {
			f(ctx)
			p.mu.Lock()
			defer p.mu.Unlock()
			p.running--
			p.fillLocked()
		})
	}
}

// idle returns the unused share of the pool.
func (p *pool) idle() float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(0, 1-float64(p.running)/float64(p.size()))
}
