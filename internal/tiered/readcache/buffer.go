package readcache

import (
	"math/bits"
	"runtime"
	"sync"
	"sync/atomic"
)

// Save copies bytes to a disk. It returns nil if the disk can't take them.
type Save func([]byte) Saved

// Saved are bytes on a disk.
type Saved interface {
	// Read fills into with the very bytes that were saved from a position on, or fails.
	Read(position int, into []byte) error
	// Free must not block.
	Free()
}

// Buffer is reused memory. Its capacity has space for what encryption adds to a chunk.
type Buffer struct{ Bytes []byte }

const (
	smallestBuffer = 1 << 10
	sizeStep       = 1 << 20 // buffers double up to this size, and then grow by it
	largestPooled  = 16 << 20
)

var (
	pools       sync.Map // from a rounded size to a *sync.Pool
	bufferBytes atomic.Int64
)

// BufferBytes returns the memory of all buffers of this process, also of those that await reuse.
func BufferBytes() int64 { return bufferBytes.Load() }

// rounded returns the memory that a buffer of a size counts for.
func rounded(size int) int64 {
	if size > sizeStep {
		return (int64(size) + sizeStep - 1) / sizeStep * sizeStep
	}
	return 1 << bits.Len(uint(max(size, smallestBuffer)-1))
}

func poolOf(size int64) *sync.Pool {
	p, ok := pools.Load(size)
	if !ok {
		p, _ = pools.LoadOrStore(size, new(sync.Pool))
	}
	return p.(*sync.Pool)
}

// NewBuffer returns size bytes with any content.
func NewBuffer(size int) *Buffer {
	n := rounded(size)
	if n <= largestPooled {
		if b, ok := poolOf(n).Get().(*Buffer); ok {
			b.Bytes = b.Bytes[:size]
			return b
		}
	}
	b := &Buffer{make([]byte, size, n+n/128)}
	bufferBytes.Add(n)
	runtime.AddCleanup(b, func(n int64) { bufferBytes.Add(-n) }, n)
	return b
}

// Free gives the memory back. b may be nil.
func (b *Buffer) Free() {
	if b == nil {
		return
	}
	n := rounded(len(b.Bytes))
	if n <= largestPooled {
		poolOf(n).Put(b)
	}
}
