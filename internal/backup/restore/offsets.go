package restore

import (
	"crypto/sha256"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

// These are Kafka's defaults for __consumer_offsets.
const (
	offsetsPartitions   = 50
	offsetsFactor       = 3
	offsetsSegmentBytes = "104857600"
)

// addOffsetsTopic adds __consumer_offsets to a catalog that lacks it, and returns a log for each of
// its partitions. They depend only on the point, so a repeated restore continues the same logs.
func addOffsetsTopic(c *describe.Catalog, p *backup.Point) ([]archive.Chunk, error) {
	ids := map[string]kafka.TopicID{}
	for _, t := range c.Topics {
		ids[t.Name] = t.ID
	}
	if _, copied := ids[kafka.ConsumerOffsetsTopic]; copied || len(p.Offsets) == 0 {
		return nil, nil
	}
	sum := sha256.Sum256([]byte(p.ID))
	sum[0] &= 0x7f // the text of an ID must not begin with a dash
	topic := describe.Topic{ID: kafka.TopicID(sum[:16]), Name: kafka.ConsumerOffsetsTopic, Factor: offsetsFactor, Leaders: make([]describe.Leader, offsetsPartitions)}
	c.Topics = append(slices.Clone(c.Topics), topic)
	c.Configs = append(slices.Clone(c.Configs), metadata.Config{
		Resource: metadata.Resource{Type: metadata.ResourceTopic, Name: topic.Name},
		Entries:  []metadata.ConfigEntry{{Name: "compression.type", Value: "producer"}, {Name: "segment.bytes", Value: offsetsSegmentBytes}},
	})
	chunks := make([]archive.Chunk, offsetsPartitions)
	for n := range chunks {
		chunks[n].Log = &backup.Log{Topic: topic.Name, TopicID: topic.ID, Partition: int32(n)}
	}
	for _, o := range p.Offsets {
		if id, restored := ids[o.Topic]; restored {
			if err := appendCommit(&chunks[kafka.CoordinatorPartition(o.Group, offsetsPartitions)], o, id, p.Time.UnixMilli()); err != nil {
				return nil, err
			}
		}
	}
	return chunks, nil
}

// appendCommit appends the batch that a coordinator would write.
func appendCommit(c *archive.Chunk, o backup.GroupOffset, topic kafka.TopicID, timestamp int64) error {
	const version = 4 // the first with the topic's ID
	key, err := schema.AppendKey(nil, &schema.OffsetCommitKey{Group: o.Group, Topic: o.Topic, Partition: o.Partition})
	if err != nil {
		return err
	}
	value, err := schema.AppendValue(nil, &schema.OffsetCommitValue{
		Offset: o.Offset, LeaderEpoch: int32(o.LeaderEpoch), Metadata: o.Metadata, CommitTimestamp: timestamp, ExpireTimestamp: -1, TopicID: topic,
	}, version)
	if err != nil {
		return err
	}
	options := record.DefaultBatchOptions(c.Log.End)
	options.LeaderEpoch = 0
	b := record.NewBuilder(options)
	b.Append(timestamp, key, value)
	c.Log.End++
	c.Batches, err = b.AppendTo(c.Batches)
	return err
}
