package segment

// Followers and consumers that keep up read what a leader has just written. From the file, each
// such read would take up to three system calls: two to find the batches, and one to copy them. So
// a node also keeps its newest appends in memory, within a fixed budget.
//
// The memory is a ring for many segments. Each batch in it points to the batch before it in the
// same file, and a segment points to its newest. Nothing is ever evicted: a chain ends where the
// ring has been overwritten, and the reader then turns to the file.
//
// A chain always ends with its segment's last write, and has no gaps. So it can't contradict the
// file: a truncation leaves the bytes before it alone, and the next write starts a new chain.

import (
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

const (
	// RecentRings is the number of rings, each with its own lock.
	RecentRings = 8
	// recentBatchBytes is the average size of a batch for which a ring has enough entries.
	recentBatchBytes = 256
	// recentLargest is the size from which only the place of a batch is kept. The server sends such
	// batches from the page cache without a copy.
	recentLargest = 32 << 10
	// recentSteps limits the walk along a chain. That many steps take about as long as a read.
	recentSteps = 64
)

// Recent contains the newest appends of a node's leaders.
type Recent struct {
	size  int // of a ring's bytes; 0 turns it off
	next  atomic.Uint64
	rings [RecentRings]ring
}

// ring is a part of recent. Its memory is allocated by the first append.
type ring struct {
	mu      sync.RWMutex
	batches []recentBatch // batch n is at n % len
	count   uint64        // the number of the newest batch; the first is 1
	bytes   []byte        // byte n is at n % len
	written int64         // the number of the next byte
}

type recentBatch struct {
	BatchPlace
	before uint64 // the number of the previous batch in the file, or 0
	at     int64  // the number of its first byte in the ring, or -1
}

// SetBytes sets the memory to use. Call it before the first append.
func (c *Recent) SetBytes(n int) { c.size = n / RecentRings }

// chain returns the ring of a segment and the number of its newest batch, which is 0 if it has
// none.
func (c *Recent) chain(s *Segment) (*ring, uint64) {
	n := s.recent.Load()
	return &c.rings[n%RecentRings], n / RecentRings
}

// add records a write to s at pos. The caller holds the log's writer lock.
func (c *Recent) add(s *Segment, pos int64, v *record.Validated, leads bool) {
	if c.size == 0 || !leads || v.Batch(0).Magic() < 2 { // hardly anybody reads from followers
		if s.recent.Load() != 0 {
			s.recent.Store(0)
		}
		return
	}
	which := s.recent.Load()
	if which == 0 {
		which = c.next.Add(1) % RecentRings
	}
	r, newest := &c.rings[which%RecentRings], which/RecentRings
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bytes == nil {
		r.bytes, r.batches = make([]byte, c.size), make([]recentBatch, max(c.size/recentBatchBytes, 1))
	}
	if b := r.batch(newest); b == nil || b.Pos+int64(b.Size) != pos {
		newest = 0
	}
	rest := v.Bytes
	for i := range v.Batches {
		f := &v.Batches[i]
		b := recentBatch{BatchPlace{Pos: pos, Size: f.Size, Base: f.FirstOffset, Last: f.LastOffset, Epoch: f.LeaderEpoch}, newest, -1}
		if f.Size < min(recentLargest, len(r.bytes)) {
			b.at = r.written
			n := copy(r.bytes[r.written%int64(len(r.bytes)):], rest[:f.Size])
			copy(r.bytes, rest[n:f.Size])
			r.written += int64(f.Size)
		}
		r.count++
		r.batches[r.count%uint64(len(r.batches))], newest = b, r.count
		pos, rest = pos+int64(f.Size), rest[f.Size:]
	}
	s.recent.Store(newest*RecentRings + which%RecentRings)
}

// batch returns batch n, or nil if n is 0 or the batch was overwritten.
func (r *ring) batch(n uint64) *recentBatch {
	if n == 0 || r.count-n >= uint64(len(r.batches)) {
		return nil
	}
	return &r.batches[n%uint64(len(r.batches))]
}

// locate returns the batch that contains offset, if it is known and ends within limit bytes.
func (c *Recent) locate(s *Segment, offset kafka.Offset, limit int64) (BatchPlace, bool) {
	r, n := c.chain(s)
	if n == 0 {
		return BatchPlace{}, false
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	for b, steps := r.batch(n), 0; b != nil && steps < recentSteps; b, steps = r.batch(b.before), steps+1 {
		if b.Base <= offset {
			return b.BatchPlace, offset <= b.Last && b.Pos+int64(b.Size) <= limit
		}
	}
	return BatchPlace{}, false
}

// Read fills p with the bytes of s at pos, and reports whether it had all of them.
func (c *Recent) Read(s *Segment, p []byte, pos int64) bool {
	r, n := c.chain(s)
	if n == 0 {
		return false
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	size := int64(len(r.bytes))
	for b, steps := r.batch(n), 0; b != nil && steps < recentSteps; b, steps = r.batch(b.before), steps+1 {
		end := pos + int64(len(p))
		if b.Pos >= end {
			continue
		}
		if end > b.Pos+int64(b.Size) || b.at < max(r.written-size, 0) {
			return false
		}
		from := max(b.Pos, pos)
		part := p[from-pos:]
		copied := copy(part, r.bytes[(b.at+from-b.Pos)%size:])
		copy(part[copied:], r.bytes)
		p = p[:from-pos]
		if len(p) == 0 {
			return true
		}
	}
	return false
}
