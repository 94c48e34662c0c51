package readcache

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/tiered"
)

// These values are guesses.
const (
	// patience is how long a read waits for space before it evicts chunks that others still want.
	patience = 500 * time.Millisecond
	// idleTime is how long a chunk stays wanted without a read.
	idleTime = 2 * time.Second
	// Each reader thread allows bytesPerThread under way. A request counts for at least
	// leastRequest.
	bytesPerThread = 4 << 20
	leastRequest   = 1 << 20
	// maxSegments bounds the segments whose chunk size is remembered.
	maxSegments = 10_000
)

// Await blocks until a wait is over. It only fails when the broker stops.
type Await func(context.Context, *replica.Wait) error

// ChunkOptions configures a Chunks.
type ChunkOptions struct {
	Store       tiered.Store
	MemoryBytes int64
	DiskBytes   int64
	Save        Save // may be nil if DiskBytes is 0
	Retention   time.Duration
	Threads     func() int
	Go          func(func(context.Context)) // must not wait for the function
	Now         func() time.Time
}

// Chunks is a cache of segment files. A chunk is downloaded into memory. It then moves to the disk,
// if that takes it.
type Chunks struct {
	o ChunkOptions

	mu           sync.Mutex // also guards the fields of each chunk
	chunks       map[chunkID]*chunk
	memory, disk shelf
	underWay     int64    // see bytesPerThread
	waiting      []*Range // for space, the oldest first
	sizes        map[kafka.UUID]int
	opening      map[kafka.UUID]bool // read-ahead is asking for their chunk size
	stats        ChunkStats
}

// ChunkStats is the state of a Chunks, in bytes.
type ChunkStats struct {
	Memory, Disk int64
	Downloaded   int64 // after decoding
}

// NewChunks returns an empty cache.
func NewChunks(o ChunkOptions) *Chunks {
	c := &Chunks{o: o, chunks: map[chunkID]*chunk{}, sizes: map[kafka.UUID]int{}, opening: map[kafka.UUID]bool{}}
	c.memory.limit, c.disk.limit = o.MemoryBytes, o.DiskBytes
	return c
}

// SetMemory changes ChunkOptions.MemoryBytes. The next download applies a lower limit.
func (c *Chunks) SetMemory(bytes int64) { c.change(func() { c.memory.limit = bytes }) }

// Range is a part of a segment file whose chunks stay in the cache until Release. A range gets all
// its chunks at once, so two ranges never wait for each other's space.
type Range struct {
	// Cached is set if any of its chunks was there before.
	Cached bool

	cache     *Chunks
	segment   *tiered.Segment
	chunkSize int
	from, end int64
	asked     time.Time
	admitted  replica.Wait
	chunks    []*chunk
}

// Hold waits until the bytes in [from, end) of a segment are in the cache.
func (c *Chunks) Hold(ctx context.Context, await Await, seg *tiered.Segment, from, end int64) (*Range, error) {
	size, err := c.chunkSize(ctx, seg)
	if err != nil {
		return nil, err
	}
	r := &Range{cache: c, segment: seg, chunkSize: size, from: from, end: end, asked: c.o.Now()}
	c.change(func() { c.waiting = append(c.waiting, r) })
	if err := await(ctx, &r.admitted); err != nil {
		return nil, err
	}
	for _, k := range r.chunks {
		if err = await(ctx, &k.loaded); err == nil {
			err = k.err
		}
		if err != nil {
			r.Release()
			return nil, err
		}
	}
	return r, nil
}

// CopyTo copies the range. It returns false if the disk has lost a chunk. The next Hold then
// downloads that again.
func (r *Range) CopyTo(into []byte) bool {
	for _, k := range r.chunks {
		skip := int(max(0, r.from-k.id.position))
		n := min(len(into), k.size-skip)
		if k.buffer != nil {
			copy(into, k.buffer.Bytes[skip:])
		} else if k.saved.Read(skip, into[:n]) != nil {
			r.cache.change(func() { r.cache.dropLocked(k) })
			return false
		}
		into = into[n:]
	}
	return true
}

