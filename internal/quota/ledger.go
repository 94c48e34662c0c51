package quota

import (
	"container/list"
	"iter"
	"time"
)

// Ledger holds a value for each recently used key. Clients choose their ids freely, so it has a
// maximum size. The zero value is empty.
type Ledger[K comparable, V any] struct {
	entries map[K]*list.Element
	byUse   list.List // of *entry, the most recently used first
}

type entry[K comparable, V any] struct {
	key   K
	used  time.Time
	value V
}

// expiry is how long an unused entry is kept, as in Kafka.
const expiry = time.Hour

// Use returns the value of key, and adds a zero value if there is none. It drops the entries that
// have expired, and the least recently used ones beyond size.
func (l *Ledger[K, V]) Use(now time.Time, key K, size int) *V {
	element := l.entries[key]
	if element == nil {
		if l.entries == nil {
			l.entries = make(map[K]*list.Element)
		}
		element = l.byUse.PushFront(&entry[K, V]{key: key})
		l.entries[key] = element
	}
	l.byUse.MoveToFront(element)
	e := element.Value.(*entry[K, V])
	e.used = now
	l.trim(now, size)
	return &e.value
}

// Expire drops the entries that have expired. Otherwise they stay until the next Use.
func (l *Ledger[K, V]) Expire(now time.Time) {
	l.trim(now, len(l.entries))
	if len(l.entries) == 0 {
		l.entries = nil // a map never shrinks
	}
}

func (l *Ledger[K, V]) trim(now time.Time, size int) {
	for last := l.byUse.Back(); last != nil; last = l.byUse.Back() {
		old := last.Value.(*entry[K, V])
		if len(l.entries) <= size && now.Sub(old.used) < expiry {
			break
		}
		delete(l.entries, old.key)
		l.byUse.Remove(last)
	}
}

// Values returns the values that haven't expired. That doesn't count as using them.
func (l *Ledger[K, V]) Values(now time.Time) iter.Seq[*V] {
	return func(yield func(*V) bool) {
		for element := l.byUse.Front(); element != nil; element = element.Next() {
			if e := element.Value.(*entry[K, V]); now.Sub(e.used) >= expiry || !yield(&e.value) {
				return
			}
		}
	}
}
