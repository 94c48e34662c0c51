package client

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/record"
)

// FetchBudget bounds the memory of a consumer's records. fetch.max.bytes alone doesn't: franz-go
// decodes a whole response at once, which can make it hundreds of times larger. So the budget
// refuses to decompress more than its share for one round. The refused batches are fetched again,
// and the fetches shrink until that is rare.
type FetchBudget struct {
	Budget
	Share   int64 // bytes in one round
	overrun atomic.Bool

	// fetchBytes is the current size of a fetch from one broker.
	// If it is 0, Configure begins with fetch.max.bytes.
	fetchBytes, leastBytes, mostBytes, partitionBytes int32
}

const (
	leastFetch = 16 << 10
	firstFetch = 256 << 10 // of a Consumer, which knows nothing about the records yet
)

// Configure takes the limits of a fetch from a consumer's properties. It returns the options that
// put the budget in force.
func (b *FetchBudget) Configure(conf *clientconf.Config) []kgo.Opt {
	size := func(key string) int32 { return int32(min(max(conf.Int(key), 1), 1<<30)) }
	b.leastBytes, b.mostBytes, b.partitionBytes = max(leastFetch, size("fetch.min.bytes")), size("fetch.max.bytes"), size("max.partition.fetch.bytes")
	b.fetchBytes = b.within(int64(cmp.Or(b.fetchBytes, b.mostBytes)))
	return []kgo.Opt{
		kgo.WithDecompressor(b), kgo.RetryBackoffFn(b.Backoff(conf.RetryBackoff())),
		kgo.FetchMaxBytes(b.fetchBytes), kgo.FetchMaxPartitionBytes(min(b.fetchBytes, b.partitionBytes)),
	}
}

func (b *FetchBudget) within(size int64) int32 {
	return int32(min(max(size, int64(b.leastBytes)), int64(b.mostBytes)))
}

// Decompress implements kgo.Decompressor. It never refuses the first batch of a round.
func (b *FetchBudget) Decompress(src []byte, c kgo.CompressionCodecType) ([]byte, error) {
	out, err := b.Budget.Decompress(b.Share, src, c)
	if errors.Is(err, ErrOverBudget) {
		b.overrun.Store(true)
	}
	return out, err
}

// Fit adapts the size of the fetches to the weight of the round that was just polled.
func (b *FetchBudget) Fit(consumer *kgo.Client, weight int64) {
	size := int64(b.fetchBytes)
	switch {
	case b.overrun.Swap(false) || weight > 2*b.Share:
		size /= 2
	case weight < b.Share/8:
		size *= 2
	case weight < b.Share/2:
		size += size / 4
	}
	b.fetchBytes = b.within(size)
	consumer.UpdateFetchMaxBytes(b.fetchBytes, min(b.fetchBytes, b.partitionBytes))
}

const (
	// pollShare is the share of a Consumer. The records of two rounds are in memory at a time, and
	// as much garbage.
	pollShare = 16 << 20
	// pollWireBytes bounds the responses of all brokers together. Uncompressed batches can't be
	// refused, and the smallest records take twenty times their size.
	pollWireBytes = 8 << 20
)

// pollBudget is the budget of a Consumer. A round lasts from one poll to the next.
type pollBudget struct {
	FetchBudget
	limited bool // the user has not chosen fetch.max.bytes

	mu      sync.Mutex
	arrived int64          // the weight of the batches since the last poll
	sources map[int32]bool // the brokers that have sent any
}

func (b *pollBudget) configure(conf *clientconf.Config) []kgo.Opt {
	b.Share, b.limited, b.sources = min(pollShare, int64(record.MaxHeld()/2)), !conf.Given("fetch.max.bytes"), map[int32]bool{}
	b.fetchBytes = firstFetch
	return append(b.Configure(conf), kgo.WithHooks(b))
}

// OnFetchBatchRead implements kgo.HookFetchBatchRead.
func (b *pollBudget) OnFetchBatchRead(from kgo.BrokerMetadata, topic string, partition int32, m kgo.FetchBatchMetrics) {
	b.Budget.OnFetchBatchRead(from, topic, partition, m)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.arrived += int64(m.UncompressedBytes) + int64(m.NumRecords)*RecordOverhead
	b.sources[from.NodeID] = true
}

// polled begins the next round.
func (b *pollBudget) polled(consumer *kgo.Client) {
	b.Reset(consumer.BufferedFetchBytes() + consumer.BufferedFetchRecords()*RecordOverhead)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.arrived == 0 {
		return
	}
	if b.limited {
		b.mostBytes = max(int32(pollWireBytes/len(b.sources)), b.leastBytes)
	}
	b.Fit(consumer, b.arrived)
	b.arrived = 0
}
