package remote

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/readcache"
)

// All sizes are a 64th of a broker's, and all times are those of synctest.
const (
	testFetch   = 16 << 10
	testChunk   = 4 * testFetch
	testLatency = 100 * time.Millisecond
)

// readWorld is a Manager and its store. All partitions have the same records.
type readWorld struct {
	*testing.T
	tiered.Store
	m     *Manager
	log   []byte
	batch int // the size of each

	sent, saved           atomic.Int64 // bytes
	diskFull, diskDamaged atomic.Bool
	flip                  atomic.Bool // damages the next download
	outage                atomic.Bool // holds up the downloads of all partitions but 0
}

func withReads(t *testing.T, change func(*ReadOptions), test func(*readWorld)) {
	c, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "controller", "node.id": "9", "listeners": "C://:9093", "controller.listener.names": "C", "controller.quorum.voters": "9@localhost:9093",
	}))
	if err != nil {
		t.Fatal(err)
	}
	const batches = 2000
	content, _ := newSegment(t, batches, 1000)
	synctest.Test(t, func(t *testing.T) {
		w := &readWorld{T: t, log: content.log, batch: len(content.log) / batches}
		o := ReadOptions{Cache: c.RemoteCache(), ResponseBytes: 24 * testFetch, SaveChunk: w.save, SaveResponse: w.save}
		o.Cache.MemoryBytes /= 64
		o.Cache.PrefetchBytes /= 64
		change(&o)
		w.m = New(Options{
			Config: func() *config.Broker { return c }, Store: w, Reads: o, Now: time.Now, Await: awaitEnd,
			Go: func(f func(context.Context)) { go f(t.Context()) },
		})
		go w.tick(o)
		test(w)
		time.Sleep(2 * o.Cache.Retention)
		s := w.m.consumers.stats()
		if memory, _ := w.m.consumers.responses.Bytes(); memory != 0 || s.ResponseDisk != 0 || s.Cache.Memory != 0 || s.Cache.Disk != 0 || w.saved.Load() != 0 {
			t.Errorf("left over: %+v, %d bytes of responses, %d saved", s, memory, w.saved.Load())
		}
	})
}

func defaults(*ReadOptions) {}

func onDisk(o *ReadOptions) { o.Cache.DiskBytes = 400 * testChunk }

func awaitEnd(_ context.Context, w *replica.Wait) error {
	over := make(chan struct{})
	w.Then(func() { close(over) })
	select {
	case <-over:
		return nil
	case <-time.After(time.Hour):
		panic("a wait doesn't end")
	}
}

func (w *readWorld) tick(o ReadOptions) {
	for {
		select {
		case <-w.Context().Done():
			return
		case <-time.After(TickInterval):
		}
		rs := w.m.consumers
		rs.tick(time.Now())
		w.m.repairs.tick(time.Now())
		s := rs.chunks.Stats()
		memory, _ := rs.responses.Bytes()
		if s.Memory > max(o.Cache.MemoryBytes, 2*testChunk) || s.Disk > o.Cache.DiskBytes || memory > max(o.ResponseBytes, testFetch) {
			w.Errorf("beyond the limits: %+v, and %d bytes of responses", s, memory)
		}
	}
}

func (w *readWorld) ChunkSize(context.Context, *tiered.Segment) (int, error) {
	time.Sleep(testLatency)
	return testChunk, nil
}

func (w *readWorld) Read(_ context.Context, s *tiered.Segment, position int64, into []byte) error {
	time.Sleep(testLatency)
	for w.outage.Load() && s.Partition.Index > 0 {
		time.Sleep(testLatency)
	}
	w.sent.Add(int64(copy(into, w.from(s.Start)[position:])))
	if w.flip.Swap(false) {
		into[len(into)/2] ^= 1
	}
	return nil
}

func (w *readWorld) from(offset kafka.Offset) []byte { return w.log[int(offset/2)*w.batch:] }

