package disk

// Left alone, the kernel collects dirty pages and then writes hundreds of megabytes at once. That
// includes the last page of each segment, so appends wait for that page's lock behind all the
// others. Instead we start the writeback of finished pages early, one piece at a time.
//
// This is no sync. Nobody waits for the disk, and no recovery point moves.

import (
	"slices"
	"sync"

	"github.com/highwater/highwater/internal/vfs"
)

// Writeback chooses the next piece to write back in a log directory. The zero value does nothing.
type Writeback struct {
	mu       sync.Mutex // no other lock is taken after it
	size     int64      // of a usual piece; 0 until Enable
	wake     func()
	pieces   []Piece
	index    map[*File]int // in pieces
	total    int64         // bytes of pieces
	appended int64         // bytes since Enable
	taken    uint64        // counts the pieces that were due
}

// Piece is a range of a file that appends have left behind.
type Piece struct {
	file     *File
	from, to int64
	begun    uint64 // the value of Writeback.taken when it was added
}

const (
	// granule is the smallest piece. Only an append that completes one takes the lock.
	granule = 32 << 10
	// maxBacklog is the total, in usual pieces, above which smaller ones are written too. Thousands
	// of slow partitions would otherwise collect as much as the kernel does. With a fifth of this,
	// the many small writes raised the p99 of 1,000 partitions by half.
	maxBacklog = 320
	// maxPassed is how many pieces may overtake a small one, which takes at least 40 s. By then the
	// kernel has usually written it, and its file may be idle or deleted.
	maxPassed = 10_000
)

// Enable begins to collect pieces of size bytes. wake is called when Take has one. It must not
// block.
func (w *Writeback) Enable(size int64, wake func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.size, w.wake, w.index = size, wake, map[*File]int{}
}

// Appended notes that a file has grown from one size to another.
func (w *Writeback) Appended(x *File, from, to int64) {
	from, to = from&^(granule-1), to&^(granule-1)
	if from == to {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.size == 0 {
		return
	}
	w.appended += to - from
	i, ok := w.index[x]
	if !ok {
		i, w.index[x], w.pieces = len(w.pieces), len(w.pieces), append(w.pieces, Piece{x, from, from, w.taken})
	}
	p := &w.pieces[i]
	w.total -= p.size()
	p.from, p.to = min(p.from, from), to // the file may have been truncated
	w.total += p.size()
	if w.dueLocked(*p) {
		w.wake()
	}
}

func (w *Writeback) dueLocked(p Piece) bool {
	return p.size() >= w.size || w.total >= maxBacklog*w.size
}

// AppendedBytes returns the sum of all appends.
func (w *Writeback) AppendedBytes() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.appended
}

// Take removes the largest piece, if it is due. Of one that is far larger than both most and the
// usual size, it takes only the beginning. It also drops the pieces that no longer need a
// writeback.
func (w *Writeback) Take(most int64) (largest Piece, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range slices.Backward(w.pieces) {
		if !p.file.unsynced.Load() || w.taken-p.begun > maxPassed {
			w.removeLocked(p)
		} else if p.size() > largest.size() {
			largest = p
		}
	}
	if largest.file == nil || !w.dueLocked(largest) {
		return largest, false
	}
	w.taken++
	most = max(most, w.size, granule) &^ (granule - 1)
	if largest.size()/2 < most {
		w.removeLocked(largest)
		return largest, true
	}
	largest.to = largest.from + most
	w.pieces[w.index[largest.file]].from = largest.to
	w.pieces[w.index[largest.file]].begun = w.taken
	w.total -= most
	return largest, true
}

// removeLocked moves the last piece to the place of p.
func (w *Writeback) removeLocked(p Piece) {
	i, n := w.index[p.file], len(w.pieces)-1
	last := w.pieces[n]
	w.pieces[i], w.index[last.file] = last, i
	w.pieces = slices.Delete(w.pieces, n, n+1)
	delete(w.index, p.file)
	w.total -= p.size()
}

func (p Piece) size() int64 { return p.to - p.from }

// Start passes the piece to start, unless its file is closed. The next user of the file
// gets start's error, because the kernel may not report it again. A lack of space is left to the
// next sync: the pages either stay dirty, or the kernel keeps the error.
func (p Piece) Start(start func(f vfs.File, from, to int64) error) {
	x := p.file

	f, _ := x.useOpen()
	if f == nil {
		return
	}
	defer x.Release()
	if err := start(f, p.from, p.to); err != nil && !vfs.NoSpace(err) {
		x.fail(err)
	}
}
