package dev

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

// labLoad writes records numbered 0, 1, 2, … to each partition of the lab's topic, at a rate of at
// most one record per millisecond and partition.
type labLoad struct {
	client *kgo.Client
	dialer *labDialer
	stop   context.CancelFunc
	done   chan struct{} // closed when no more records will be sent

	mu     sync.Mutex // guards the fields below
	acked  [labPartitions][]labAck
	failed error // error of the first record that could not be written
}

// labAck is one acknowledgement. A partition's acknowledgements are in the order of its records.
type labAck struct {
	number, offset int64
	at             time.Time
}

// labClient returns options for a client that discovers new leaders quickly.
func labClient(addrs []string, dialer *labDialer) []kgo.Opt {
	retry := func(int) time.Duration { return 20 * time.Millisecond }
	return []kgo.Opt{
		kgo.SeedBrokers(addrs...), kgo.Dialer(dialer.dial), kgo.RetryBackoffFn(retry), kgo.MetadataMinAge(20 * time.Millisecond),
		kgo.SoftwareNameAndVersion("highwater", kafka.Release),
		kgo.AlwaysRetryEOF(), // a killed node closes its connections
	}
}

func startLoad(addrs []string) (*labLoad, error) {
	dialer := &labDialer{}
	cl, err := kgo.NewClient(append(labClient(addrs, dialer), kgo.DefaultProduceTopic(labTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerLinger(time.Millisecond))...)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	l := &labLoad{client: cl, dialer: dialer, stop: cancel, done: make(chan struct{})}
	go l.run(ctx)
	return l, nil
}

func (l *labLoad) run(ctx context.Context) {
	defer close(l.done)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for n := int64(0); ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for p := range int32(labPartitions) {
			// The client retries indefinitely. If it gave up, we wouldn't know whether the record
			// was written.
			l.client.Produce(context.Background(), &kgo.Record{Partition: p, Value: strconv.AppendInt(nil, n, 10)}, func(r *kgo.Record, err error) {
				l.mu.Lock()
				defer l.mu.Unlock()
				if err != nil {
					if l.failed == nil {
						l.failed = fmt.Errorf("write record %d of partition %d: %w", n, p, err)
					}
					return
				}
				l.acked[p] = append(l.acked[p], labAck{n, r.Offset, time.Now()})
			})
		}
	}
}

// finish stops writing, waits for all responses and returns the acknowledgements by partition.
func (l *labLoad) finish(ctx context.Context) ([labPartitions][]labAck, error) {
	l.stop()
	<-l.done
	err := l.client.Flush(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked, errors.Join(l.failed, err)
}

func (l *labLoad) close() {
	l.stop()
	l.client.Close() // also unblocks a Produce call waiting for buffer space
	<-l.done
}

// count returns the number of acknowledged records.
func (l *labLoad) count() int { return l.countSince(time.Time{}) }

func (l *labLoad) countSince(begin time.Time) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for p := range l.acked {
		n += l.since(p, begin)
	}
	return n
}

// since returns the number of records that a partition acknowledged after begin. The caller must
// hold mu.
func (l *labLoad) since(p int, begin time.Time) int {
	n := 0
	for i := len(l.acked[p]) - 1; i >= 0 && l.acked[p][i].at.After(begin); i-- {
		n++
	}
	return n
}

// awaitEach waits until every partition has acknowledged n records after begin.
func (l *labLoad) awaitEach(ctx context.Context, begin time.Time, n int) error {
	for {
		l.mu.Lock()
		late, err := -1, l.failed
		for p := range l.acked {
			if l.since(p, begin) < n {
				late = p
			}
		}
		l.mu.Unlock()
		if err != nil || late < 0 {
			return err
		}
		if err := client.Sleep(ctx, 5*time.Millisecond); err != nil {
			return fmt.Errorf("partition %d acknowledged fewer than %d records in %v: %w", late, n, time.Since(begin).Round(time.Second), err)
		}
	}
}

// pause returns the longest period after begin in which the partition acknowledged nothing.
func (l *labLoad) pause(p int32, begin time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return longestPause(l.acked[p], begin)
}

func longestPause(acked []labAck, begin time.Time) time.Duration {
	var longest time.Duration
	for i := len(acked) - 1; i > 0 && acked[i].at.After(begin); i-- {
		longest = max(longest, acked[i].at.Sub(acked[i-1].at))
	}
	return longest
}

// readAll reads all records of the topic. For each partition, it returns the records' numbers by
// offset.
func readAll(ctx context.Context, nodes []*localNode) (out [labPartitions]map[int64]int64, err error) {
	var addrs []string
	for _, v := range nodes {
		addrs = append(addrs, v.addr())
	}
	from := make(map[int32]kgo.Offset)
	for p := range int32(labPartitions) {
		out[p] = make(map[int64]int64)
		from[p] = kgo.NewOffset().AtStart()
	}
	cl, err := kgo.NewClient(append(labClient(addrs, &labDialer{}), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{labTopic: from}))...)
	if err != nil {
		return out, err
	}
	defer cl.Close()
	for left := labPartitions; left > 0; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return out, fmt.Errorf("read topic %s: %w", labTopic, err)
		}
		fetches.EachPartition(func(t kgo.FetchTopicPartition) {
			for _, r := range t.Records {
				n, bad := strconv.ParseInt(string(r.Value), 10, 64)
				if bad != nil {
					err = fmt.Errorf("partition %d has an unexpected record at offset %d: %q", t.Partition, r.Offset, r.Value)
				}
				out[t.Partition][r.Offset] = n
				// Writing has stopped, so the record just below the high watermark is the last one.
				if r.Offset == t.HighWatermark-1 {
					left--
				}
			}
		})
		if err != nil {
			return out, err
		}
	}
	return out, nil
}

// checkRecords compares a partition's acknowledgements with the records read from it. records maps
// offsets to record numbers.
func checkRecords(acked []labAck, records map[int64]int64) error {
	seen := make(map[int64]int64, len(records)) // offset by number
	for offset := range int64(len(records)) {
		n, ok := records[offset]
		if !ok {
			return fmt.Errorf("no record at offset %d, although there are later ones", offset)
		}
		if first, twice := seen[n]; twice {
			return fmt.Errorf("record %d is in the log twice, at offsets %d and %d", n, first, offset)
		}
		seen[n] = offset
	}
	for _, a := range acked {
		switch offset, ok := seen[a.number]; {
		case !ok:
			return fmt.Errorf("record %d was acknowledged at offset %d, but is missing", a.number, a.offset)
		case offset != a.offset:
			return fmt.Errorf("record %d was acknowledged at offset %d, but is at offset %d", a.number, a.offset, offset)
		}
	}
	if len(records) != len(acked) {
		return fmt.Errorf("%d records were acknowledged, but the log has %d", len(acked), len(records))
	}
	for i := 1; i < len(acked); i++ {
		if acked[i].offset <= acked[i-1].offset {
			return fmt.Errorf("record %d is not after record %d", acked[i].number, acked[i-1].number)
		}
	}
	return nil
}
