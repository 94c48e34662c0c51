//go:build integration

package mirror

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The topic that the loads write, and the group that follows them.
const (
	orders     = "orders"
	partitions = 4
	readers    = "readers"
)

// repeat calls step again and again in a goroutine, with pauses. The returned function waits for
// the current step and ends the repetition, as does the end of the test.
func repeat(t *testing.T, every time.Duration, step func()) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; pause(every) {
			step()
		}
	})
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return stop
}

var serial atomic.Int64

// someRecords returns up to eight records for orders. No two records have the same key.
func someRecords(rng *rand.Rand) (out []*kgo.Record) {
	for range 1 + rng.IntN(8) {
		n := serial.Add(1)
		r := &kgo.Record{Topic: orders, Key: fmt.Append(nil, n), Headers: []kgo.RecordHeader{{Key: "n", Value: fmt.Append(nil, n)}}}
		if n%10 != 0 {
			r.Value = fmt.Append(nil, "value-", n)
		}
		out = append(out, r)
	}
	return out
}

// load writes to orders with two producers. One uses transactions, and aborts a quarter of them.
// Errors don't matter, because the tests compare a copy with what its source really contains.
func (c *cluster) load() (stop func()) {
	ctx := c.t.Context()
	producer := func(write func(*kgo.Client) error, options ...kgo.Opt) (stop func()) {
		var client *kgo.Client
		var closeClient func()
		return repeat(c.t, 50*time.Millisecond, func() {
			if client == nil {
				var err error
				if client, err = c.NewClient(options...); err != nil {
					c.t.Error(err)
					return
				}
				// Only Close ends the wait for a record that has been sent.
				closeClient = sync.OnceFunc(client.Close)
				context.AfterFunc(ctx, closeClient)
			}
			if write(client) != nil {
				closeClient()
				client = nil
			}
		})
	}
	plain := random(c.t)
	transactional := rand.New(rand.NewPCG(plain.Uint64(), 0)) // each goroutine needs its own source
	stopPlain := producer(func(p *kgo.Client) error { return p.ProduceSync(ctx, someRecords(plain)...).FirstErr() })
	stopTransactions := producer(func(p *kgo.Client) error {
		return transact(ctx, p, transactional.IntN(4) > 0, someRecords(transactional)...)
	}, kgo.TransactionalID("load"), kgo.TransactionTimeout(10*time.Second))
	return func() { stopPlain(); stopTransactions() }
}

// follow commits offsets of orders for readers, ten times a second. They grow by random steps of at
// most maxStep, so they point at all kinds of records and markers, and often at the end.
func (c *cluster) follow(maxStep int64) (stop func()) {
	offsets, rng := make([]int64, partitions), random(c.t)
	c.mustCommit(readers, orders, offsets...)
	return repeat(c.t, 100*time.Millisecond, func() {
		ends, err := c.admin.ListCommittedOffsets(c.t.Context(), orders)
		if err != nil {
			return
		}
		for p, at := range offsets {
			if end, ok := ends.Lookup(orders, int32(p)); ok && end.Err == nil && end.Offset > at {
				offsets[p] += 1 + rng.Int64N(min(end.Offset-at, maxStep))
			}
		}
		c.commit(readers, orders, offsets...) // if it fails, the next one makes up for it
	})
}

// loaded creates orders on A, and starts a load and a group on it. finish stops both, and checks
// the copy and the translated offsets.
func (b *bed) loaded() (l *link, finish func()) {
	b.t.Helper()
	b.a.createTopic(orders, partitions)
	l = b.link(b.a, orders, b.b, "A."+orders)
	stopLoad, stopGroup := b.a.load(), b.a.follow(1000)
	return l, func() {
		b.t.Helper()
		l.awaitCheckpoint(readers)
		stopLoad()
		stopGroup()
		l.verify()
		l.verifyOffsets(readers)
	}
}
