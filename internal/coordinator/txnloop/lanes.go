package txnloop

import (
	"maps"
	"slices"
	"sync"

	"github.com/highwater/highwater/internal/kafka"
)

// lanes collects items for each broker while a request to it is in flight.
type lanes[T any] struct {
	// send sends one request and calls next when it has completed.
	send func(to kafka.BrokerID, items []T)

	mu      sync.Mutex
	waiting map[kafka.BrokerID][]T // has an entry for each broker with a request in flight
}

func (l *lanes[T]) add(to kafka.BrokerID, items ...T) {
	l.mu.Lock()
	waiting, busy := l.waiting[to]
	if busy {
		l.waiting[to] = append(waiting, items...)
		l.mu.Unlock()
		return
	}
	if l.waiting == nil {
		l.waiting = map[kafka.BrokerID][]T{}
	}
	l.waiting[to] = nil
	l.mu.Unlock()
	l.send(to, items)
}

// next sends the items that have been collected for a broker since the last request.
func (l *lanes[T]) next(to kafka.BrokerID) {
	l.mu.Lock()
	items := l.waiting[to]
	if len(items) > 0 {
		l.waiting[to] = nil
	} else {
		delete(l.waiting, to)
	}
	l.mu.Unlock()
	if len(items) > 0 {
		l.send(to, items)
	}
}

// takeMoved removes the waiting items that belong to another broker by now.
func (l *lanes[T]) takeMoved(moved func(from kafka.BrokerID, item T) bool) (taken []T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, from := range slices.Sorted(maps.Keys(l.waiting)) {
		var kept []T
		for _, item := range l.waiting[from] {
			if moved(from, item) {
				taken = append(taken, item)
			} else {
				kept = append(kept, item)
			}
		}
		l.waiting[from] = kept
	}
	return taken
}
