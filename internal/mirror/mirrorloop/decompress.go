package mirrorloop

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/record"
)

// withinMemory refuses a batch that would exhaust the memory. franz-go holds all of its records at
// once, and its own decompressor allows 2 GB. Only the batch's partition then pauses.
type withinMemory struct{}

var decompressor kgo.Decompressor = withinMemory{}

var scratchBuffers = sync.Pool{New: func() any { return new([]byte) }}

var unlimited = kgo.DefaultDecompressor()

// Decompress implements kgo.Decompressor.
func (withinMemory) Decompress(src []byte, c kgo.CompressionCodecType) ([]byte, error) {
	if c == kgo.CodecNone {
		return src, nil
	}
	limit := record.MaxHeld()
	out, err := decompress(src, c, limit)
	switch {
	case errors.Is(err, codec.ErrWindow):
		return nil, record.TooLargeForMemory{What: "the window of a compressed batch", Limit: codec.CurrentLimits().Window}
	case errors.Is(err, codec.ErrTooLarge), err == nil && weighsMore(out, limit):
		return nil, record.TooLargeForMemory{What: "a decompressed batch", Limit: limit}
	}
	return out, err
}

// decompress returns new memory, because franz-go's records point into it.
func decompress(src []byte, c kgo.CompressionCodecType, limit int) ([]byte, error) {
	const usual = 4 << 20
	if c == kgo.CodecSnappy {
		// Snappy names its size in advance. That saves the copy below, and franz-go also omits the
		// second pass with which a broker checks a producer's blocks.
		if size, ok := codec.SnappySize(src); ok && size <= limit {
			return unlimited.Decompress(src, c)
		}
	}
	scratch := scratchBuffers.Get().(*[]byte)
	defer scratchBuffers.Put(scratch)
	out, err := codec.Decompress((*scratch)[:0], codec.Type(c), src, limit)
	switch {
	case err != nil:
		return nil, err
	case cap(out) > usual:
		return out, nil
	}
	*scratch = out
	return slices.Clone(out), nil
}

// weighsMore reports whether encoded records take more than limit bytes once they are decoded.
func weighsMore(records []byte, limit int) bool {
	const leastRecord, leastMessage = 7, 26
	weight := len(records)
	if weight+len(records)/leastRecord*recordOverhead <= limit {
		return false
	}
	for ; len(records) > 0; weight += recordOverhead {
		length, n := binary.Varint(records)
		if n <= 0 || length <= 0 || length > int64(len(records)-n) { // an old format
			return weight+len(records)/leastMessage*recordOverhead > limit
		}
		records = records[n+int(length):]
	}
	return weight > limit
}
