package server

import (
	"math"
	"math/bits"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/duration"
)

// wheel handles all deadlines of a server: those of Pendings, mutes and idle connections. Most
// deadlines are removed long before they are due, so adding and removing must be very cheap.
// Runtime timers would be ten times as expensive.
//
// There are two rings with 1024 slots each. A slot in the first ring is one tick (1 ms) long, so
// this ring contains everything that is due within 1024 ticks. A slot in the second ring is 1024
// ticks long, which adds up to 17 minutes. When the time of such a slot starts, its entries move to
// the first ring. Later deadlines are in the last slot of the second ring and are placed again when
// that slot starts. A single runtime timer sleeps until the next slot with entries, so an idle
// server doesn't wake up.
//
// Owners are called while the wheel's lock is held, ensuring that an entry can't fire after remove.
// They must neither block nor call the wheel.
type wheel struct {
	mu      sync.Mutex
	base    time.Time
	tick    int64 // everything up to this tick has fired
	near    ring
	far     ring
	timer   *time.Timer
	armed   int64 // the tick for which timer is set
	stopped bool
}

const (
	slots    = 1024
	slotMask = slots - 1
	slotBits = 10
	never    = math.MaxInt64
)

// ring is a circular array of lists. It has one bit for each list, which is set if the list has
// entries.
type ring struct {
	heads [slots]wheelNode
	used  [slots / 64]uint64
}

// wheelNode is an entry of the wheel, embedded in its owner. The zero value is ready to use.
type wheelNode struct {
	prev, next *wheelNode
	at         int64 // tick at which it is due
	ring       *ring // nil if it isn't in the wheel
	slot       int64
	owner      deadlineOwner
}

// deadlineOwner handles a deadline that is due. due returns the next deadline, or the zero time if
// there is none.
type deadlineOwner interface {
	due(now time.Time) time.Time
}

func newWheel(base time.Time) *wheel {
	w := &wheel{base: base, armed: never}
	for _, r := range []*ring{&w.near, &w.far} {
		for i := range r.heads {
			r.heads[i].prev, r.heads[i].next = &r.heads[i], &r.heads[i]
		}
	}
	return w
}

// ticks converts a time to ticks, rounding up to avoid firing too early.
func (w *wheel) ticks(t time.Time) int64 {
	const century = 100 * 365 * 24 * time.Hour
	d := t.Sub(w.base)
	if t == t.Round(0) { // only wall time, which may have been stepped since base
		now := time.Now()
		d = now.Sub(w.base) + min(max(t.Sub(now), -century), century)
	}
	return int64((min(d, century) + time.Millisecond - 1) / time.Millisecond)
}

// add adds n or moves it if it is already in the wheel.
func (w *wheel) add(n *wheelNode, at time.Time, owner deadlineOwner) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped {
		return
	}
	w.unlink(n)
	n.owner = owner
	w.place(n, w.ticks(at))
	t := n.at
	if n.ring == &w.far {
		t = (w.tick>>slotBits + (n.slot-w.tick>>slotBits)&slotMask) << slotBits // start of its slot
	}
	w.arm(t)
}

// remove removes n if it is in the wheel. After that, its owner won't be called for it.
func (w *wheel) remove(n *wheelNode) {
	w.mu.Lock()
	w.unlink(n)
	w.mu.Unlock()
}

func (w *wheel) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	if w.timer != nil {
		w.timer.Stop()
	}
}

func (w *wheel) place(n *wheelNode, at int64) {
	if at <= w.tick {
		at = w.tick + 1
	}
	n.at = at
	r, slot := &w.near, at&slotMask
	if at-w.tick >= slots {
		block := at >> slotBits
		if last := w.tick>>slotBits + slots - 1; block > last {
			block = last
		}
		r, slot = &w.far, block&slotMask
	}
	h := &r.heads[slot]
	n.ring, n.slot, n.prev, n.next = r, slot, h.prev, h
	h.prev.next, h.prev = n, n
	r.used[slot>>6] |= 1 << (slot & 63)
}

func (w *wheel) unlink(n *wheelNode) {
	if n.ring == nil {
		return
	}
	n.prev.next, n.next.prev = n.next, n.prev
	if n.prev == n.next { // the list is now empty
		n.ring.used[n.slot>>6] &^= 1 << (n.slot & 63)
	}
	n.prev, n.next, n.ring = nil, nil, nil
}

// next returns the first tick after w.tick at which there is something to do.
func (w *wheel) next() int64 {
	t := int64(never)
	if d := w.near.distance((w.tick + 1) & slotMask); d >= 0 {
		t = w.tick + 1 + d
	}
	block := w.tick>>slotBits + 1
	if d := w.far.distance(block & slotMask); d >= 0 {
		t = min(t, (block+d)<<slotBits)
	}
	return t
}

// distance returns the number of slots between from and the next list with entries, or -1 if all
// lists are empty.
func (r *ring) distance(from int64) int64 {
	word, bit := from>>6, from&63
	if u := r.used[word] >> bit; u != 0 {
		return int64(bits.TrailingZeros64(u))
	}
	for i := int64(1); i <= int64(len(r.used)); i++ {
		if u := r.used[(word+i)%int64(len(r.used))]; u != 0 {
			return i<<6 - bit + int64(bits.TrailingZeros64(u))
		}
	}
	return -1
}

// arm sets the timer for tick t, unless it will fire earlier anyway.
func (w *wheel) arm(t int64) {
	if t >= w.armed || w.stopped {
		return
	}
	w.armed = t
	d := time.Until(w.base.Add(duration.Millis(t)))
	if w.timer == nil {
		w.timer = time.AfterFunc(d, w.fire)
		return
	}
	w.timer.Reset(d)
}

func (w *wheel) fire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped {
		return
	}
	now := time.Now()
	w.advance(now, int64(now.Sub(w.base)/time.Millisecond))
	w.armed = never
	w.arm(w.next())
}

// advance fires everything up to tick `to`.
func (w *wheel) advance(now time.Time, to int64) {
	for {
		t := w.next()
		if t > to {
			w.tick = max(w.tick, to)
			return
		}
		w.tick = t
		if t&slotMask == 0 {
			w.each(&w.far, t>>slotBits&slotMask, func(n *wheelNode) {
				if n.at <= t {
					w.call(n, now)
				} else {
					w.place(n, n.at)
				}
			})
		}
		w.each(&w.near, t&slotMask, func(n *wheelNode) { w.call(n, now) })
	}
}

func (w *wheel) call(n *wheelNode, now time.Time) {
	if again := n.owner.due(now); !again.IsZero() {
		w.place(n, w.ticks(again))
	}
}

// each removes all entries from a list and calls f for each of them. f may add them again.
func (w *wheel) each(r *ring, slot int64, f func(*wheelNode)) {
	h := &r.heads[slot]
	first := h.next
	if first == h {
		return
	}
	h.prev.next = nil
	h.prev, h.next = h, h
	r.used[slot>>6] &^= 1 << (slot & 63)
	for n := first; n != nil; {
		next := n.next
		n.prev, n.next, n.ring = nil, nil, nil
		f(n)
		n = next
	}
}