type savedCopy struct {
	w     *readWorld
	bytes []byte
	lost  bool
}

func (w *readWorld) save(b []byte) readcache.Saved {
	if w.diskFull.Load() {
		return nil
	}
	w.saved.Add(int64(len(b)))
	return &savedCopy{w, slices.Clone(b), w.diskDamaged.Load()}
}

func (s *savedCopy) Read(position int, into []byte) error {
	if s.lost {
		s.w.diskFull.Store(true) // package scratch lets the disk rest
		return errors.New("input/output error")
	}
	copy(into, s.bytes[position:])
	return nil
}

func (s *savedCopy) Free() { s.w.saved.Add(-int64(len(s.bytes))) }

// testReader reads one partition.
type testReader struct {
	w *readWorld
	k *outlook
	q replica.ReadRequest
}

// reader returns a reader of a partition whose segments have about four chunks.
func (w *readWorld) reader(partition, segments int) *testReader {
	const batches = 200
	k := &outlook{View: new(tiered.View), log: new(storage.Log), id: tiered.Partition{Index: int32(partition)}}
	for i := range segments {
		start, end := k.LocalStart, k.LocalStart+2*batches
		k.LocalStart, k.Spans = end, append(k.Spans, tiered.Span{From: start, End: end, Segment: &tiered.Segment{
			Partition: k.id, ID: kafka.UUID{byte(i), byte(partition), byte(partition >> 8)},
			Start: start, Last: end - 1, Size: int32(batches * w.batch), Epochs: []tiered.Epoch{{Start: start}},
		}})
	}
	return &testReader{w, k, replica.ReadRequest{MaxBytes: testFetch, Download: testFetch, MinOneBatch: true}}
}

func (r *testReader) done() bool { return r.q.Offset == r.k.LocalStart }

func (r *testReader) bytesRead() int64 { return r.q.Offset / 2 * int64(r.w.batch) }

// fetch returns the next response.
func (r *testReader) fetch() (s storage.Slice) {
	for {
		b, payload, err := r.w.m.batchesFor(r.k, r.q, readQuestion{log: r.k.log, offset: r.q.Offset, bytes: testFetch}, r.k.LocalStart)
		if wait, ok := err.(*replica.Wait); ok {
			err = awaitEnd(r.w.Context(), wait)
		} else if err == nil {
			if s, err = b.slice(r.q, payload); err == nil {
				return s
			}
		}
		if err != nil {
			panic(err)
		}
	}
}

// take checks a response, and moves on.
func (r *testReader) take(s storage.Slice) error {
	defer s.Release()
	got := make([]byte, s.Len())
	if _, err := s.ReadAt(got, 0); err != nil {
		return err
	}
	if len(got) < r.w.batch || !bytes.HasPrefix(r.w.from(r.q.Offset), got) {
		r.w.Errorf("%d wrong bytes at offset %d", len(got), r.q.Offset)
	}
	r.q.Offset += int64(len(got) / r.w.batch * 2)
	return nil
}

func (r *testReader) next() {
	if err := r.take(r.fetch()); err != nil {
		r.w.Error(err)
	}
}

// roundTrips reads to the end, and returns how often it has waited for the store.
func (r *testReader) roundTrips() int {
	began := time.Now()
	for !r.done() {
		r.next()
	}
	return int(time.Since(began) / testLatency)
}

func TestReadAhead(t *testing.T) {
	f := func(change func(*ReadOptions), least, most int) {
		withReads(t, change, func(w *readWorld) {
			r := w.reader(0, 10)
			if n := r.roundTrips(); n < least || n > most || w.sent.Load() != r.bytesRead() {
				w.Errorf("%d round trips and %d bytes for %d", n, w.sent.Load(), r.bytesRead())
			}
		})
	}
	f(defaults, 0, 15) // read-ahead that stopped at the end of each segment would need 20
	f(onDisk, 0, 15)
	f(func(o *ReadOptions) { o.Cache.PrefetchBytes = 0 }, 50, 50)
	f(func(o *ReadOptions) { o.Cache.MemoryBytes, o.ResponseBytes = 1, 1 }, 0, 1000)
}

