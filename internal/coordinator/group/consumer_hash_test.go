package group

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

// TestMetadataHash compares the hashes with Kafka's.
func TestMetadataHash(t *testing.T) {
	var all struct {
		TopicHash []struct {
			Name, TopicID string
			Racks         [][]string
			Hash          json.Number
		}
		GroupHash []struct {
			TopicHashes map[string]int64
			Hash        int64
		}
	}
	fixture.JSON(t, "vectors/misc.json", &all)
	if len(all.TopicHash) < 5 || len(all.GroupHash) < 5 {
		t.Fatalf("only %d and %d vectors", len(all.TopicHash), len(all.GroupHash))
	}
	for _, c := range all.TopicHash {
		if c.TopicID == "" {
			continue // a topic that doesn't exist
		}
		id, err := kafka.ParseUUID(c.TopicID)
		if err != nil {
			t.Fatal(err)
		}
		topic := schema.NewTopicRecord()
		topic.Name, topic.TopicID = c.Name, id
		d := metadata.NewDelta(metadata.Empty())
		metadatatest.Replay(t, d, topic)
		broker := int32(0)
		for n, racks := range c.Racks {
			p := schema.NewPartitionRecord()
			p.TopicID, p.PartitionID = id, int32(n)
			p.Replicas = []int32{1000} // has no rack
			for _, rack := range racks {
				b := schema.NewRegisterBrokerRecord()
				b.BrokerID, b.Rack = broker, &rack
				metadatatest.Replay(t, d, b)
				p.Replicas = append(p.Replicas, broker)
				broker++
			}
			metadatatest.Replay(t, d, p)
		}
		image, _ := d.Apply()
		if got, _ := c.Hash.Int64(); topicHash(image.Topic(c.Name), image) != got {
			t.Errorf("hash of %s with %d partitions is %d, want %d", c.Name, len(c.Racks), topicHash(image.Topic(c.Name), image), got)
		}
	}
	for _, c := range all.GroupHash {
		var hashes []int64
		for _, name := range slices.Sorted(maps.Keys(c.TopicHashes)) {
			hashes = append(hashes, c.TopicHashes[name])
		}
		if got := groupHash(hashes); got != c.Hash {
			t.Errorf("hash of %d topics is %d, want %d", len(c.TopicHashes), got, c.Hash)
		}
	}
}
