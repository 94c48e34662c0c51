package storageloop

// Unless log.cleaner.threads is set, the cleaners grow with the cores. Equal parts of the buffer
// would then make a large log need several times as many passes as with one thread. So each clean
// reserves what its log can need, up to the whole buffer: small logs are cleaned side by side, and
// a large one alone.

import (
	"sync"

	"github.com/highwater/highwater/internal/log/storage"
)

// CleanersFor returns the number of cleaners for so many cores. They may take a quarter of them.
// Eight read about ten million records per second.
func CleanersFor(cores int) int { return min(max(cores/4, 1), 8) }

// sharedBuffer hands out the bytes of log.cleaner.dedupe.buffer.size in the order of the requests,
// so that small logs can't starve a large one.
type sharedBuffer struct {
	mu             sync.Mutex
	changed        sync.Cond
	free           int64
	asked, granted int
}

func newSharedBuffer(bytes int64) *sharedBuffer {
	b := &sharedBuffer{free: bytes}
	b.changed.L = &b.mu
	return b
}

// reserve waits for bytes. The caller must hold none. A stop ends the cleans that it waits for.
func (b *sharedBuffer) reserve(bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	place := b.asked
	b.asked++
	for b.granted < place || b.free < bytes {
		b.changed.Wait()
	}
	b.granted++
	b.free -= bytes
	b.changed.Broadcast()
}

func (b *sharedBuffer) release(bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.free += bytes
	b.changed.Broadcast()
}

// hasSpaceForAll reports whether each cleaner could write a segment of the log's size. If not, they
// could all run out of space, where one alone would have freed some.
func hasSpaceForAll(log *storage.Log, cleaners int) bool {
	space := log.Dir().Space()
	each := min(log.Size(), int64(log.Config().SegmentBytes))
	return space.Free()-space.Usage().Reserve >= int64(cleaners)*each
}
