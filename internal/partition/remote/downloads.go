package remote

// Handlers never block. So a question about remote records begins a download, and gets a
// replica.Wait. When it is asked again, the answer is at hand. It may be another request that asks,
// so a consumer makes progress even if the store is slower than every fetch's deadline.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/transport/meter"
)

// These values are guesses.
const (
	// downloadBudget limits the memory for records, including those that responses still hold. A
	// larger batch is downloaded alone.
	downloadBudget = 64 << 20
	// sizeStep is the unit of that memory, and the least that any answer counts for.
	sizeStep = 64 << 10
	// claimTime is how long an answer is safe from other downloads, unless it was used.
	claimTime = 2 * time.Second
	// keepTime is how long an answer stays if nothing needs its memory.
	keepTime = 20 * time.Second
)

// downloads has the questions that are waiting, running or answered.
type downloads struct {
	o       *Options
	buffers [8]sync.Pool // of *[]byte; pool i has sizeStep<<i bytes
	times   meter.Histogram

	mu              sync.Mutex  // also guards each download's fields, except the answer while it runs
	all             []*download // oldest first
	queued, running int
	used, held      int           // bytes of all that have begun, and of those that responses refer to
	turn            *replica.Wait // for questions that were turned away
}

// download is a question and its answer.
type download struct {
	question any // comparable
	run      func(context.Context, *download) error
	size     int // of the buffer that run needs, or 0

	wait          replica.Wait
	begun, served bool
	done          time.Time // zero until run has returned
	holders       int
	buffer        *[]byte
	answer        any
	err           error
}

// needsBuffer is returned by a run that must be repeated with a buffer of this size.
type needsBuffer int

func (n needsBuffer) Error() string { return fmt.Sprintf("the batch has %d bytes", int(n)) }

// class returns the index of the pool for a buffer, and the buffer's capacity.
func (ds *downloads) class(size int) (i, capacity int) {
	for i = range ds.buffers {
		if size <= sizeStep<<i {
			return i, sizeStep << i
		}
	}
	return -1, size
}

// ask returns the answer to a question that needs no buffer, once.
func (ds *downloads) ask(question any, run func(context.Context) (any, error)) (any, error) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	i := slices.IndexFunc(ds.all, func(d *download) bool { return d.question == question })
	if i < 0 {
		return nil, ds.beginLocked(&download{question: question, run: func(ctx context.Context, d *download) (err error) {
			d.answer, err = run(ctx)
			return err
		}})
	}
	d := ds.all[i]
	if d.done.IsZero() {
		return nil, &d.wait
	}
	ds.dropLocked(func(o *download) bool { return o == d })
	return d.answer, d.err
}

func (ds *downloads) fullLocked() bool {
	return ds.queued >= ds.o.Config().RemoteLogReaderMaxPendingTasks()
}

// beginLocked queues a download if it can, and returns what to wait for.
func (ds *downloads) beginLocked(d *download) *replica.Wait {
	if ds.fullLocked() {
		return ds.turn
	}
	ds.all, ds.queued = append(ds.all, d), ds.queued+1
	ds.fillLocked()
	return &d.wait
}

// fillLocked starts the oldest downloads, as far as there are readers and memory.
func (ds *downloads) fillLocked() {
	for ds.queued > 0 && ds.running < ds.o.Config().RemoteLogReaderThreads() {
		d := ds.all[slices.IndexFunc(ds.all, func(d *download) bool { return !d.begun })]
		_, need := ds.class(d.size)
		// A slow client may hold its records for long, and must not keep a large batch waiting.
		fits := func() bool { return ds.used+need <= downloadBudget || ds.used == ds.held && ds.used < downloadBudget }
		now := ds.o.Now()
		if ds.dropLocked(func(o *download) bool { return !fits() && (o.served || now.Sub(o.done).Abs() > claimTime) }); !fits() {
			return
		}
		d.begun, ds.queued, ds.running, ds.used = true, ds.queued-1, ds.running+1, ds.used+need
		ds.o.Go(func(ctx context.Context) { ds.run(ctx, d) })
	}
}

func (ds *downloads) run(ctx context.Context, d *download) {
	if i, capacity := ds.class(d.size); d.size > 0 {
		if i >= 0 {
			d.buffer, _ = ds.buffers[i].Get().(*[]byte)
		}
		if d.buffer == nil {
			d.buffer = new(make([]byte, capacity))
		}
	}
	began := ds.o.Now()
	err := d.run(ctx, d)
	size, again := errors.AsType[needsBuffer](err)
	ds.mu.Lock()
	if ds.running--; again {
		ds.freeLocked(d)
		d.size, d.begun, ds.queued = int(size), false, ds.queued+1
	} else {
		d.done, d.err = ds.o.Now(), forClient(err)
		ds.times.Add(d.done.Sub(began), 1)
	}
	ds.fillLocked()
	ds.mu.Unlock()
	if !again {
		d.wait.End()
		ds.nextTurn()
	}
}

// forClient gives an error its code. A fault of the store must not look like one of the disk.
func forClient(err error) error {
	if _, ok := err.(*kerr.Error); ok || err == nil {
		return err
	}
	if superseded(err) {
		return kerr.ReplicaNotAvailable.With("%v", err)
	}
	return kerr.UnknownServerError.With("%v", err)
}

// dropLocked forgets the answers for which drop returns true, unless a response refers to them.
func (ds *downloads) dropLocked(drop func(*download) bool) {
	ds.all = slices.DeleteFunc(ds.all, func(d *download) bool {
		gone := !d.done.IsZero() && d.holders == 0 && drop(d)
		if gone {
			ds.freeLocked(d)
		}
		return gone
	})
}

func (ds *downloads) freeLocked(d *download) {
	i, capacity := ds.class(d.size)
	if i >= 0 && d.buffer != nil {
		ds.buffers[i].Put(d.buffer)
	}
	d.buffer, ds.used = nil, ds.used-capacity
}

// holdLocked keeps a download's buffer until the result is called.
func (ds *downloads) holdLocked(d *download) (release func()) {
	_, capacity := ds.class(d.size)
	if d.served, d.holders = true, d.holders+1; d.holders == 1 {
		ds.held += capacity
	}
	return func() {
		ds.mu.Lock()
		defer ds.mu.Unlock()
		if d.holders--; d.holders == 0 {
			ds.held -= capacity
		}
		ds.fillLocked()
	}
}

// nextTurn lets the questions that were turned away try again.
func (ds *downloads) nextTurn() {
	ds.mu.Lock()
	turn := ds.turn
	ds.turn = new(replica.Wait)
	ds.mu.Unlock()
	turn.End()
}

func (ds *downloads) tick(now time.Time) {
	ds.mu.Lock()
	ds.dropLocked(func(d *download) bool {
		age := now.Sub(d.done).Abs()
		return age > keepTime || d.err != nil && age > claimTime
	})
	ds.fillLocked()
	ds.mu.Unlock()
	ds.nextTurn()
}
