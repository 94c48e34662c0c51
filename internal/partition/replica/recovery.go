package replica

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// MustSkipRecovery reports whether a log that has lost its end since a clean stop must be opened
// without recovery, so that it keeps its end offset. An only replica with a damaged end would be
// refused as a whole. And without directories in the metadata, the last member of an ISR leads
// anyway, and its followers must keep their records. image may be nil.
func MustSkipRecovery(image *metadata.Image, id kafka.BrokerID, tp kafka.TopicPartition, damaged bool) bool {
	if image == nil {
		return damaged
	}
	t := image.Topic(tp.Topic)
	if t == nil {
		return true
	}
	p, _ := t.Partition(tp.Partition)
	if len(p.Replicas) == 1 {
		return damaged
	}
	return p.InISR(id) && !image.MetadataVersion().Facts().DirectoryAssignmentSupported
}

// RecoveryConfig returns the config with which to open a log of the partition. image may be nil.
func RecoveryConfig(c storage.Config, image *metadata.Image, tp kafka.TopicPartition) storage.Config {
	if image != nil && image.Topic(tp.Topic) != nil {
		p, _ := image.Topic(tp.Topic).Partition(tp.Partition)
		// A restore sends a lost end again, but would never fill a gap.
		c.OnlyReplica = len(p.Replicas) == 1 && pair.Of(image).Role != pair.Restoring
	}
	return c
}
