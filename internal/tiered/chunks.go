package tiered

import "context"

// PlainChunkSize is the size of a download from a segment that can be read at any position. It is
// what consumers ask for by default.
const PlainChunkSize = 1 << 20

// ChunkedStore is a Store that may have to download more than a Read asks for. A Read of a whole
// chunk may overwrite its buffer up to the capacity. A Store that wraps another must pass it on.
type ChunkedStore interface {
	// ChunkSize returns the size of the pieces in which a segment file is best read.
	ChunkSize(ctx context.Context, s *Segment) (int, error)
}

// ChunkSize is ChunkedStore.ChunkSize for any store.
func ChunkSize(ctx context.Context, store Store, s *Segment) (int, error) {
	if chunked, ok := store.(ChunkedStore); ok {
		return chunked.ChunkSize(ctx, s)
	}
	return PlainChunkSize, nil
}
