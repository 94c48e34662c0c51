package readcache

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/partition/replica"
)

// These values are guesses.
const (
	// stallTime is how long a payload may keep memory that a read waits for.
	stallTime = 50 * time.Millisecond
	// giveUpTime replaces stallTime if no disk takes the payload.
	giveUpTime = 2 * time.Second
	// maxSavedBytes allows the largest responses of 500 clients on the disks.
	maxSavedBytes = 4 << 30
)

// ErrTakenBack ends a response in its middle. The client loses its connection, and fetches again.
var ErrTakenBack = errors.New("the client was slow to take its remote records; other reads needed their memory, and no log directory could take them")

// ResponseOptions configures a Responses.
type ResponseOptions struct {
	MemoryBytes int64 // a larger payload is alone in memory
	Save        Save
	Savers      int                         // calls of Save at a time; 0 means 1
	Go          func(func(context.Context)) // must not wait for the function
	Now         func() time.Time
}

// Responses has the records that wait for their clients.
type Responses struct {
	o ResponseOptions

	mu           sync.Mutex // also guards the fields of each payload
	memory, disk int64
	inMemory     []*Payload // the oldest first
	waiting      []*Payload // for memory, the oldest first
	saving       int
	reserved     int64 // on the disks, for the payloads that are being saved
}

// NewResponses returns a Responses without payloads.
func NewResponses(o ResponseOptions) *Responses { return &Responses{o: o} }

// Payload is the result of one read. Its creator fills Bytes, calls Publish, and later Discard.
// In between, responses may use it.
type Payload struct {
	of       *Responses
	size     int
	admitted replica.Wait
	buffer   *Buffer
	saved    Saved

	published time.Time // or zero
	holders   int       // responses
	pins      int       // calls that are using the buffer or the saved bytes
	served    bool      // it has had a holder
	refused   bool      // by the disks
	discarded bool
}

// New waits for the memory of a payload.
func (rs *Responses) New(ctx context.Context, await Await, size int) (*Payload, error) {
	p := &Payload{of: rs, size: size}
	rs.change(func() { rs.waiting = append(rs.waiting, p) })
	if err := await(ctx, &p.admitted); err != nil {
		return nil, err
	}
	p.buffer = NewBuffer(size)
	return p, nil
}

// Bytes returns the payload's memory. It is valid until Publish or Discard.
func (p *Payload) Bytes() []byte { return p.buffer.Bytes }

// Publish says that the payload is complete.
func (p *Payload) Publish() {
	p.change(func() {
		p.published = p.of.o.Now()
		p.of.inMemory = append(p.of.inMemory, p)
	})
}

// Discard frees the payload as soon as no response holds it. p may be nil.
func (p *Payload) Discard() {
	if p != nil {
		p.change(func() { p.discarded = true })
	}
}

// Gone reports whether the payload's bytes were freed.
func (p *Payload) Gone() bool {
	p.of.mu.Lock()
	defer p.of.mu.Unlock()
	return p.goneLocked()
}

func (p *Payload) goneLocked() bool { return p.buffer == nil && p.saved == nil }

// Hold keeps the payload for a response until Release. It returns false if the payload is gone.
func (p *Payload) Hold() bool {
	p.of.mu.Lock()
	defer p.of.mu.Unlock()
	if p.goneLocked() {
		return false
	}
	p.holders++
	p.served = true
	return true
}

// Release ends a Hold.
func (p *Payload) Release() { p.change(func() { p.holders-- }) }

// View calls f with n bytes from a position on. f must not block, nor keep them.
func (p *Payload) View(position, n int, f func([]byte)) error {
	buffer, saved := p.pin()
	defer p.change(func() { p.pins-- })
	switch {
	case buffer != nil:
		f(buffer.Bytes[position:][:n])
	case saved != nil:
		b := NewBuffer(n)
		defer b.Free()
		if err := saved.Read(position, b.Bytes); err != nil {
			return err
		}
		f(b.Bytes)
	default:
		return ErrTakenBack
	}
	return nil
}

