package server

import (
	"container/list"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"
)

// Buffers have fixed sizes: 4 KB, 16 KB, 64 KB, 128 KB and 256 KB, and above that four sizes per
// doubling. A frame just above a power of two, such as 1 MB of records with its header, therefore
// doesn't need twice its size. Buffers above maxPooled are left to the garbage collector,
// preventing a single frame of 100 MB from occupying 100 MB for long.
const (
	smallest  = 4 << 10
	maxPooled = 8 << 20
)

var small = [...]int{4 << 10, 16 << 10, 64 << 10, 128 << 10, 256 << 10}

// buffer is a pooled piece of memory. It is always used through a pointer because putting a slice
// into a sync.Pool would allocate.
type buffer struct {
	b     []byte
	class int // index of its pool; -1 means not pooled
}

var pools [64]sync.Pool

// classOf returns the smallest class with buffers of at least n bytes, and the size of these
// buffers.
func classOf(n int) (class, size int) {
	for i, s := range small {
		if n <= s {
			return i, s
		}
	}
	// Here n > 256 KB. k is chosen such that 2^k < n <= 2^(k+1). The sizes in between are 2^(k-2)
	// apart.
	k := bits.Len(uint(n-1)) - 1
	step := 1 << (k - 2)
	i := (n - 1<<k + step - 1) / step // 1..4
	return len(small) + (k-18)*4 + i - 1, 1<<k + i*step
}

// getBuffer returns a buffer with at least n bytes.
func getBuffer(n int) *buffer {
	class, size := classOf(n)
	if size > maxPooled {
		return &buffer{make([]byte, n), -1}
	}
	if b, ok := pools[class].Get().(*buffer); ok {
		return b
	}
	return &buffer{make([]byte, size), class}
}

// wipeBuffers makes put erase each buffer. Tests set it to notice a use after put.
var wipeBuffers bool

// put returns the buffer to its pool. The buffer must not be used after that.
func (b *buffer) put() {
	if wipeBuffers {
		clear(b.b)
	}
	if b.class >= 0 {
		pools[b.class].Put(b)
	}
}

// budget limits the total memory of frames above 16 KB that are being received or handled. Like
// Kafka's pool, it grants a request while anything is left. Even a frame larger than the whole
// budget can therefore be received, but only alone.
//
// Frames above maxPooled are only granted while they hold less than half of the budget. Otherwise a
// few slow senders of such frames would keep all other producers waiting.
//
// Waiting connections are served in order. A release takes their bytes for them before it wakes
// them, so nobody is woken in vain, and nobody depends on another one to pass its turn on. The
// order only changes behind stalled clients: see nextLocked.
//
// Slow senders of large frames can keep that queue waiting for a minute. So a part of the budget is
// a reserve, which only serves small claims that would otherwise wait. Its bytes never mix with the
// others, so small claims can't take a large one's turn.
type budget struct {
	limited   bool
	half      int64
	available atomic.Int64 // without the reserve
	watch     func()       // starts the goroutine of stalls.go; may be nil

	mu   sync.Mutex // guards the fields below, and the place of each claim
	huge int64      // bytes left for frames above maxPooled
	// waiting and waitingHuge contain the claims up to and above maxPooled, oldest first.
	waiting, waitingHuge list.List
	claims               int64 // how many there have been
	fromBack             bool  // see nextLocked
	reserve              reserve
	shortage
}

// These values are guesses. With a budget of 256 MB, the reserve holds 128 to 512 frames.
const (
	reserveFraction = 8
	maxSmallClaim   = 256 << 10
)

// reserve is the part of a budget that is kept for small claims. It is never overdrawn.
type reserve struct {
	size, left int64
	waiting    list.List // the small claims of budget.waiting, oldest first
}

func (r *reserve) serves(n int) bool { return int64(n) <= min(maxSmallClaim, r.size) }

// claim is the wish of a waiting connection.
type claim struct {
	c      *conn
	bytes  int
	since  time.Time
	number int64         // orders the claims of both queues
	place  *list.Element // in its queue; nil once the bytes are taken for it

	reservePlace *list.Element // in the reserve's queue as well, if it is small
	fromReserve  bool          // the bytes were taken there
}

func newBudget(bytes int64) *budget {
	b := &budget{limited: bytes > 0, half: bytes / 2, huge: bytes - bytes/2}
	b.reserve.size, b.reserve.left = bytes/reserveFraction, bytes/reserveFraction
	b.available.Store(bytes - b.reserve.size)
	return b
}

