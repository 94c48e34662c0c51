package mirrorloop

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/record"
)

// budget bounds the memory of fetched records. fetch.max.bytes alone doesn't: franz-go decompresses
// a whole response at once, which can make it hundreds of times larger. So a budget refuses to
// decompress more than its share for one round. The refused batches are fetched again, and the
// fetches shrink until that is rare.
type budget struct {
	share        int64 // bytes in one round
	decompressed client.Budget
	refused      atomic.Bool
	// alone means that the current round is so large that the next one starts only at its end.
	alone bool

	// fetchBytes is the current size of a fetch, up to the configured one.
	fetchBytes, mostBytes, partitionBytes int32
}

const leastFetch = 16 << 10

// newBudget returns a budget in which the round being written and the next one take about half of
// buffer.memory. The producer's copy and the garbage take the rest.
func newBudget(consumer, producer *clientconf.Config) *budget {
	size := func(key string) int32 { return int32(min(max(consumer.Int(key), 1), 1<<30)) }
	most := size("fetch.max.bytes")
	return &budget{share: producer.Int("buffer.memory") / 4, fetchBytes: most, mostBytes: most, partitionBytes: size("max.partition.fetch.bytes")}
}

// Decompress implements kgo.Decompressor. It never refuses the first batch of a round.
func (b *budget) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	out, err := b.decompressed.Decompress(b.share, src, codec)
	if errors.Is(err, client.ErrOverBudget) {
		b.refused.Store(true)
	}
	return out, err
}

// nextRound starts a new share, and fits the fetches to the weight of the round that was just
// polled.
func (b *budget) nextRound(consumer *kgo.Client, chunks []*chunk) {
	var weight int64
	for _, c := range chunks {
		weight += c.weight
	}
	b.alone = weight > max(2*b.share, int64(record.MaxHeld()/2))
	if !b.alone {
		b.decompressed.Reset(0)
	}
	switch {
	case b.refused.Swap(false) || weight > 2*b.share:
		b.fetchBytes = min(max(b.fetchBytes/2, leastFetch), b.mostBytes)
	case weight < b.share/2 && b.fetchBytes < b.mostBytes:
		b.fetchBytes = int32(min(int64(b.fetchBytes)*5/4, int64(b.mostBytes)))
	default:
		return
	}
	consumer.UpdateFetchMaxBytes(b.fetchBytes, min(b.fetchBytes, b.partitionBytes))
}

// endRound follows the writing of a round.
func (b *budget) endRound() {
	if b.alone {
		b.decompressed.Reset(0)
	}
}

// recordPool lets the consumer reuse the structs of its records.
type recordPool struct{}

var pooledRecords, pooledWireRecords sync.Pool

// GetRecords implements kgo.PoolRecords.
func (recordPool) GetRecords(n int) []kgo.Record { return fromPool[kgo.Record](&pooledRecords, n) }

// PutRecords implements kgo.PoolRecords.
func (recordPool) PutRecords(records []kgo.Record) { pooledRecords.Put(&records) }

// GetKRecords implements kgo.PoolKRecords.
func (recordPool) GetKRecords(n int) []kmsg.Record {
	return fromPool[kmsg.Record](&pooledWireRecords, n)
}

// PutKRecords implements kgo.PoolKRecords.
func (recordPool) PutKRecords(records []kmsg.Record) { pooledWireRecords.Put(&records) }

// fromPool returns a slice of length n. It drops one that is far too large, because franz-go clears
// the whole capacity after each use.
func fromPool[T any](pool *sync.Pool, n int) []T {
	if s, ok := pool.Get().(*[]T); ok && cap(*s) >= n && cap(*s) <= 4*n+16 {
		return (*s)[:n]
	}
	return make([]T, n, n+n/8)
}
