package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	mirrorPartitions = 12
	steadyRate       = 5000 // records per second
	steadyTick       = 2 * time.Millisecond
	keySize          = 16          // a record's number, and when it was written
	patience         = time.Minute // how long a reader waits for the next record
)

// traffic describes numbered records for a mirror to copy. Record n goes to partition n modulo
// mirrorPartitions, and n determines its value, so a reader can check every record.
type traffic struct {
	name    string
	topic   string
	size    int // of key and value together
	records int
	lz4     bool
}

// scaled returns a share of the traffic, with the same number of records for each partition, and at
// least one.
func (t traffic) scaled(share float64) traffic {
	t.records = max(1, int(float64(t.records)*share)/mirrorPartitions) * mirrorPartitions
	return t
}

// copy returns the name of the topic on the target.
func (t traffic) copy() string { return "A." + t.topic }

// values is far longer than a batch, so that a batch holds no part of it twice.
var values = sync.OnceValue(func() []byte { return jsonText(rand.New(rand.NewPCG(1, 2)), 4<<20) })

func (t traffic) value(n int) []byte {
	at := n * t.size % (len(values()) - t.size)
	return values()[at : at+t.size-keySize]
}

// origin is the zero of the times in keys. Times since it come from the monotonic clock.
var origin = time.Now()

// write produces the records in batches of up to 16 KB, which is the default of Kafka's producer.
// With ticks, it keeps to steadyRate and sends at once. Without, it fills batches at full speed.
func (t traffic) write(ctx context.Context, addr string, ticks <-chan time.Time) error {
	codec, linger := kgo.NoCompression(), 10*time.Millisecond
	if t.lz4 {
		codec = kgo.Lz4Compression()
	}
	if ticks != nil {
		linger = 0
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic(t.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(16<<10), kgo.ProducerBatchCompression(codec), kgo.ProducerLinger(linger))
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	done := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(fmt.Errorf("produce to %s: %w", t.topic, err))
		}
	}
	begin := time.Now()
	for n := 0; n < t.records && ctx.Err() == nil; n++ {
		for ticks != nil && time.Since(begin) < time.Duration(n)*time.Second/steadyRate {
			<-ticks
		}
		key := binary.BigEndian.AppendUint64(make([]byte, 0, keySize), uint64(n))
		key = binary.BigEndian.AppendUint64(key, uint64(time.Since(origin)))
		c.Produce(ctx, &kgo.Record{Partition: int32(n % mirrorPartitions), Key: key, Value: t.value(n)}, done)
	}
	err = c.Flush(ctx)
	return cmp.Or(context.Cause(ctx), err)
}

// read reads the committed copies from the given offsets on. It checks that every record arrives
// once, unchanged and in order, and returns the delay of each.
func (t traffic) read(ctx context.Context, addr string, from offsetsByPartition) ([]time.Duration, error) {
	starts := map[int32]kgo.Offset{}
	var next [mirrorPartitions]int
	for p, offset := range from {
		starts[int32(p)], next[p] = kgo.NewOffset().At(offset), p
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{t.copy(): starts}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	delays := make([]time.Duration, 0, t.records)
	for len(delays) < t.records {
		wait, cancel := context.WithTimeout(ctx, patience)
		fetches := c.PollFetches(wait)
		now := time.Since(origin)
		cancel()
		if err := cmp.Or(context.Cause(ctx), fetches.Err()); err != nil {
			return nil, fmt.Errorf("read %s after %d of %d records: %w", t.copy(), len(delays), t.records, err)
		}
		for r := range fetches.RecordsAll() {
			n := next[r.Partition]
			if len(r.Key) != keySize || binary.BigEndian.Uint64(r.Key) != uint64(n) || !bytes.Equal(r.Value, t.value(n)) {
				return nil, fmt.Errorf("offset %d of %s-%d, with the key %x, is not a copy of record %#x", r.Offset, r.Topic, r.Partition, r.Key, n)
			}
			next[r.Partition] += mirrorPartitions
			delays = append(delays, now-time.Duration(binary.BigEndian.Uint64(r.Key[8:])))
		}
	}
	return delays, nil
}

// await waits until each partition of the copy has grown by its share of the records. Transaction
// markers also take offsets, so it can return early by one record for each marker.
func (t traffic) await(ctx context.Context, addr string, from offsetsByPartition) error {
	c, err := dial(addr)
	if err != nil {
		return err
	}
	defer c.Close()
	return poll("the copy of "+t.topic, func() (bool, error) {
		ends, err := c.stableOffsets(t.copy())
		for p := range ends {
			if ends[p]-from[p] < int64(t.records/mirrorPartitions) {
				return false, cmp.Or(err, context.Cause(ctx))
			}
		}
		return true, nil
	})
}

type offsetsByPartition [mirrorPartitions]int64

func stableOffsets(addr, topic string) (ends offsetsByPartition, err error) {
	err = within(addr, func(c *conn) error {
		ends, err = c.stableOffsets(topic)
		return err
	})
	return ends, err
}

// stableOffsets returns the last stable offset of each partition, or 0 if it doesn't exist yet.
func (c *conn) stableOffsets(topic string) (ends offsetsByPartition, err error) {
	q := listOffsets(topic, -1)
	q.IsolationLevel = 1
	for p := q.Topics[0].Partitions[0]; p.Partition < mirrorPartitions-1; {
		p.Partition++
		q.Topics[0].Partitions = append(q.Topics[0].Partitions, p)
	}
	a, err := c.call(q)
	if err != nil {
		return ends, err
	}
	for _, p := range a.(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
		ends[p.Partition] = max(0, p.Offset)
	}
	return ends, nil
}

// deleteRecords empties every partition of a topic.
func deleteRecords(addr, topic string) error {
	q := kmsg.NewPtrDeleteRecordsRequest()
	q.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: topic}}
	for p := range int32(mirrorPartitions) {
		const highWatermark = -1
		q.Topics[0].Partitions = append(q.Topics[0].Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: p, Offset: highWatermark})
	}
	return within(addr, func(c *conn) error {
		a, err := c.call(q)
		if err != nil {
			return err
		}
		for _, p := range a.(*kmsg.DeleteRecordsResponse).Topics[0].Partitions {
			if p.ErrorCode != 0 {
				return fmt.Errorf("delete the records of %s-%d: error code %d", topic, p.Partition, p.ErrorCode)
			}
		}
		return nil
	})
}