// Release allows the eviction of the range's chunks.
func (r *Range) Release() { r.cache.change(func() { r.cache.unpinLocked(r.chunks...) }) }

// Forget drops the range's chunks, because they may have been damaged on their way. It may follow
// Release.
func (r *Range) Forget() {
	r.cache.change(func() {
		for _, k := range r.chunks {
			r.cache.dropLocked(k)
		}
	})
}

// Has reports whether Hold would return without waiting.
func (c *Chunks) Has(seg *tiered.Segment, from, end int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	size, ok := c.sizes[seg.ID]
	if !ok {
		return false
	}
	for id := range chunksOf(seg, size, from, end) {
		if k := c.chunks[id]; k == nil || !k.ready {
			return false
		}
	}
	return true
}

// chunksOf yields the id and the size of each chunk that has bytes in [from, end).
func chunksOf(seg *tiered.Segment, chunkSize int, from, end int64) func(func(chunkID, int) bool) {
	return func(yield func(chunkID, int) bool) {
		for at := from - from%int64(chunkSize); at < min(end, int64(seg.Size)); at += int64(chunkSize) {
			if !yield(chunkID{seg.ID, at}, min(chunkSize, int(int64(seg.Size)-at))) {
				return
			}
		}
	}
}

func (c *Chunks) chunkSize(ctx context.Context, seg *tiered.Segment) (int, error) {
	c.mu.Lock()
	size, ok := c.sizes[seg.ID]
	c.mu.Unlock()
	if ok {
		return size, nil
	}
	size, err := tiered.ChunkSize(ctx, c.o.Store, seg)
	if err != nil {
		return 0, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.sizes) >= maxSegments {
		clear(c.sizes)
	}
	c.sizes[seg.ID] = size
	return size, nil
}

// change runs f with the lock, and then admits the ranges that wait. Those that need a download
// take turns. The others pass them.
func (c *Chunks) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
	first := true
	c.waiting = slices.DeleteFunc(c.waiting, func(r *Range) bool {
		if missing := c.missingLocked(r); missing == 0 || (first && c.mayDownloadLocked(r, missing)) {
			c.admitLocked(r)
			return true
		}
		first = false
		return false
	})
}

// missingLocked returns the memory that a range's downloads need.
func (c *Chunks) missingLocked(r *Range) (bytes int64) {
	for id, size := range chunksOf(r.segment, r.chunkSize, r.from, r.end) {
		if c.chunks[id] == nil {
			bytes += rounded(size)
		}
	}
	return bytes
}

// mayDownloadLocked makes space for a range's downloads, and reports whether they can begin.
func (c *Chunks) mayDownloadLocked(r *Range, missing int64) bool {
	if c.underWay >= c.maxUnderWay() {
		return false
	}
	var own int64
	for id, size := range chunksOf(r.segment, r.chunkSize, r.from, r.end) {
		if k := c.chunks[id]; k != nil {
			k.pins++
			defer c.unpinLocked(k)
			if k.shelf == &c.memory {
				own += rounded(size)
			}
		}
	}
	upTo := idle
	if c.o.Now().Sub(r.asked).Abs() >= patience {
		upTo = wanted
	}
	// A range that is larger than the cache has it for itself.
	return c.makeSpaceLocked(&c.memory, missing, upTo) || c.memory.used == own
}

func (c *Chunks) maxUnderWay() int64 { return int64(c.o.Threads()) * bytesPerThread }

// makeSpaceLocked evicts chunks up to a worth, and reports whether the bytes then fit.
func (c *Chunks) makeSpaceLocked(s *shelf, bytes int64, upTo worth) bool {
	for w := passed; s.used+bytes > s.limit; {
		if k := s.oldest(w); k != nil {
			c.dropLocked(k)
		} else {
			w++
			if w > upTo {
				return false
			}
		}
	}
	return true
}

