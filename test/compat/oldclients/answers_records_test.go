//go:build integration

package oldclients

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

const plenty = 1 << 20 // bytes

// topic creates a topic with one partition. Each config has the form KEY=VALUE.
func (c *conversation) topic(name string, configs ...string) string {
	values := map[string]*string{}
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		values[key] = &value
	}
	c.create(c.t, name, 1, values)
	return name
}

func produce(version int16, topic string, records []byte) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{Version: version, Acks: -1, TimeoutMillis: 60_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}}}}
}

func fetch(version int16, offset int64, partitionBytes int32, topics ...string) *kmsg.FetchRequest {
	req := &kmsg.FetchRequest{Version: version, ReplicaID: -1, MaxBytes: plenty, MinBytes: 1, MaxWaitMillis: 60_000}
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: topic,
			Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: offset, PartitionMaxBytes: partitionBytes}}})
	}
	return req
}

// writeBatch writes a batch of two records with a current client. Their headers are large, so that
// compression pays.
func (c *conversation) writeBatch(client *kgo.Client, topic string) {
	for i := range int64(2) {
		client.Produce(c.t.Context(), &kgo.Record{Topic: topic, Key: []byte("k"), Value: fmt.Append(nil, "value ", i), Timestamp: time.UnixMilli(created + i),
			Headers: []kgo.RecordHeader{{Key: "h", Value: make([]byte, 200)}}}, nil)
	}
	must.Succeed(c.t, client.Flush(c.t.Context()))
}

func (c *conversation) producer(codec kgo.CompressionCodecType, opts ...kgo.Opt) *kgo.Client {
	return c.client(c.t, append(opts, kgo.ManualFlushing(), kgo.ProducerBatchCompression(codecs[codec]))...)
}

func produceFormats(c *conversation) {
	c.varying = []string{"LogAppendTime"}
	for i, config := range []string{"compression.type=producer", "compression.type=gzip", "compression.type=uncompressed", "message.timestamp.type=LogAppendTime"} {
		topic, end := c.topic(fmt.Sprint("produced-", i), config), int64(0)
		for version := range int16(3) {
			magic := int8(version / 2)
			for codec := range kgo.CodecZstd {
				c.ask(fmt.Sprintf("codec %d, %s", codec, config), produce(version, topic, wrap(c.t, magic, codec, threeMessages(magic))))
				c.ask("the stored batch", fetch(4, end, plenty, topic))
				end += 3
			}
		}
	}
}

func produceMistakes(c *conversation) {
	topic, three := c.topic("mistakes"), threeMessages(1)
	f := func(what string, records []byte) { c.ask(what, produce(2, topic, records)) }
	gzip := func(set []byte) []byte { return wrap(c.t, 1, kgo.CodecGzip, set) }
	damaged := slices.Clone(three)
	damaged[12] ^= 1
	f("format 0", threeMessages(0))
	c.ask("format 1", produce(0, topic, three))
	f("both formats", slices.Concat(threeMessages(0), three))
	f("an incomplete last message", three[:len(three)-2])
	f("no messages", []byte{})
	f("a wrong checksum", damaged)
	f("a wrong inner checksum", gzip(damaged))
	f("two compressed messages", slices.Concat(gzip(three), gzip(three)))
	f("another format inside", gzip(threeMessages(0)))
	f("compressed twice", gzip(gzip(three)))
	f("nothing inside", gzip(nil))
	f("zstd", wrap(c.t, 1, kgo.CodecZstd, three))
	c.ask("format 1", produce(3, topic, three))
	stored := c.ask("the stored batches", fetch(4, 0, plenty, topic)).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches
	var first kmsg.RecordBatch
	must.Succeed(c.t, first.ReadFrom(stored))
	f("format 2", first.AppendTo(nil))

	c.ask("an unknown topic", produce(2, "unknown", three))
	for i, config := range []string{"cleanup.policy=compact", "max.message.bytes=30", "max.message.bytes=70", "compression.type=zstd", "message.timestamp.before.max.ms=1000"} {
		c.ask(config, produce(2, c.topic(fmt.Sprint("strict-", i), config), three))
	}
	acks := produce(1, topic, three)
	acks.Acks = 2
	c.ask("acks=2", acks)
}