func (p *Payload) pin() (*Buffer, Saved) {
	p.of.mu.Lock()
	defer p.of.mu.Unlock()
	p.pins++
	return p.buffer, p.saved
}

// change is Responses.change, and also frees what the payload no longer needs.
func (p *Payload) change(f func()) {
	p.of.change(func() {
		f()
		if p.pins > 0 {
			return
		}
		unused := p.holders == 0 && (p.discarded || (p.served && p.saved != nil))
		if unused || p.saved != nil {
			p.of.freeMemoryLocked(p)
		}
		if unused && p.saved != nil {
			p.saved.Free()
			p.saved = nil
			p.of.disk -= int64(p.size)
		}
	})
}

func (rs *Responses) freeMemoryLocked(p *Payload) {
	if p.buffer == nil {
		return
	}
	p.buffer.Free()
	p.buffer = nil
	rs.memory -= rounded(p.size)
	if i := slices.Index(rs.inMemory, p); i >= 0 {
		rs.inMemory = slices.Delete(rs.inMemory, i, i+1)
	}
}

// change runs f with the lock, and then gives memory to the payloads that wait.
func (rs *Responses) change(f func()) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	f()
	for len(rs.waiting) > 0 {
		p := rs.waiting[0]
		if rs.memory == 0 || rs.memory+rounded(p.size) <= rs.o.MemoryBytes {
			rs.waiting = slices.Delete(rs.waiting, 0, 1)
			rs.memory += rounded(p.size)
			p.admitted.End()
		} else if !rs.takeBackLocked() {
			return
		}
	}
}

// takeBackLocked takes the memory of one payload, and reports whether it is free already.
//
//  1. A payload that was sent goes. It only stayed in case that another fetch asks for the same.
//  2. A payload that no disk would take goes after giveUpTime.
//  3. Any other moves to a disk after stallTime. No more move at a time than reads wait.
func (rs *Responses) takeBackLocked() bool {
	now := rs.o.Now()
	sent := func(p *Payload) bool { return p.served && p.holders == 0 }
	hopeless := func(p *Payload) bool { return p.refused && now.Sub(p.published).Abs() > giveUpTime }
	stalled := func(p *Payload) bool { return !p.refused && now.Sub(p.published).Abs() > stallTime }
	p := rs.oldestLocked(sent)
	if p == nil {
		p = rs.oldestLocked(hopeless)
	}
	if p != nil {
		rs.freeMemoryLocked(p)
		return true
	}
	for rs.saving < min(max(rs.o.Savers, 1), len(rs.waiting)) {
		p = rs.oldestLocked(stalled)
		if p == nil {
			break
		}
		rs.beginSaveLocked(p)
	}
	return false
}

func (rs *Responses) oldestLocked(is func(*Payload) bool) *Payload {
	for _, p := range rs.inMemory {
		if p.pins == 0 && is(p) {
			return p
		}
	}
	return nil
}

func (rs *Responses) beginSaveLocked(p *Payload) {
	rs.saving++
	p.pins++
	fits := rs.disk+rs.reserved+int64(p.size) <= maxSavedBytes
	rs.reserved += int64(p.size)
	rs.o.Go(func(context.Context) {
		var saved Saved
		if fits {
			saved = rs.o.Save(p.buffer.Bytes)
		}
		p.change(func() {
			rs.saving--
			rs.reserved -= int64(p.size)
			p.pins--
			p.saved, p.refused = saved, saved == nil
			if saved != nil {
				rs.disk += int64(p.size)
			}
		})
	})
}

// Tick applies the limits of time.
func (rs *Responses) Tick() { rs.change(func() {}) }

// Bytes returns the size of the payloads in memory, and on the disks.
func (rs *Responses) Bytes() (memory, disk int64) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.memory, rs.disk
}