// try takes n bytes. If nothing is left, it returns false and wakes c when it is its turn. c must
// then call try again, or forget. If the bytes come from the reserve, it sets c.fromReserve.
func (b *budget) try(c *conn, n int) bool {
	if c.claim != nil && c.claim.bytes != n {
		b.forget(c)
	}
	if !b.limited || (c.claim == nil && n <= maxPooled && b.take(n)) {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.claim == nil {
		b.claims++
		c.claim = &claim{c: c, bytes: n, since: time.Now(), number: b.claims}
		c.claim.place = b.queueOf(n).PushBack(c.claim)
		if b.reserve.serves(n) {
			c.claim.reservePlace = b.reserve.waiting.PushBack(c.claim)
		}
		b.grantLocked(c)
		if c.claim.place != nil {
			b.totals.Waits++
			b.missLocked()
		}
	}
	if c.claim.place != nil {
		return false
	}
	c.fromReserve, c.claim = c.claim.fromReserve, nil
	return true
}

func (b *budget) queueOf(n int) *list.List {
	if n > maxPooled {
		return &b.waitingHuge
	}
	return &b.waiting
}

// grantLocked takes the bytes of the oldest claims while any are left. It wakes their connections,
// except for the caller's.
func (b *budget) grantLocked(caller *conn) {
	for {
		w := b.takeForNextLocked()
		if w == nil {
			w = b.takeFromReserveLocked()
		}
		if w == nil {
			return
		}
		b.dequeueLocked(w)
		if w.c != caller {
			b.totals.Waited += time.Since(w.since)
			w.c.wake()
		}
	}
}

// takeForNextLocked takes the bytes of the claim whose turn it is, and returns that claim or nil.
func (b *budget) takeForNextLocked() *claim {
	next := b.nextLocked()
	if h := b.waitingHuge.Front(); h != nil && b.huge > 0 && (next == nil || h.Value.(*claim).number < next.Value.(*claim).number) {
		next = h
	}
	if next == nil {
		return nil
	}
	w := next.Value.(*claim)
	if !b.take(w.bytes) {
		return nil
	}
	if w.bytes > maxPooled {
		b.huge -= int64(w.bytes)
	}
	b.fromBack = !b.fromBack
	return w
}

// takeFromReserveLocked does the same for the oldest small claim.
func (b *budget) takeFromReserveLocked() *claim {
	next := b.reserve.waiting.Front()
	if next == nil {
		return nil
	}
	w := next.Value.(*claim)
	if int64(w.bytes) > b.reserve.left {
		return nil
	}
	b.reserve.left -= int64(w.bytes)
	w.fromReserve = true
	return w
}

func (b *budget) dequeueLocked(w *claim) {
	b.queueOf(w.bytes).Remove(w.place)
	if w.reservePlace != nil {
		b.reserve.waiting.Remove(w.reservePlace)
	}
	w.place, w.reservePlace = nil, nil
}

// nextLocked returns the next claim up to maxPooled, or nil. After stalled connections have been
// closed, more of them may be in the queue, and each budget full of them takes seconds to find. So
// the newest claims then get every second turn.
func (b *budget) nextLocked() *list.Element {
	if b.fromBack && b.waiting.Len() > 1 && time.Since(b.closedAt) < clearingTime {
		return b.waiting.Back()
	}
	return b.waiting.Front()
}

// tryPart takes n bytes for the beginning of a frame, if that leaves more than half of the budget.
func (b *budget) tryPart(n int) bool {
	return !b.limited || (n <= maxPooled && b.takeAbove(n, b.half+int64(n)))
}

func (b *budget) take(n int) bool { return b.takeAbove(n, 0) }

// takeAbove takes n bytes if more than least are available.
func (b *budget) takeAbove(n int, least int64) bool {
	for {
		a := b.available.Load()
		if a <= least {
			return false
		}
		if b.available.CompareAndSwap(a, a-int64(n)) {
			return true
		}
	}
}

// overdraw takes n bytes that are in use already. release returns them.
func (b *budget) overdraw(n int) {
	b.available.Add(-int64(n))
	if n > maxPooled {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.huge -= int64(n)
	}
}

func (b *budget) release(n int) {
	if !b.limited || n == 0 {
		return
	}
	if n > maxPooled {
		b.mu.Lock()
		b.huge += int64(n)
		b.mu.Unlock()
	}
	b.refill(int64(n))
}

// refill makes bytes available, and passes them to those who wait.
func (b *budget) refill(n int64) {
	if b.available.Add(n) <= 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.grantLocked(nil)
}

// releaseTo returns bytes that try has granted to the place they came from.
func (b *budget) releaseTo(reserve bool, n int) {
	if !reserve {
		b.release(n)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reserve.left += int64(n)
	b.grantLocked(nil)
}

// left returns the bytes that nobody holds, including those of the reserve.
func (b *budget) left() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.available.Load() + b.reserve.left
}

// forget ends the wait of a connection, if there is one. If its turn has come, it passes to others.
func (b *budget) forget(c *conn) {
	if w := c.claim; w != nil {
		c.claim = nil
		if !b.withdraw(w) {
			b.releaseTo(w.fromReserve, w.bytes)
		}
	}
}

// withdraw removes a claim from its queue. It returns false if the claim has been granted.
func (b *budget) withdraw(w *claim) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if w.place == nil {
		return false
	}
	b.dequeueLocked(w)
	b.totals.Waited += time.Since(w.since)
	b.grantLocked(nil) // the reserve may have enough for a smaller claim behind it
	return true
}
