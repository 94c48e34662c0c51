package mirrorloop

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/record"
)

// budget bounds the memory of fetched records.
type budget struct {
	client.FetchBudget
	// alone means that the current round is so large that the next one starts only at its end.
	alone bool
}

// newBudget returns a budget in which the round being written and the next one take about half of
// buffer.memory. The producer's copy and the garbage take the rest.
func newBudget(producer *clientconf.Config) *budget {
	return &budget{FetchBudget: client.FetchBudget{Share: producer.Int("buffer.memory") / 4}}
}

// nextRound starts a new share, and fits the fetches to the weight of the round that was just
// polled.
func (b *budget) nextRound(consumer *kgo.Client, chunks []*chunk) {
	var weight int64
	for _, c := range chunks {
		weight += c.weight
	}
	b.alone = weight > max(2*b.Share, int64(record.MaxHeld()/2))
	if !b.alone {
		b.Reset(0)
	}
	b.Fit(consumer, weight)
}

// endRound follows the writing of a round.
func (b *budget) endRound() {
	if b.alone {
		b.Reset(0)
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
