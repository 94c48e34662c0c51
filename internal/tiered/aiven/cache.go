package aiven

import (
	"container/list"
	"sync"
)

// cache keeps the most recently used values up to a total size, and always the newest one.
type cache[K comparable, V any] struct {
	limit int

	mu      sync.Mutex
	size    int
	entries map[K]*list.Element
	order   list.List // of entry, the newest first
}

type entry[K comparable, V any] struct {
	key   K
	value V
	size  int
}

// entryOverhead estimates what an entry needs beside its value.
const entryOverhead = 256

// use calls f with the key's value, if there is one. The value isn't evicted while f runs.
func (c *cache[K, V]) use(key K, f func(V)) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.entries[key]
	if ok {
		c.order.MoveToFront(e)
		f(e.Value.(entry[K, V]).value)
	}
	return ok
}

func (c *cache[K, V]) put(key K, value V, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[K]*list.Element{}
	}
	c.evict(c.entries[key])
	size += entryOverhead
	for c.size > 0 && c.size+size > c.limit {
		c.evict(c.order.Back())
	}
	c.entries[key] = c.order.PushFront(entry[K, V]{key, value, size})
	c.size += size
}

func (c *cache[K, V]) remove(key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evict(c.entries[key])
}

func (c *cache[K, V]) evict(e *list.Element) {
	if e == nil {
		return
	}
	old := c.order.Remove(e).(entry[K, V])
	delete(c.entries, old.key)
	c.size -= old.size
}

// buffer is reused memory for chunks. As garbage, they would double the heap of a busy node.
type buffer struct{ b []byte }

var buffers = sync.Pool{New: func() any { return new(buffer) }}

func newBuffer(size int) *buffer {
	b := buffers.Get().(*buffer)
	if cap(b.b) < size+decoderSlack {
		b.b = make([]byte, maxStored(size)) // then a chunk's stored and decoded forms can swap buffers
	}
	b.b = b.b[:size]
	return b
}

func (b *buffer) release() { buffers.Put(b) }
