package tieredloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered/remote"
)

// topic implements remote.Topic with Kafka's requests. The partition's leader may run Kafka.
type topic struct{ *Options }

// pageBytes is the size of a fetch: several thousand records.
const pageBytes = 1 << 20

// maxChecks is more fetches than a leader needs to check the largest segment.
const maxChecks = 200

var errUnanswered = errors.New("the response lacks the partition")

// withFix converts an error code.
func withFix(code int16) error {
	if code == kerr.TopicAuthorizationFailed.Code || code == kerr.ClusterAuthorizationFailed.Code {
		return fmt.Errorf("%w; add the brokers' principal to super.users, or allow it All on the topic %s and Describe on the cluster", kerr.ForCode(code), kafka.RemoteLogMetadata)
	}
	return kerr.ForCode(code)
}

// keepCreated creates the topic whenever it doesn't exist. The other brokers may still be starting.
func (t topic) keepCreated(ctx context.Context) {
	const firstWarning, warnEvery = 10, 60 // failures
	for failures := 0; ctx.Err() == nil; _ = sleep(ctx, time.Second) {
		if t.Replicas().Image().Topic(kafka.RemoteLogMetadata) != nil {
			continue
		}
		if err := t.create(ctx); err != nil && ctx.Err() == nil {
			failures++
			if failures%warnEvery == firstWarning {
				t.Log.Warn("could not create the catalogue; nothing is uploaded", "topic", kafka.RemoteLogMetadata, "error", err)
			}
		}
	}
}

func (t topic) create(ctx context.Context) error {
	c, req := t.Catalog, kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: kafka.RemoteLogMetadata, NumPartitions: c.Partitions, ReplicationFactor: int16(c.Replicas), Configs: []kmsg.CreateTopicsRequestTopicConfig{
		{Name: "cleanup.policy", Value: new("delete")},
		{Name: "retention.ms", Value: new(fmt.Sprint(c.RetentionMs))},
		{Name: "min.insync.replicas", Value: new(fmt.Sprint(min(c.MinISR, c.Replicas)))},
		{Name: "remote.storage.enable", Value: new("false")},
		// Kafka leaves these to the broker's defaults, which could lose records.
		{Name: "retention.bytes", Value: new("-1")},
		{Name: "unclean.leader.election.enable", Value: new("false")},
	}}}
	resp, err := askController[*kmsg.CreateTopicsResponse](ctx, t.Options, req)
	switch {
	case err != nil || len(resp.Topics) != 1:
		return cmp.Or(err, errUnanswered)
	case resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code:
		return nil
	case resp.Topics[0].ErrorCode == kerr.InvalidReplicationFactor.Code:
		return fmt.Errorf("it needs %d brokers; start them, or lower %sreplication.factor", c.Replicas, c.prefix)
	}
	return withFix(resp.Topics[0].ErrorCode)
}

// leader is the way to one partition.
type leader struct {
	*Options
	topicID   kafka.TopicID
	partition int32
	broker    kafka.BrokerID
	epoch     int32
}

func (t topic) leaderOf(partition int32) (leader, error) {
	image := t.Replicas().Image()
	found := image.Topic(kafka.RemoteLogMetadata)
	if found == nil {
		return leader{}, kerr.UnknownTopicOrPartition
	}
	p, _ := found.Partition(partition)
	if p.Leader == kafka.NoBroker {
		return leader{}, kerr.LeaderNotAvailable
	}
	return leader{t.Options, found.ID, partition, p.Leader, int32(p.LeaderEpoch)}, t.Catalog.Check(image)
}

func askLeader[R kmsg.Response](ctx context.Context, l leader, req kmsg.Request) (R, error) {
	return await[R](ctx, func(done func(kmsg.Response, error)) { l.Send(l.broker, req, done) })
}

// Read implements remote.Topic. The end comes from ListOffsets, because the high watermark in a new
// leader's Fetch response may be too low.
func (t topic) Read(ctx context.Context, partition int32, from remote.Position) (page remote.Page, _ error) {
	l, err := t.leaderOf(partition)
	if err == nil {
		page.End, err = l.offset(ctx, replica.LatestTimestamp)
	}
	page.Next, page.Restart = from, from.TopicID != l.topicID
	if err == nil && !page.Restart {
		err = l.fetch(ctx, &page)
	}
	if err == nil && page.Restart {
		page.Next = remote.Position{TopicID: l.topicID, LastEpoch: kafka.NoLeaderEpoch}
		page.Next.Offset, err = l.offset(ctx, replica.EarliestTimestamp)
	}
	return page, err
}

