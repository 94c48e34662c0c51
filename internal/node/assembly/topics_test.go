package assembly

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/schema"
)

// logConfigAt returns the configuration of a topic's logs in an epoch of the quorum.
func logConfigAt(t *testing.T, epoch kafka.LeaderEpoch, topic string, configs ...string) storage.Config {
	c, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "controller", "node.id": "9", "listeners": "C://:9093", "controller.listener.names": "C", "controller.quorum.voters": "9@localhost:9093",
	}))
	if err != nil {
		t.Fatal(err)
	}
	image, _ := metadatatest.NewDelta(t).Apply()
	d, records := metadata.NewDelta(image), []schema.Record{metadatatest.Topic(1, topic)}
	for _, text := range configs {
		key, value, _ := strings.Cut(text, "=")
		records = append(records, &schema.ConfigRecord{ResourceType: int8(metadata.ResourceTopic), ResourceName: topic, Name: key, Value: &value})
	}
	for _, r := range records {
		if err := d.Replay(metadata.Provenance{Offset: d.At().Offset + 1, Epoch: epoch}, r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ = d.Apply()
	return TopicConfig(c, image, topic).Log
}

func TestCatalogIgnoresRetentionAndCompaction(t *testing.T) {
	for topic, want := range map[string]bool{"t": true, kafka.RemoteLogMetadata: false} {
		c := logConfigAt(t, 1, topic, "retention.ms=1", "retention.bytes=1", "cleanup.policy=compact,delete")
		if got := [3]bool{c.RetentionTime >= 0, c.RetentionBytes >= 0, c.Compact}; got != [3]bool{want, want, want} {
			t.Errorf("%s: %v", topic, got)
		}
	}
}

func TestTieringAfterRecovery(t *testing.T) {
	f := func(want storage.TierMode, epoch kafka.LeaderEpoch, configs ...string) {
		t.Helper()
		if got := logConfigAt(t, epoch, "t", configs...).Tier.Mode; got != want {
			t.Errorf("mode %d, want %d", got, want)
		}
	}
	const recovered = 1 + raft.RecoveryEpochStep
	f(storage.TierOff, 1)
	f(storage.TierUnknown, recovered)
	f(storage.TierOn, recovered, "remote.storage.enable=true")
	f(storage.TierDeleted, recovered, "remote.log.delete.on.disable=true")
}
