package remote

// Handlers never block. So a question about remote records begins a download, and gets a
// replica.Wait. When it is asked again, the answer is at hand. It may be another request that asks,
// so a consumer makes progress even if the store is slower than every fetch's deadline.

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/tiered/readcache"
)

// These values are guesses.
const (
	keepTime      = 20 * time.Second // of an answer
	keepErrorTime = 2 * time.Second
	maxAnswers    = 2048
	// maxQueued bounds the questions that have not begun. It is high, because those that are turned
	// away lose their order, and some would starve.
	maxQueued = 2048
)

// downloads has the questions of one kind that are waiting, running or answered. Each kind has its
// own threads and its own queue.
type downloads struct {
	o     *Options
	times meter.Histogram

	mu              sync.Mutex  // also guards each download's fields, except its results while it runs
	all             []*download // oldest first
	queued, running int
	begun           [origins]int  // they run, or wait without a thread
	turn            *replica.Wait // for questions that were turned away
}

// download is a question and its answer.
type download struct {
	question any // comparable
	run      func(context.Context, *download) error
	origin   origin

	wait    replica.Wait
	begun   bool
	done    time.Time // zero until run has returned
	answer  any
	payload *readcache.Payload // the answer's records, or nil
	err     error
}

// origin says from where a download will probably get its bytes.
type origin int

const (
	fromStore origin = iota
	fromCache
	origins
)

func newDownloads(o *Options) *downloads { return &downloads{o: o, turn: new(replica.Wait)} }

// ask returns the answer to a question, once.
func (ds *downloads) ask(question any, run func(context.Context) (any, error)) (any, error) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	i := slices.IndexFunc(ds.all, func(d *download) bool { return d.question == question })
	if i < 0 && ds.fullLocked() {
		return nil, ds.turn
	}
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

func (ds *downloads) fullLocked() bool { return ds.queued >= maxQueued }

// beginLocked queues a download, and returns what to wait for.
func (ds *downloads) beginLocked(d *download) *replica.Wait {
	ds.all, ds.queued = append(ds.all, d), ds.queued+1
	ds.fillLocked()
	return &d.wait
}

// fillLocked starts the oldest downloads, as far as there are threads. Cached ones have
// their own places: behind the others, their chunks might be evicted before their turn.
func (ds *downloads) fillLocked() {
	c := ds.o.Config()
	places := c.RemoteLogReaderThreads() + c.RemoteLogReaderMaxPendingTasks()
	for ds.queued > 0 && ds.running < c.RemoteLogReaderThreads() {
		i := slices.IndexFunc(ds.all, func(d *download) bool { return !d.begun && ds.begun[d.origin] < places })
		if i < 0 {
			return
		}
		d := ds.all[i]
		ds.begun[d.origin]++
		d.begun, ds.queued, ds.running = true, ds.queued-1, ds.running+1
		ds.o.Go(func(ctx context.Context) { ds.run(ctx, d) })
	}
}

func (ds *downloads) run(ctx context.Context, d *download) {
	began := ds.o.Now()
	err := d.run(ctx, d)
	ds.mu.Lock()
	ds.running--
	ds.begun[d.origin]--
	d.done, d.err = ds.o.Now(), forClient(err)
	ds.times.Add(d.done.Sub(began), 1)
	ds.fillLocked()
	full := ds.fullLocked()
	ds.mu.Unlock()
	d.wait.End()
	if !full {
		ds.nextTurn()
	}
}

// await lets a download wait without its thread. So a read whose records are cached doesn't queue
// behind those that wait for the store.
func (ds *downloads) await(ctx context.Context, w *replica.Wait) error {
	ds.addRunning(-1)
	defer ds.addRunning(1)
	return ds.o.Await(ctx, w)
}

func (ds *downloads) addRunning(n int) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	ds.running += n
	ds.fillLocked()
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

// dropLocked forgets the answers for which drop returns true.
func (ds *downloads) dropLocked(drop func(*download) bool) {
	ds.all = slices.DeleteFunc(ds.all, func(d *download) bool {
		gone := !d.done.IsZero() && drop(d)
		if gone {
			d.payload.Discard()
		}
		return gone
	})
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
		return age > keepTime || (d.err != nil && age > keepErrorTime) || (d.payload != nil && d.payload.Gone())
	})
	excess := len(ds.all) - ds.queued - maxAnswers
	ds.dropLocked(func(*download) bool {
		excess--
		return excess >= 0
	})
	ds.fillLocked()
	ds.mu.Unlock()
	ds.nextTurn()
}

// load returns the length of the queue, and the unused share of the threads, as if waiting
// downloads needed threads too.
func (ds *downloads) load() (queued int, idle float64) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	threads, begun := ds.o.Config().RemoteLogReaderThreads(), ds.begun[fromStore]+ds.begun[fromCache]
	return ds.queued + max(0, begun-threads), max(0, 1-float64(begun)/float64(threads))
}
