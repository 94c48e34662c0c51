//go:build integration

package zookeeper

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/history"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// The topic of the load.
const (
	traffic    = "traffic"
	partitions = 4
)

// load is an idempotent producer with acks=all. It is gentle, because the JVMs need the CPU.
type load struct {
	client *kgo.Client
	stop   func()
	acked  [partitions]atomic.Int64
	mu     sync.Mutex // guards the fields below
	sends  []history.Op
	errs   []error
}

func (b *bed) clientOptions() []kgo.Opt {
	var addrs []string
	for _, n := range b.brokers {
		addrs = append(addrs, n.main)
	}
	return []kgo.Opt{
		kgo.SeedBrokers(addrs...), kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }),
		kgo.MetadataMinAge(200 * time.Millisecond), kgo.AlwaysRetryEOF(),
	}
}

func (b *bed) startLoad() {
	b.t.Helper()
	client, err := kgo.NewClient(append(b.clientOptions(), kgo.DefaultProduceTopic(traffic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.UnknownTopicRetries(-1), kgo.MaxBufferedRecords(1<<20))...)
	b.must(err)
	ctx, cancel := context.WithCancel(b.owner.Context())
	var wg sync.WaitGroup
	l := &load{client: client, stop: func() { cancel(); wg.Wait() }}
	b.load = l
	b.owner.Cleanup(func() { l.stop(); client.Close() })
	wg.Go(func() {
		for value := 1; ctx.Err() == nil; pause(100 * time.Millisecond) {
			for p := range int32(partitions) {
				l.send(p, value, b.begin)
				value++
			}
		}
	})
}

// send never gives up on a record. Without a response, we wouldn't know if it is in the log.
func (l *load) send(partition int32, value int, origin time.Time) {
	op := history.Op{Client: 1, ID: value, Kind: history.Send, Result: history.OK, Begin: int64(time.Since(origin))}
	l.client.Produce(context.Background(), &kgo.Record{Partition: partition, Value: []byte(strconv.Itoa(value))}, func(r *kgo.Record, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if err != nil {
			l.errs = append(l.errs, fmt.Errorf("record %d: %w", value, err))
			return
		}
		op.End, op.Records = int64(time.Since(origin)), []history.Record{observed(r)}
		l.sends = append(l.sends, op)
		l.acked[partition].Add(1)
	})
}

func observed(r *kgo.Record) history.Record {
	value, _ := strconv.ParseInt(string(r.Value), 10, 64) // no record with the value 0 is sent
	return history.Record{Partition: history.Partition{Topic: r.Topic, Partition: r.Partition}, Offset: r.Offset, Value: value}
}

// progress waits until one more record is acknowledged in each partition.
func (b *bed) progress() {
	b.t.Helper()
	var before [partitions]int64
	for p := range before {
		before[p] = b.load.acked[p].Load()
	}
	for p := range before {
		b.until("an acknowledgement", func() error { return unless(b.load.acked[p].Load() > before[p], "none in %s-%d", traffic, p) })
	}
}

// lostNothing ends the load. Every record must be in the log once, at its acknowledged offset.
func (b *bed) lostNothing() {
	b.t.Helper()
	l := b.load
	l.stop()
	ctx, cancel := context.WithTimeout(b.t.Context(), wait.Patience)
	defer cancel()
	b.must(l.client.Flush(ctx))
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.errs) > 0 {
		b.t.Errorf("%d records were refused; the first: %v", len(l.errs), l.errs[0])
	}

	reader, err := kgo.NewClient(append(b.clientOptions(), kgo.ConsumeTopics(traffic))...)
	b.must(err)
	defer reader.Close()
	var total int
	b.until("the log ends", func() error {
		ends, err := kadm.NewClient(reader).ListEndOffsets(ctx, traffic)
		if err != nil {
			return err
		}
		total = 0
		ends.Each(func(o kadm.ListedOffset) { total += int(o.Offset) })
		return ends.Error()
	})
	poll := history.Op{Client: 2, Kind: history.Poll, Result: history.OK, Begin: int64(time.Since(b.begin))}
	for len(poll.Records) < total {
		fetches := reader.PollFetches(ctx)
		b.must(fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { poll.Records = append(poll.Records, observed(r)) })
	}
	poll.End = int64(time.Since(b.begin))
	if anomalies := history.Check(append(l.sends, poll)); len(anomalies) > 0 {
		b.t.Errorf("%d anomalies; the first: %v", len(anomalies), anomalies[:min(len(anomalies), 10)])
	}
	var slowest time.Duration
	for _, op := range l.sends {
		slowest = max(slowest, time.Duration(op.End-op.Begin))
	}
	b.logf("%d records acknowledged and %d read; the slowest took %v", len(l.sends), total, slowest.Round(time.Millisecond))
}
