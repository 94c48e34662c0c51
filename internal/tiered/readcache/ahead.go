package readcache

import (
	"context"
	"time"

	"github.com/highwater/highwater/internal/tiered"
)

// Pace estimates how many bytes a reader takes in paceTime, without its waits for the broker. The
// zero value is a reader that has just begun.
type Pace struct {
	bytes    int64
	answered time.Time
}

// paceTime is a guess. A reader that needs longer for one response gains little from read-ahead.
const paceTime = time.Second

// After returns the pace after another read.
func (p Pace) After(asked, answered time.Time, bytes int64) Pace {
	pause := asked.Sub(p.answered).Abs()
	if pause >= paceTime {
		return Pace{0, answered}
	}
	return Pace{int64(float64(p.bytes+bytes) * (1 - float64(pause)/float64(paceTime))), answered}
}

// Ahead returns how many bytes should be read ahead. A single fetch causes none, and a slow reader
// leaves the cache to others.
func (p Pace) Ahead() int64 { return 3 * p.bytes }

// Passed notes that a reader has got the bytes in [from, end) of a segment.
func (c *Chunks) Passed(seg *tiered.Segment, from, end int64) {
	c.change(func() {
		chunkSize, ok := c.sizes[seg.ID]
		if !ok {
			return
		}
		for id, size := range chunksOf(seg, chunkSize, from, end) {
			if k := c.chunks[id]; k != nil && k.worth != passed && id.position+int64(size) <= end {
				k.move(k.shelf, passed)
			}
		}
	})
}

// maxSpansAhead bounds the work of ReadAhead if segments are tiny.
const maxSpansAhead = 32

// ReadAhead begins to download some bytes, from a position in the first span on. It doesn't wait.
func (c *Chunks) ReadAhead(spans []tiered.Span, position, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A reader may be as far ahead as there is space left, so all readers get equal shares.
	// Otherwise a few partitions would take all, and each response would still wait for the others.
	bytes = min(bytes, c.spaceAheadLocked())
	end := position + bytes // from the start of the current segment
	for _, p := range spans[:min(len(spans), maxSpansAhead)] {
		// Opening a segment takes a request of its own, so that looks twice as far.
		if end+bytes <= position {
			return
		}
		if size, ok := c.sizes[p.ID]; !ok {
			c.beginOpenLocked(p.Segment, position, end)
		} else if !c.prefetchLocked(p.Segment, size, position, end) {
			return
		}
		position, end = 0, end-int64(p.Size)
	}
}

// beginOpenLocked asks for a segment's chunk size, and then prefetches a range. A read that needs
// the segment will meet any error itself.
func (c *Chunks) beginOpenLocked(seg *tiered.Segment, from, end int64) {
	if c.opening[seg.ID] || len(c.opening) >= c.o.Threads() {
		return
	}
	c.opening[seg.ID] = true
	c.o.Go(func(ctx context.Context) {
		size, err := c.chunkSize(ctx, seg)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.opening, seg.ID)
		if err == nil {
			c.prefetchLocked(seg, size, from, end)
		}
	})
}

// prefetchLocked reports whether all chunks in [from, end) are now cached or under way.
func (c *Chunks) prefetchLocked(seg *tiered.Segment, chunkSize int, from, end int64) bool {
	for id, size := range chunksOf(seg, chunkSize, from, end) {
		if k := c.chunks[id]; k == nil {
			if !c.mayPrefetchLocked(rounded(size)) {
				return false
			}
			c.beginDownloadLocked(seg, id, size)
		} else if k.worth != wanted {
			k.used = c.o.Now()
			k.move(k.shelf, wanted)
		}
	}
	return true
}

// spaceAheadLocked returns the memory that read-ahead may still take. It leaves a third to reads
// that wait.
func (c *Chunks) spaceAheadLocked() int64 { return c.memory.limit/3*2 - c.memory.wantedBytes }

// mayPrefetchLocked also leaves a quarter of the requests to reads that wait.
func (c *Chunks) mayPrefetchLocked(bytes int64) bool {
	hasMemory := bytes <= c.spaceAheadLocked()
	hasRequests := c.underWay < c.maxUnderWay()/4*3
	return len(c.waiting) == 0 && hasMemory && hasRequests && c.makeSpaceLocked(&c.memory, bytes, idle)
}
