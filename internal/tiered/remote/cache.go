package remote

import (
	"sync"
)

// cacheBytes limits each half of a cache. It is a guess, and holds the indexes of 30 GB.
const cacheBytes = 4 << 20

// cache keeps the values that were used since its newer half was last full.
type cache[K comparable, V any] struct {
	mu           sync.Mutex
	newer, older map[K]sized[V]
	bytes        int // of newer
}

type sized[V any] struct {
	value V
	bytes int
}

func (c *cache[K, V]) get(key K) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.newer[key]
	if !ok {
		if e, ok = c.older[key]; ok {
			c.putLocked(key, e)
		}
	}
	return e.value, ok
}

func (c *cache[K, V]) put(key K, value V, bytes int) {
	const overhead = 256
	c.mu.Lock()
	defer c.mu.Unlock()
	c.putLocked(key, sized[V]{value, bytes + overhead})
}

func (c *cache[K, V]) putLocked(key K, e sized[V]) {
	if c.newer == nil || c.bytes+e.bytes > cacheBytes {
		c.newer, c.older, c.bytes = map[K]sized[V]{}, c.newer, 0
	}
	c.newer[key], c.bytes = e, c.bytes+e.bytes
}