func TestSlowReaderCausesNoReadAhead(t *testing.T) {
	withReads(t, defaults, func(w *readWorld) {
		r := w.reader(0, 10)
		for range 4 {
			r.next()
			time.Sleep(2 * time.Second)
		}
		if w.sent.Load() != testChunk {
			w.Errorf("the store has sent %d bytes", w.sent.Load())
		}
	})
}

func TestEachChunkIsDownloadedOnce(t *testing.T) {
	f := func(change func(*ReadOptions), partitions, copies int, pause time.Duration) {
		withReads(t, change, func(w *readWorld) {
			var all []*testReader
			for i := range partitions * copies {
				all = append(all, w.reader(i/copies, 2))
			}
			for !all[0].done() {
				for response := range slices.Chunk(all, 8) {
					var reads sync.WaitGroup
					for _, r := range response {
						reads.Go(r.next)
					}
					reads.Wait()
					time.Sleep(pause)
				}
			}
			if stored := int64(partitions) * all[0].bytesRead(); w.sent.Load() != stored {
				w.Errorf("%d partitions, pauses of %v: %d bytes were sent for %d", partitions, pause, w.sent.Load(), stored)
			}
		})
	}
	for _, pause := range []time.Duration{0, 200 * time.Millisecond, 8 * time.Second} {
		f(defaults, 16, 1, pause)
	}
	f(defaults, 1, 8, 0)
	f(onDisk, 64, 1, 0)
}

func TestPausedReaders(t *testing.T) {
	f := func(diskFull bool) {
		withReads(t, defaults, func(w *readWorld) {
			w.diskFull.Store(diskFull)
			var fetches sync.WaitGroup
			var resume [300]func() error
			for i := range resume {
				fetches.Go(func() {
					r := w.reader(1+i, 1)
					response := r.fetch()
					resume[i] = func() error { return r.take(response) }
				})
			}
			fetches.Wait()
			time.Sleep(3 * time.Second)
			if n := w.reader(0, 10).roundTrips(); n > 15 {
				w.Errorf("another reader has waited for %d round trips", n)
			}
			time.Sleep(10 * time.Minute)
			for _, take := range resume {
				if err := take(); err != nil && (!diskFull || err != readcache.ErrTakenBack) {
					w.Error(err)
				}
			}
		})
	}
	f(false)
	f(true)
}

func TestFullQueueHoldsUpNobodyElse(t *testing.T) {
	withReads(t, defaults, func(w *readWorld) {
		cached := w.reader(0, 1)
		cached.next()
		w.outage.Store(true)
		var crowd sync.WaitGroup
		for i := range 200 {
			crowd.Go(w.reader(1+i/10, 1).next)
		}
		time.Sleep(5 * time.Second)
		if queued, idle := w.m.consumers.load(); queued != 190 || idle != 0 {
			w.Errorf("%d reads are queued, and %v of the threads are idle", queued, idle)
		}
		cached.next()
		repair := w.reader(0, 2)
		repair.q.Repairing = true
		repair.roundTrips()
		for _, ds := range []*downloads{w.m.followers, w.m.searches} {
			run := func(ctx context.Context) (any, error) {
				return nil, w.m.source.scan(ctx, repair.k.Spans[1].Segment, 0, func(record.Batch, int64) bool { return true })
			}
			_, _ = ds.ask(1, run)
			time.Sleep(10 * testLatency)
			if _, err := ds.ask(1, run); err != nil {
				w.Error(err)
			}
		}
		w.outage.Store(false)
		crowd.Wait()
	})
}

func TestCrowdTakesTurns(t *testing.T) {
	withReads(t, defaults, func(w *readWorld) {
		var crowd sync.WaitGroup
		for i := range 300 {
			crowd.Go(func() {
				for r := w.reader(i, 1); !r.done(); {
					began := time.Now()
					r.next()
					if time.Since(began) > 100*testLatency {
						w.Errorf("reader %d has waited for %v", i, time.Since(began))
					}
				}
			})
		}
		crowd.Wait()
	})
}

