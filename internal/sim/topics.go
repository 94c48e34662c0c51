package sim

import (
	"encoding/binary"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
)

// With RaftConfig.Topics, the log and the snapshots of a quorum contain real metadata instead of
// arbitrary bytes, so that tools can read them. Each change creates a topic.

// creation is a topic that a leader has proposed.
type creation struct {
	name string
	at   kafka.OffsetAndEpoch
}

// createTopic proposes a new topic, if n leads the epoch.
func (n *raftNode) createTopic(epoch kafka.LeaderEpoch) error {
	c := n.c
	c.proposed++
	topic := &schema.TopicRecord{Name: fmt.Sprintf("t%d", c.proposed)}
	binary.BigEndian.PutUint64(topic.TopicID[:], c.proposed)
	records := []schema.Record{topic}
	if len(c.created) == 0 || !c.committed(c.created[0]) {
		version := &schema.FeatureLevelRecord{Name: metadata.MetadataVersionFeature, FeatureLevel: int16(metadata.LatestProductionVersion)}
		records = []schema.Record{version, topic}
	}
	var values [][]byte
	for _, r := range records {
		value, err := schema.AppendFrame(nil, r, 0)
		must(err)
		values = append(values, value)
	}
	last, err := n.replica.Propose(n.clock(), epoch, values)
	if err != nil {
		return nil // the node no longer leads
	}
	c.created = append(c.created, creation{topic.Name, kafka.OffsetAndEpoch{Offset: last, Epoch: epoch}})
	return n.replica.Step(n.clock(), raft.Tick{})
}

// committed reports whether any node has applied the creation.
func (c *RaftCluster) committed(t creation) bool {
	record, ok := c.commit.of[t.at.Offset]
	return ok && record.epoch == t.at.Epoch
}

// image returns the metadata that the node has applied.
func (n *raftNode) image() *metadata.Image {
	image, _ := n.topics.Apply()
	return image
}

// imageRecords returns the content of a snapshot.
func (n *raftNode) imageRecords() (values [][]byte) {
	err := n.image().Write(metadata.WriteOptions{}, func(r schema.Record, version int16) error {
		value, err := schema.AppendFrame(nil, r, version)
		values = append(values, value)
		return err
	})
	if err != nil {
		n.c.w.Fail("K7", "node %d: %v", n.id, err)
	}
	return values
}

// loadImage loads the content of a snapshot. Real metadata has no place for the running hash, so
// the test must compare the images instead.
func (n *raftNode) loadImage(s *raftloop.SnapshotReader, values [][]byte) error {
	n.topics = metadata.NewDelta(metadata.Empty())
	for _, value := range values {
		if err := n.topics.ReplayBytes(metadata.Provenance{Offset: s.ID.Offset - 1, Epoch: s.ID.Epoch}, value); err != nil {
			return err
		}
	}
	n.state = machine{s.ID.Offset, n.c.commit.of[s.ID.Offset-1].sum}
	n.c.loaded(n, s)
	return nil
}
