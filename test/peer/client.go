package peer

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// Client returns a client that knows all nodes, and is closed at the end of the test. It has
// franz-go's defaults, then ClientOptions, and then options. The last value of an option wins.
func (c *Cluster) Client(options ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	client, err := c.NewClient(options...)
	must.Succeed(c.t, err)
	c.t.Cleanup(client.Close)
	return client
}

// NewClient is like Client, but any goroutine may call it. The caller closes the client.
func (c *Cluster) NewClient(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(slices.Concat([]kgo.Opt{kgo.SeedBrokers(c.Addrs()...)}, c.ClientOptions, options)...)
}

// shortLivedClient returns a client for one method, which closes it. It waits for a topic that a
// node doesn't know yet, and notices a new leader soon.
func (c *Cluster) shortLivedClient(options ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	client, err := c.NewClient(append(options, kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1))...)
	must.Succeed(c.t, err)
	return client
}

// Patient returns a context that ends after wait.Patience, or with the test.
func (c *Cluster) Patient() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), wait.Patience)
	c.t.Cleanup(cancel)
	return ctx
}

// Create creates a topic with a replica on each node, unless it exists. It waits until the leaders
// answer. Other nodes may learn of the topic later, so call Settle if that matters. The format of
// configs is that of NewTopic.
func (c *Cluster) Create(topic string, partitions int, configs ...string) {
	c.t.Helper()
	client := c.shortLivedClient()
	defer client.Close()
	must.Succeed(c.t, EnsureTopics(c.t.Context(), client, NewTopic(topic, int32(partitions), int16(len(c.Nodes)), configs...)))
	c.offsets(client, topic, earliest)
}

// Produce writes each value in an uncompressed batch of its own, with itself as the key.
func (c *Cluster) Produce(topic string, partition int32, values ...string) {
	c.t.Helper()
	client := c.shortLivedClient(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	for _, v := range values {
		r := &kgo.Record{Topic: topic, Partition: partition, Key: []byte(v), Value: []byte(v)}
		must.Succeed(c.t, client.ProduceSync(c.Patient(), r).FirstErr())
	}
}

// Committed returns the records that a consumer with read_committed gets from a topic now, by
// partition and then by offset. It writes nothing.
func (c *Cluster) Committed(topic string) (records []*kgo.Record) {
	c.t.Helper()
	// The last offset of a partition may be a marker, so the consumer has to see those.
	client := c.shortLivedClient(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(100*time.Millisecond))
	defer client.Close()
	starts, ends := c.offsets(client, topic, earliest), map[int32]int64{}
	for partition, end := range c.offsets(client, topic, latest) {
		if end > starts[partition] {
			ends[int32(partition)] = end
		}
	}
	client.AddConsumeTopics(topic)
	for ctx := c.Patient(); len(ends) > 0; {
		fetches := client.PollFetches(ctx)
		must.Succeed(c.t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				records = append(records, r)
			}
			if r.Offset+1 >= ends[r.Partition] {
				delete(ends, r.Partition)
			}
		})
	}
	slices.SortStableFunc(records, func(a, b *kgo.Record) int { return cmp.Compare(a.Partition, b.Partition) })
	return records
}

// Values returns the values of the records that Committed returns.
func (c *Cluster) Values(topic string) (values []string) {
	c.t.Helper()
	for _, r := range c.Committed(topic) {
		values = append(values, string(r.Value))
	}
	return values
}

// StableOffsets returns the last stable offset of each partition of a topic.
func (c *Cluster) StableOffsets(topic string) []int64 {
	c.t.Helper()
	client := c.shortLivedClient()
	defer client.Close()
	return c.offsets(client, topic, latest)
}

// The times that ListOffsets knows.
const (
	latest   = -1
	earliest = -2
)

// offsets waits for an offset of each partition, as a consumer with read_committed sees it.
func (c *Cluster) offsets(client *kgo.Client, topic string, at int64) (all []int64) {
	c.t.Helper()
	ctx := c.Patient()
	wait.For(c.t, "the offsets of "+topic, func() error {
		m, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).RequestWith(ctx, client)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(m.Topics[0].ErrorCode); err != nil {
			return err
		}
		all = make([]int64, len(m.Topics[0].Partitions))
		req := kmsg.NewPtrListOffsetsRequest()
		req.IsolationLevel, req.Topics = 1, []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
		for n := range int32(len(all)) {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: n, CurrentLeaderEpoch: -1, Timestamp: at})
		}
		resp, err := req.RequestWith(ctx, client)
		if err != nil {
			return err
		}
		for _, p := range resp.Topics[0].Partitions {
			all[p.Partition], err = p.Offset, errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
		return err
	})
	return all
}
