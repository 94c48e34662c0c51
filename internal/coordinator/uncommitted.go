package coordinator

import (
	"iter"
	"math"

	"github.com/highwater/highwater/internal/kafka"
)

// Uncommitted remembers the values that a shard has replaced, until the records that replaced them
// are committed. A shard applies each record at once. With these values, it can still answer a read
// from the committed state, without waiting for the high watermark.
//
// The shard passes on its calls of Appended and Committed. The zero value is ready for use.
type Uncommitted[K comparable, V any] struct {
	// Limit is the number of old values that are kept for one key, or 0 for any number. It bounds
	// the memory while nothing can be committed. Beyond it, Get can return a value that isn't
	// committed yet, but never one that is older than the committed one.
	Limit int
	// Small says that a value takes little memory. Up to maxUnindexed values may then exceed Limit,
	// which saves the work of indexing them.
	Small bool

	// changes is in the order of the log. A change is known by its number, which is its index plus
	// dropped.
	changes []change[K, V]
	dropped int
	// first is the index of the oldest change that isn't committed.
	first int
	// byKey covers the changes from first up to the index indexed. Most changes are committed
	// before anything reads them, so a small one is only added when a read or Limit needs it.
	byKey   map[K]chain
	indexed int
	// inexactEnd is the end of the last change beyond Limit, or 0 once that is committed.
	inexactEnd kafka.Offset
}

// UsualLimit is a Limit that a healthy partition hardly ever reaches. The value is a guess.
const UsualLimit = 8

// maxUnindexed is the number of small changes that need no index yet. The value is a guess.
const maxUnindexed = 4096

// running is the end of the changes of the running operation, whose real end isn't known yet.
const running = math.MaxInt64

type change[K comparable, V any] struct {
	key  K
	old  V
	end  kafka.Offset // the change is committed once the high watermark is here
	next int          // number of the key's next change
}

// chain contains the numbers of a key's oldest and newest change.
type chain struct{ oldest, newest, length int }

// Replace notes that the running operation replaces a key's value.
func (u *Uncommitted[K, V]) Replace(key K, old V) {
	u.changes = append(u.changes, change[K, V]{key: key, old: old, end: running})
	if !u.Small || len(u.changes)-u.indexed > maxUnindexed {
		u.index()
	}
}

// index adds the new changes to byKey. It drops those that aren't needed or are beyond Limit.
func (u *Uncommitted[K, V]) index() {
	for _, x := range u.changes[u.indexed:] {
		number := u.dropped + u.indexed
		c, ok := u.byKey[x.key]
		switch {
		case !ok:
			if u.byKey == nil {
				u.byKey = map[K]chain{}
			}
			c.oldest = number
		case u.changes[c.newest-u.dropped].end == x.end: // they are committed together
			continue
		case c.length == u.Limit:
			u.inexactEnd = x.end
			continue
		default:
			u.changes[c.newest-u.dropped].next = number
		}
		u.byKey[x.key] = chain{c.oldest, number, c.length + 1}
		u.changes[u.indexed] = x
		u.indexed++
	}
	clear(u.changes[u.indexed:])
	u.changes = u.changes[:u.indexed]
}

// Appended notes that the records of all operations so far lie below end.
func (u *Uncommitted[K, V]) Appended(end kafka.Offset) {
	for i := len(u.changes) - 1; i >= 0 && u.changes[i].end == running; i-- {
		u.changes[i].end = end
	}
	if u.inexactEnd == running {
		u.inexactEnd = end
	}
}

// Committed forgets the values that committed records have replaced.
func (u *Uncommitted[K, V]) Committed(highWatermark kafka.Offset) {
	if u.inexactEnd <= highWatermark {
		u.inexactEnd = 0
	}
	for ; u.first < len(u.changes) && u.changes[u.first].end <= highWatermark; u.first++ {
		x := &u.changes[u.first]
		if u.first == u.indexed {
			u.indexed++
		} else if c := u.byKey[x.key]; c.length == 1 {
			delete(u.byKey, x.key)
		} else {
			u.byKey[x.key] = chain{x.next, c.newest, c.length - 1}
		}
	}
	if u.first == 0 || u.first < len(u.changes)/2 {
		return
	}
	if u.first == len(u.changes) && u.first > keptChanges {
		u.changes, u.byKey, u.first, u.indexed = nil, nil, 0, 0
		return
	}
	n := copy(u.changes, u.changes[u.first:])
	clear(u.changes[n:])
	u.changes, u.dropped, u.indexed, u.first = u.changes[:n], u.dropped+u.first, u.indexed-u.first, 0
}

// keptChanges is the number of changes above which their memory is freed instead of reused. The
// value is a guess.
const keptChanges = 1024

// Get returns a key's committed value. changed is false if that is its current value.
func (u *Uncommitted[K, V]) Get(key K) (committed V, changed bool) {
	u.index()
	c, changed := u.byKey[key]
	if changed {
		committed = u.changes[c.oldest-u.dropped].old
	}
	return committed, changed
}

// Exact reports whether Get is certain to return only committed values; see Limit.
func (u *Uncommitted[K, V]) Exact() bool {
	u.index()
	return u.inexactEnd == 0
}

// All iterates over the changed keys and their committed values, in the order of the log.
func (u *Uncommitted[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		u.index()
		for i := u.first; i < len(u.changes); i++ {
			x := &u.changes[i]
			if u.byKey[x.key].oldest == u.dropped+i && !yield(x.key, x.old) {
				return
			}
		}
	}
}