func (c *Chunks) admitLocked(r *Range) {
	for id, size := range chunksOf(r.segment, r.chunkSize, r.from, r.end) {
		k := c.chunks[id]
		if k == nil {
			k = c.beginDownloadLocked(r.segment, id, size)
		} else {
			r.Cached = true
		}
		// Repeating a read doesn't keep a chunk. Otherwise a health check would never reach the
		// store.
		if k.lastRead != r.from {
			k.lastRead, k.used = r.from, c.o.Now()
			k.move(k.shelf, wanted)
		}
		k.pins++
		r.chunks = append(r.chunks, k)
	}
	r.admitted.End()
}

func (c *Chunks) beginDownloadLocked(seg *tiered.Segment, id chunkID, size int) *chunk {
	k := &chunk{id: id, size: size, pins: 1, used: c.o.Now(), lastRead: -1}
	c.chunks[id] = k
	c.memory.add(k, wanted)
	c.memory.used += rounded(size)
	c.underWay += int64(max(size, leastRequest))
	c.o.Go(func(ctx context.Context) { c.download(ctx, seg, k) })
	return k
}

func (c *Chunks) download(ctx context.Context, seg *tiered.Segment, k *chunk) {
	k.buffer = NewBuffer(k.size)
	k.err = c.o.Store.Read(ctx, seg, k.id.position, k.buffer.Bytes)
	if k.err == nil {
		c.moveToDisk(k)
	}
	c.change(func() {
		c.underWay -= int64(max(k.size, leastRequest))
		if k.err != nil {
			c.dropLocked(k)
		} else {
			c.stats.Downloaded += int64(k.size)
			k.used = c.o.Now()
			k.move(k.shelf, wanted)
		}
		k.ready = true
		k.loaded.End()
		c.unpinLocked(k)
	})
}

// moveToDisk leaves the chunk in memory if the disk fails, or is full of wanted chunks.
func (c *Chunks) moveToDisk(k *chunk) {
	bytes := rounded(k.size)
	if !c.reserveDisk(bytes) {
		return
	}
	k.saved = c.o.Save(k.buffer.Bytes)
	c.mu.Lock()
	defer c.mu.Unlock()
	if k.saved == nil {
		c.disk.used -= bytes
		return
	}
	k.buffer.Free()
	k.buffer = nil
	c.memory.used -= bytes
	k.move(&c.disk, wanted)
}

func (c *Chunks) reserveDisk(bytes int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.makeSpaceLocked(&c.disk, bytes, idle) {
		return false
	}
	c.disk.used += bytes
	return true
}

// dropLocked hides a chunk from further reads. Its space is free once it has no pin.
func (c *Chunks) dropLocked(k *chunk) {
	if k.element != nil {
		k.shelf.remove(k)
		delete(c.chunks, k.id)
		c.freeIfUnusedLocked(k)
	}
}

func (c *Chunks) unpinLocked(chunks ...*chunk) {
	for _, k := range chunks {
		k.pins--
		c.freeIfUnusedLocked(k)
	}
}

func (c *Chunks) freeIfUnusedLocked(k *chunk) {
	if k.pins > 0 || k.element != nil {
		return
	}
	k.shelf.used -= rounded(k.size)
	k.buffer.Free()
	if k.saved != nil {
		k.saved.Free()
	}
	k.buffer, k.saved = nil, nil
}

// Tick applies the limits of time.
func (c *Chunks) Tick() {
	now := c.o.Now()
	unusedFor := func(k *chunk, d time.Duration) bool { return k != nil && now.Sub(k.used).Abs() > d }
	c.change(func() {
		for _, s := range []*shelf{&c.memory, &c.disk} {
			for k := s.oldest(wanted); unusedFor(k, idleTime); k = s.oldest(wanted) {
				k.move(s, idle)
			}
			for w := range worths {
				for k := s.oldest(w); unusedFor(k, c.o.Retention); k = s.oldest(w) {
					c.dropLocked(k)
				}
			}
		}
	})
}

// Close drops all chunks.
func (c *Chunks) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range c.chunks { // any order
		if k.ready {
			c.dropLocked(k)
		}
	}
}

// Stats returns the current state.
func (c *Chunks) Stats() ChunkStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Memory, c.stats.Disk = c.memory.used, c.disk.used
	return c.stats
}