func (l leader) offset(ctx context.Context, timestamp int64) (kafka.Offset, error) {
	req, q := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
	req.ReplicaID, q.Partition, q.CurrentLeaderEpoch, q.Timestamp = -1, l.partition, l.epoch, timestamp
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: kafka.RemoteLogMetadata, Partitions: []kmsg.ListOffsetsRequestTopicPartition{q}}}
	resp, err := askLeader[*kmsg.ListOffsetsResponse](ctx, l, req)
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, cmp.Or(err, errUnanswered)
	}
	p := &resp.Topics[0].Partitions[0]
	return p.Offset, withFix(p.ErrorCode)
}

// fetch adds the records from page.Next on.
func (l leader) fetch(ctx context.Context, page *remote.Page) error {
	req, q := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	// A consumer would be led past missing segments.
	req.ReplicaID, req.ReplicaState.ID, req.SessionEpoch, req.MaxBytes = extension.RepairReplicaID, extension.RepairReplicaID, -1, pageBytes
	q.Partition, q.CurrentLeaderEpoch, q.FetchOffset, q.LastFetchedEpoch, q.PartitionMaxBytes = l.partition, l.epoch, page.Next.Offset, int32(page.Next.LastEpoch), pageBytes
	req.Topics = []kmsg.FetchRequestTopic{{Topic: kafka.RemoteLogMetadata, TopicID: l.topicID, Partitions: []kmsg.FetchRequestTopicPartition{q}}}
	for tries := 1; ; tries++ {
		resp, err := askLeader[*kmsg.FetchResponse](ctx, l, req)
		if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return cmp.Or(err, errUnanswered)
		}
		p := &resp.Topics[0].Partitions[0]
		page.Restart = p.ErrorCode == kerr.OffsetOutOfRange.Code || p.DivergingEpoch.EndOffset >= 0
		if page.Restart {
			return nil
		}
		// The leader sends only its border while it checks a digest, a part for each fetch.
		checking := len(p.RecordBatches) == 0 && extension.FetchBorder.IsSet(&p.UnknownTags)
		if !checking || page.Next.Offset >= page.End || tries == maxChecks {
			return cmp.Or(withFix(p.ErrorCode), addBatches(page, p.RecordBatches))
		}
	}
}

// maxPageValues is more than the values of a fetch have, unless they are compressed.
const maxPageValues = 4 * pageBytes

// addBatches ends the page early, also within a batch, if compressed records expand too much.
func addBatches(page *remote.Page, batches []byte) error {
	const valueOverhead = 32
	for size := 0; ; {
		b, rest, err := record.Next(batches)
		if b != nil {
			err = b.Check()
		}
		if err != nil {
			return fmt.Errorf("offset %d: %w", page.Next.Offset, err)
		}
		if b == nil {
			return nil
		}
		records := record.Skim(b, maxPageValues) // a skipped record counts as an invalid one
		for records.Next() {
			r := records.Record()
			if b.Control() || r.Offset < page.Next.Offset {
				continue
			}
			if size > maxPageValues {
				page.Next.Offset, page.Next.LastEpoch = r.Offset, b.PartitionLeaderEpoch()
				records.Close()
				return nil
			}
			page.Values = append(page.Values, remote.Value{Offset: r.Offset, Bytes: slices.Clone(r.Value)})
			size += valueOverhead + len(r.Value)
		}
		if records.Err() != nil { // counts as one invalid record
			page.Values = append(page.Values, remote.Value{Offset: b.LastOffset()})
		}
		records.Close()
		batches, page.Next.Offset, page.Next.LastEpoch = rest, b.NextOffset(), b.PartitionLeaderEpoch()
	}
}

// Append implements remote.Topic. It tries again through a change of leader, so that a finished
// upload isn't wasted.
func (t topic) Append(ctx context.Context, partition int32, value []byte) (kafka.Offset, error) {
	const attempts = 7 // with six seconds of pauses
	for i := 0; ; i++ {
		offset, err := t.produce(ctx, partition, value)
		if err == nil || i == attempts-1 || sleep(ctx, backoff.Unlimited(remote.TickInterval).Pause(i)) != nil {
			return offset, err
		}
	}
}

func (t topic) produce(ctx context.Context, partition int32, value []byte) (kafka.Offset, error) {
	b := record.NewBuilder(record.DefaultBatchOptions(0))
	b.Append(time.Now().UnixMilli(), nil, value)
	batch, err := b.Build()
	if err != nil {
		return 0, err
	}
	l, err := t.leaderOf(partition)
	if err != nil {
		return 0, err
	}
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(t.Config().RequestTimeout().Milliseconds()/2)
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: kafka.RemoteLogMetadata, TopicID: l.topicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}}}}
	resp, err := askLeader[*kmsg.ProduceResponse](ctx, l, req)
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, cmp.Or(err, errUnanswered)
	}
	p := &resp.Topics[0].Partitions[0]
	return p.BaseOffset, withFix(p.ErrorCode)
}