func fetchFormats(c *conversation) {
	f := func(topic string, codec kgo.CompressionCodecType, configs ...string) {
		c.writeBatch(c.producer(codec), c.topic(topic, configs...))
		for version := range int16(4) {
			c.ask(topic, fetch(version, 0, plenty, topic))
			c.ask(topic+" from its second record", fetch(version, 1, plenty, topic))
		}
	}
	f("plain", kgo.CodecNone)
	f("gzip", kgo.CodecGzip)
	f("snappy", kgo.CodecSnappy)
	f("lz4", kgo.CodecLz4)
	f("zstd", kgo.CodecZstd)
	f("zstd-topic", kgo.CodecNone, "compression.type=zstd")
	f("append-time", kgo.CodecNone, "message.timestamp.type=LogAppendTime")
	f("append-time-gzip", kgo.CodecGzip, "message.timestamp.type=LogAppendTime")
	f("no-conversion", kgo.CodecNone, "message.downconversion.enable=false")

	c.writeBatch(c.producer(kgo.CodecZstd), "plain")
	c.ask("zstd in a later batch", fetch(3, 0, plenty, "plain"))

	topic, client := c.topic("transactions"), c.producer(kgo.CodecNone, kgo.TransactionalID("txn"), kgo.TransactionTimeout(wait.Patience))
	for _, outcome := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		must.Succeed(c.t, client.BeginTransaction())
		c.writeBatch(client, topic)
		must.Succeed(c.t, client.EndTransaction(c.t.Context(), outcome))
	}
	c.call(fetch(4, 5, plenty, topic)) // waits for the last marker
	c.ask("an aborted and a committed transaction", fetch(3, 0, plenty, topic))
	c.ask("from a marker", fetch(3, 2, plenty, topic))
	c.ask("only a marker", atOnce(fetch(3, 5, plenty, topic)))
}

func atOnce(req *kmsg.FetchRequest) *kmsg.FetchRequest {
	req.MaxWaitMillis = 0
	return req
}

func fetchLimits(c *conversation) {
	client := c.producer(kgo.CodecNone)
	for _, topic := range []string{c.topic("first"), c.topic("second"), "first"} {
		c.writeBatch(client, topic)
	}
	for version := range int16(4) {
		c.ask("at the end", atOnce(fetch(version, 4, plenty, "first")))
		c.ask("after the end", fetch(version, 5, plenty, "first"))
		c.ask("an unknown topic", fetch(version, 0, plenty, "unknown"))
		c.ask("less than a batch", atOnce(fetch(version, 0, 30, "first")))
		c.ask("a batch and a half", fetch(version, 0, 750, "first"))
	}
	small := fetch(3, 0, plenty, "first", "second")
	small.MaxBytes = 1
	c.ask("one byte for two topics", small)
}

func listOffset(topic string, timestamp int64, count int32) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: topic,
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: timestamp, MaxNumOffsets: count}}}}}
}

func listOffsets(c *conversation) {
	topic := c.topic("segments", "segment.bytes=1048576")
	f := func(state string) {
		for _, timestamp := range []int64{-1, -2, -3, 0, created + 5, 1 << 50} {
			for _, count := range []int32{0, 1, 10} {
				c.ask(fmt.Sprintf("%s, %d before %d", state, count, timestamp), listOffset(topic, timestamp, count))
			}
		}
	}
	f("empty")
	large := message{magic: 1, value: make([]byte, 400_000)}
	for range 3 {
		c.call(produce(2, topic, large.appendTo(large.appendTo(nil))))
	}
	f("three segments")
	_, err := c.admin.DeleteRecords(c.t.Context(), kadm.OffsetsList{{Topic: topic, At: 1}}.Offsets())
	must.Succeed(c.t, err)
	f("first record deleted")
	c.ask("an unknown topic", listOffset("unknown", -1, 1))
}
