package remote

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/readcache"
)

// ReadOptions says where records stay on their way to a reader.
type ReadOptions struct {
	Cache                   config.RemoteCache
	ResponseBytes           int64 // in memory
	ResponseSavers          int
	SaveChunk, SaveResponse readcache.Save
}

// repairBytes bounds the chunks for repairs, and their responses. Few repairs run at a time.
const repairBytes = 16 << 20

// forRepairs returns the options for brokers that repair their replicas.
func (o ReadOptions) forRepairs() ReadOptions {
	o.Cache = config.RemoteCache{MemoryBytes: min(o.Cache.MemoryBytes, repairBytes), Retention: keepTime}
	o.ResponseBytes = min(o.ResponseBytes, repairBytes)
	return o
}

// SetCacheMemory changes the memory of the consumers' cache.
func (m *Manager) SetCacheMemory(bytes int64) { m.consumers.chunks.SetMemory(bytes) }

// readers has the threads, the queue and the memory of one kind of readers.
type readers struct {
	*downloads
	chunks    *readcache.Chunks
	responses *readcache.Responses
	maxAhead  int64
	// paces recognizes a reader by the offset where its last read has ended.
	paces cache[nextRead, readcache.Pace]
}

type nextRead struct {
	partition kafka.TopicIDPartition
	offset    kafka.Offset
}

func newReaders(o *Options, store tiered.Store, r ReadOptions) *readers {
	return &readers{
		downloads: newDownloads(o),
		maxAhead:  r.Cache.PrefetchBytes,
		responses: readcache.NewResponses(readcache.ResponseOptions{MemoryBytes: r.ResponseBytes, Save: r.SaveResponse, Savers: r.ResponseSavers, Go: o.Go, Now: o.Now}),
		chunks: readcache.NewChunks(readcache.ChunkOptions{
			Store: store, MemoryBytes: r.Cache.MemoryBytes, DiskBytes: r.Cache.DiskBytes, Save: r.SaveChunk, Retention: r.Cache.Retention,
			Threads: func() int { return o.Config().RemoteLogReaderThreads() }, Go: o.Go, Now: o.Now,
		}),
	}
}

func (rs *readers) tick(now time.Time) {
	rs.chunks.Tick()
	rs.responses.Tick()
	rs.downloads.tick(now)
}

func (rs *readers) close() {
	rs.chunks.Close()
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.dropLocked(func(*download) bool { return true })
}

// readAhead follows a read from an offset of the span p.
func (rs *readers) readAhead(k *outlook, p tiered.Span, offset kafka.Offset, b *batches, asked time.Time) {
	rs.chunks.Passed(p.Segment, b.position, b.nextPosition)
	pace, _ := rs.paces.get(nextRead{k.id.Key(), offset})
	pace = pace.After(asked, rs.o.Now(), b.nextPosition-b.position)
	rs.paces.put(nextRead{k.id.Key(), b.next}, pace, 0)
	if b.next < k.LocalStart {
		spans := k.After(p.End - 1) // p is the first
		n := sort.Search(len(spans), func(i int) bool { return spans[i].From >= k.LocalStart })
		rs.chunks.ReadAhead(spans[:n], b.nextPosition, min(pace.Ahead(), rs.maxAhead))
	}
}

// segmentReader reads segment files.
type segmentReader interface {
	// bytes returns n bytes from a position on. The caller may change them. They are valid until
	// the next call.
	bytes(ctx context.Context, seg *tiered.Segment, position int64, n int) ([]byte, error)
}

// cachedReader is the segmentReader of one fetch. Its last result becomes the response.
type cachedReader struct {
	of          *readers
	payload     *readcache.Payload
	ranges      []*readcache.Range // that it has read
	storeFailed bool
}

func (r *cachedReader) bytes(ctx context.Context, seg *tiered.Segment, position int64, n int) ([]byte, error) {
	for {
		r.discard()
		held, err := r.of.chunks.Hold(ctx, r.of.await, seg, position, position+int64(n))
		if err != nil {
			r.storeFailed = true
			return nil, err
		}
		r.payload, err = r.of.responses.New(ctx, r.of.await, n)
		copied := err == nil && held.CopyTo(r.payload.Bytes())
		held.Release()
		if err != nil {
			return nil, err
		}
		if copied {
			r.ranges = append(r.ranges, held)
			return r.payload.Bytes(), nil
		}
	}
}

func (r *cachedReader) discard() {
	r.payload.Discard()
	r.payload = nil
}

// forgetDamage follows an error. It drops the chunks that may be the cause, and reports whether any
// came from an earlier download.
func (r *cachedReader) forgetDamage() (cached bool) {
	if r.storeFailed {
		return false
	}
	for _, held := range r.ranges {
		held.Forget()
		cached = cached || held.Cached
	}
	r.ranges = nil
	return cached
}

// directReader is a segmentReader for one pass over one segment. It shares nothing with consumers.
type directReader struct {
	store  tiered.Store
	chunk  *readcache.Buffer // the last one that it has downloaded, or nil
	start  int64             // of chunk
	result []byte
	from   int64 // of result
}

func (r *directReader) bytes(ctx context.Context, seg *tiered.Segment, position int64, n int) ([]byte, error) {
	var kept []byte // a batch that was cut off may begin in the chunk before
	if skip := position - r.from; skip >= 0 && skip < int64(len(r.result)) {
		kept = r.result[skip:]
	}
	r.result, r.from = append(slices.Grow(r.result[:0], n), kept...), position
	for len(r.result) < n {
		rest, err := r.restOfChunk(ctx, seg, position+int64(len(r.result)))
		if err != nil {
			return nil, err
		}
		r.result = append(r.result, rest[:min(len(rest), n-len(r.result))]...)
	}
	return r.result[:n], nil
}

func (r *directReader) restOfChunk(ctx context.Context, seg *tiered.Segment, position int64) ([]byte, error) {
	if r.chunk == nil || position < r.start || position >= r.start+int64(len(r.chunk.Bytes)) {
		size, err := tiered.ChunkSize(ctx, r.store, seg)
		if err != nil {
			return nil, err
		}
		r.close()
		r.start = position - position%int64(size)
		r.chunk = readcache.NewBuffer(min(size, int(int64(seg.Size)-r.start)))
		if err := r.store.Read(ctx, seg, r.start, r.chunk.Bytes); err != nil {
			r.close()
			return nil, err
		}
	}
	return r.chunk.Bytes[position-r.start:], nil
}

func (r *directReader) close() {
	r.chunk.Free()
	r.chunk = nil
}

// ReadStats describes the records on their way to consumers.
type ReadStats struct {
	Cache        readcache.ChunkStats
	ResponseDisk int64 // bytes
}

func (rs *readers) stats() ReadStats {
	_, disk := rs.responses.Bytes()
	return ReadStats{rs.chunks.Stats(), disk}
}
