package tieredloop

import (
	"fmt"
	"math"
	"strconv"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// CatalogSettings describes __remote_log_metadata.
type CatalogSettings struct {
	Partitions, Replicas, MinISR int32
	RetentionMs                  int64
	prefix                       string // of their keys
}

// maxPartitions is the most that a controller creates at once.
const maxPartitions = 10_000

// ReadCatalogSettings reads the keys of Kafka's TopicBasedRemoteLogMetadataManager.
func ReadCatalogSettings(c *config.Broker) (s CatalogSettings, bad *config.Error) {
	const common = "remote.log.metadata.topic."
	s.prefix = c.RemoteLogMetadataManagerImplPrefix() + common
	number := func(name string, unset, least, most int64) int64 {
		text, ok := c.RemoteCatalogKeys()[common+name]
		if !ok {
			return unset
		}
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < least || n > most {
			bad = &config.Error{Class: config.ConfigException, Key: s.prefix + name,
				Text: fmt.Sprintf("Invalid value %s for configuration %s: Value must be a number from %d to %d", text, s.prefix+name, least, most)}
		}
		return n
	}
	s.Partitions = int32(number("num.partitions", 50, 1, maxPartitions))
	s.Replicas = int32(number("replication.factor", 3, 1, math.MaxInt16))
	s.MinISR = int32(number("min.isr", 2, 1, math.MaxInt16))
	s.RetentionMs = number("retention.ms", -1, -1, math.MaxInt64)
	return s, bad
}

// Check returns an error if the topic has another number of partitions. The segments would then be
// looked for in the wrong ones.
func (s CatalogSettings) Check(image *metadata.Image) error {
	if t := image.Topic(kafka.RemoteLogMetadata); t != nil && t.Len() != int(s.Partitions) {
		return fmt.Errorf("%s has %d partitions, but %snum.partitions is %d", t.Name, t.Len(), s.prefix, s.Partitions)
	}
	return nil
}