func TestFaultsOfTheCacheFailNoRead(t *testing.T) {
	for i := range 3 {
		withReads(t, onDisk, func(w *readWorld) {
			[]*atomic.Bool{&w.diskFull, &w.diskDamaged, &w.flip}[i].Store(true)
			w.reader(0, 3).roundTrips()
		})
	}
}

func TestRepeatedReadReachesTheStore(t *testing.T) {
	withReads(t, defaults, func(w *readWorld) {
		for range 4 {
			w.reader(0, 1).next()
			time.Sleep(25 * time.Second)
		}
		if w.sent.Load() != 2*testChunk {
			w.Errorf("the store has sent %d bytes", w.sent.Load())
		}
	})
}

// Members of a share group take a few batches each of one answer.
func TestReaderTakesWhatIsAtHand(t *testing.T) {
	withReads(t, defaults, func(w *readWorld) {
		r := w.reader(0, 1)
		r.q.Download, r.q.MaxBytes = 0, 2*w.batch
		r.roundTrips()
	})
}

func TestScanDownloadsEachChunkOnce(t *testing.T) {
	store, p := newSegment(t, 300, 10_000)
	s, got := source{store: store}, []byte(nil)
	err := s.scan(t.Context(), p.Segment, 0, func(b record.Batch, _ int64) bool {
		got = append(got, b...)
		return true
	})
	if err != nil || !bytes.Equal(got, store.log) || store.read != len(got) {
		t.Errorf("%d bytes were downloaded for %d of %d: %v", store.read, len(got), len(store.log), err)
	}
}

// With a slow store, a crowd's downloads are as many as the cache has space for.
func TestDownloadsGrowWithTheCache(t *testing.T) {
	for _, chunks := range []int64{4, 16, 32} {
		withReads(t, func(o *ReadOptions) { o.Cache.MemoryBytes = 32 * testChunk }, func(w *readWorld) {
			w.m.SetCacheMemory(chunks * testChunk)
			w.outage.Store(true)
			var all sync.WaitGroup
			for i := range 50 {
				all.Go(w.reader(1+i, 1).next)
			}
			time.Sleep(time.Second)
			if got := w.m.consumers.chunks.Stats().Memory / testChunk; got != chunks {
				w.Errorf("%d downloads are under way, want %d", got, chunks)
			}
			w.outage.Store(false)
			all.Wait()
		})
	}
}

// Distant consumers get as many responses at once as the memory holds. Each disk takes one more.
func TestResponsesGrowWithMemoryAndDisks(t *testing.T) {
	const saveTime = time.Minute
	f := func(places, disks int, wantAtOnce, wantLater int64) {
		change := func(o *ReadOptions) {
			save := o.SaveResponse
			o.ResponseBytes, o.ResponseSavers = int64(places)*testFetch, disks
			o.SaveResponse = func(b []byte) readcache.Saved {
				time.Sleep(saveTime)
				return save(b)
			}
		}
		withReads(t, change, func(w *readWorld) {
			var all sync.WaitGroup
			var served atomic.Int64
			for i := range 40 {
				all.Go(func() {
					response := w.reader(1+i, 1).fetch()
					served.Add(1)
					time.Sleep(2 * saveTime)
					response.Release()
				})
			}
			time.Sleep(saveTime / 2)
			atOnce := served.Load()
			time.Sleep(saveTime)
			if later := served.Load(); atOnce != wantAtOnce || later != wantLater {
				w.Errorf("%d responses at once and %d later, want %d and %d", atOnce, later, wantAtOnce, wantLater)
			}
			all.Wait()
		})
	}
	f(8, 1, 8, 9)
	f(24, 1, 24, 25)
	f(24, 8, 24, 32)
}
