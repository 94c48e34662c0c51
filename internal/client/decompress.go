package client

import (
	"encoding/binary"
	"errors"
	"io"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/record"
)

// RecordOverhead is about what franz-go and its caller keep for each record.
const RecordOverhead = 300

// Decompressor refuses a batch that would exhaust the memory, with record.TooLargeForMemory.
// franz-go holds all records of a batch at once, and its own decompressor allows 1 GiB.
var Decompressor kgo.Decompressor = withinMemory{}

type withinMemory struct{}

// Decompress implements kgo.Decompressor.
func (withinMemory) Decompress(src []byte, c kgo.CompressionCodecType) ([]byte, error) {
	return new(Budget).Decompress(0, src, c)
}

// ErrOverBudget is the error of a partition whose next batch has to be fetched again.
var ErrOverBudget = errors.New("the round has enough records")

// Budget bounds the sum of many batches, because franz-go decompresses whole responses, from all
// brokers at once. It is safe for concurrent use.
type Budget struct {
	used    atomic.Int64
	refused atomic.Bool // a batch has been refused since the last backoff
}

// Reset starts a new round, in which some bytes are used already.
func (b *Budget) Reset(used int64) { b.used.Store(used) }

// OnFetchBatchRead implements kgo.HookFetchBatchRead. It adds the overhead of a batch's records.
func (b *Budget) OnFetchBatchRead(_ kgo.BrokerMetadata, _ string, _ int32, m kgo.FetchBatchMetrics) {
	if m.CompressionType != 0 {
		b.used.Add(int64(m.NumRecords) * RecordOverhead)
	}
}

// Decompress is like Decompressor, but fails with ErrOverBudget once the round has used more than
// share bytes. So it never refuses the first batch of a round.
func (b *Budget) Decompress(share int64, src []byte, c kgo.CompressionCodecType) ([]byte, error) {
	if c == kgo.CodecNone {
		return src, nil
	}
	if b.refuse(share) {
		return nil, ErrOverBudget
	}
	limit := record.MaxHeld()
	out, err := decompressUsual(src, c, limit/8)
	if errors.Is(err, codec.ErrTooLarge) {
		largeBatch.Lock()
		defer largeBatch.Unlock()
		if b.refuse(share) {
			return nil, ErrOverBudget
		}
		out, err = decompressLarge(src, c, limit)
	}
	switch {
	case errors.Is(err, codec.ErrWindow):
		return nil, record.TooLargeForMemory{What: "the window of a compressed batch", Limit: codec.CurrentLimits().Window}
	case errors.Is(err, codec.ErrTooLarge), weighsMore(out, limit):
		return nil, record.TooLargeForMemory{What: "a decompressed batch", Limit: limit}
	}
	b.used.Add(int64(len(out)))
	return out, err
}

// refuse reports whether the round has used up its share, and notes that for Backoff.
func (b *Budget) refuse(share int64) bool {
	over := b.used.Load() > share
	if over {
		b.refused.Store(true)
	}
	return over
}

// Backoff returns the kgo.RetryBackoffFn for a consumer with this budget. It omits the pause after
// ErrOverBudget, which franz-go takes for a failed fetch. The next fetch still waits for a poll. At
// worst, another request uses up the omission and retries early.
func (b *Budget) Backoff(usual func(int) time.Duration) func(int) time.Duration {
	return func(failures int) time.Duration {
		if b.refused.Swap(false) {
			return 0
		}
		return usual(failures)
	}
}

// largeBatch lets one goroutine at a time decompress a large batch. The next one then sees its
// size in the Budget.
var largeBatch sync.Mutex

// responseBudget is the decompressor for one round of a response to a ShareConsumer.
type responseBudget struct {
	Budget
	refusal error // franz-go drops the error if a partition has records before the batch
}

// Decompress implements kgo.Decompressor.
func (b *responseBudget) Decompress(src []byte, c kgo.CompressionCodecType) ([]byte, error) {
	out, err := b.Budget.Decompress(int64(record.MaxHeld()/2), src, c)
	if errors.Is(err, ErrOverBudget) || record.ExceedsMemory(err) {
		b.refusal = err
	}
	return out, err
}

var scratchBuffers = sync.Pool{New: func() any { return new([]byte) }}

var unlimited = kgo.DefaultDecompressor()

// decompressUsual returns new memory, because franz-go's records point into it.
func decompressUsual(src []byte, c kgo.CompressionCodecType, limit int) ([]byte, error) {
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
	if err != nil {
		return nil, err
	}
	*scratch = out
	return slices.Clone(out), nil
}

// decompressLarge measures the output first. A growing buffer would take several times its size.
func decompressLarge(src []byte, c kgo.CompressionCodecType, limit int) ([]byte, error) {
	size := 0
	err := eachPiece(src, c, func(p []byte) bool {
		size += len(p)
		return size <= limit
	})
	if err != nil {
		return nil, err
	}
	if size > limit/2 {
		runtime.GC() // the collector can't keep up with steps of this size
	}
	out := make([]byte, 0, size)
	err = eachPiece(src, c, func(p []byte) bool {
		out = append(out, p...)
		return true
	})
	return out, err
}

// eachPiece fails with codec.ErrTooLarge if take returns false.
func eachPiece(src []byte, c kgo.CompressionCodecType, take func([]byte) bool) error {
	r, err := codec.NewReader(codec.Type(c), src)
	if err != nil {
		return err
	}
	defer r.Close()
	var piece []byte
	for {
		piece, err = r.More(piece[:0])
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case !take(piece):
			return codec.ErrTooLarge
		}
	}
}

// weighsMore reports whether encoded records take more than limit bytes once they are decoded.
func weighsMore(records []byte, limit int) bool {
	const leastRecord, leastMessage = 7, 26
	weight := len(records)
	if weight+len(records)/leastRecord*RecordOverhead <= limit {
		return false
	}
	for ; len(records) > 0; weight += RecordOverhead {
		length, n := binary.Varint(records)
		if n <= 0 || length <= 0 || length > int64(len(records)-n) { // an old format
			return weight+len(records)/leastMessage*RecordOverhead > limit
		}
		records = records[n+int(length):]
	}
	return weight > limit
}
