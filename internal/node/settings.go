package node

import (
	"cmp"
	"math"
	"runtime"
	"time"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/standby"
	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/partition/storageloop"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/record"
)

// topicConfig returns a topic's effective configuration in the form that its logs and leaders use.
func topicConfig(c *config.Broker, image *metadata.Image, topic string) replica.TopicConfig {
	t := c.Topic(overrides(image, metadata.ResourceTopic, topic))
	log := storage.Config{
		SegmentBytes:                t.SegmentBytes,
		SegmentAge:                  t.Segment,
		SegmentJitter:               t.SegmentJitter,
		SegmentIndexBytes:           t.SegmentIndexBytes,
		IndexIntervalBytes:          t.IndexIntervalBytes,
		RetentionTime:               milliseconds(t.RetentionMs),
		RetentionBytes:              t.RetentionBytes,
		Delete:                      t.Delete,
		Compact:                     t.Compact,
		FileDeleteDelay:             t.FileDeleteDelay,
		FlushMessages:               t.FlushMessages,
		FlushInterval:               t.Flush,
		Preallocate:                 t.Preallocate,
		DeleteRetention:             t.DeleteRetention,
		MinCompactionLag:            t.MinCompactionLag,
		MaxCompactionLag:            t.MaxCompactionLag,
		MinCleanableDirtyRatio:      t.MinCleanableDirtyRatio,
		Compression:                 record.ProducerCodec,
		CompressionLevel:            codec.DefaultLevel,
		TimestampType:               record.CreateTime,
		TimestampBeforeMax:          t.TimestampBeforeMaxMs,
		TimestampAfterMax:           t.TimestampAfterMaxMs,
		MaxMessageBytes:             t.MaxMessageBytes,
		MaxDecompressedMessageBytes: t.MaxDecompressedBytes,
		TrustCompressed:             c.HighwaterCompressionValidation() == "header",
	}
	if controller.HoldsDeletions(image) {
		log.RetentionTime, log.RetentionBytes = -1, -1
		// The coordinators need only the newest record of each key, whatever the configs were.
		if topic != kafka.ConsumerOffsetsTopic && topic != kafka.TransactionStateTopic {
			log.MinCompactionLag, log.MaxCompactionLag = storage.Never, storage.Never
		}
	}
	configureTier(&log, &t, image, topic)
	if t.LogAppendTime {
		log.TimestampType = record.LogAppendTime
	}
	switch t.CompressionType {
	case "uncompressed":
		log.Compression = codec.None
	case "gzip":
		log.Compression, log.CompressionLevel = codec.Gzip, t.GzipLevel
	case "snappy":
		log.Compression = codec.Snappy
	case "lz4":
		log.Compression, log.CompressionLevel = codec.LZ4, t.LZ4Level
	case "zstd":
		log.Compression, log.CompressionLevel = codec.Zstd, t.ZstdLevel
	}
	state := pair.Of(image)
	if !standby.MayCompact(image, state, topic) {
		log.MinCompactionLag, log.MaxCompactionLag = storage.Never, storage.Never
	}
	return replica.TopicConfig{
		Log: replica.HoldForPair(log, state.Role), MinISR: t.MinInsyncReplicas,
		LeaderThrottled: throttled(c, t.LeaderThrottled), FollowerThrottled: throttled(c, t.FollowerThrottled),
	}
}

// cleanerOptions returns the options for log compaction.
func cleanerOptions(c *config.Broker) storageloop.CleanerOptions {
	threads := c.LogCleanerThreads()
	_, fixed := c.WithPrefix("log.cleaner.")["threads"]
	if !fixed {
		threads = storageloop.CleanersFor(runtime.GOMAXPROCS(0))
	}
	return storageloop.CleanerOptions{
		Disabled:          !c.LogCleanerEnable(),
		Threads:           threads,
		Shared:            !fixed,
		DedupeBytes:       c.LogCleanerDedupeBufferSize(),
		LoadFactor:        c.LogCleanerIOBufferLoadFactor(),
		Backoff:           max(c.LogCleanerBackoff(), time.Millisecond),
		MaxBytesPerSecond: c.LogCleanerIOMaxBytesPerSecond(),
	}
}

// milliseconds converts a config value. -1 stays -1, and a value that overflows a Duration becomes
// storage.Never.
func milliseconds(n int64) time.Duration {
	switch {
	case n < 0:
		return -1
	case n > math.MaxInt64/int64(time.Millisecond):
		return storage.Never
	}
	return time.Duration(n) * time.Millisecond
}

func overrides(image *metadata.Image, t metadata.ResourceType, name string) map[string]string {
	m := make(map[string]string)
	if c := image.Config(metadata.Resource{Type: t, Name: name}); c != nil {
		for _, e := range c.Entries {
			m[e.Name] = e.Value
		}
	}
	return m
}

// quorumOptions returns the options for the metadata log.
func quorumOptions(c *config.Broker, id identity) raftloop.Options {
	o := raftloop.Options{
		NodeID:         kafka.BrokerID(c.NodeID),
		DirectoryID:    id.dirs[c.MetadataLogDir],
		ClusterID:      id.clusterID,
		MetadataLogDir: c.MetadataLogDir,
		Controller:     c.IsController,

		QuorumAutoJoinEnable:        c.ControllerQuorumAutoJoinEnable(),
		QuorumElectionTimeout:       c.ControllerQuorumElectionTimeout(),
		QuorumAwaitAll:              cmp.Or(c.HighwaterQuorumAwaitAllVoters(), -1),
		QuorumElectionBackoffMax:    c.ControllerQuorumElectionBackoffMax(),
		QuorumFetchTimeout:          c.ControllerQuorumFetchTimeout(),
		QuorumRequestTimeout:        c.ControllerQuorumRequestTimeout(),
		QuorumRetryBackoff:          c.ControllerQuorumRetryBackoff(),
		QuorumAppendLinger:          c.ControllerQuorumAppendLinger(),
		QuorumFetchMaxBytes:         int32(c.ControllerQuorumFetchMaxBytes()),
		QuorumFetchSnapshotMaxBytes: int32(c.ControllerQuorumFetchSnapshotMaxBytes()),

		ScrubInterval: c.HighwaterScrubInterval(),

		MetadataLogSegmentBytes:                   int64(c.MetadataLogSegmentBytes()),
		MetadataLogSegment:                        c.MetadataLogSegment(),
		MetadataMaxRetentionBytes:                 c.MetadataMaxRetentionBytes(),
		MetadataMaxRetention:                      c.MetadataMaxRetention(),
		MetadataLogMaxRecordBytesBetweenSnapshots: c.MetadataLogMaxRecordBytesBetweenSnapshots(),
		MetadataLogMaxSnapshotInterval:            c.MetadataLogMaxSnapshotInterval(),
	}
	if len(c.ControllerListenerNames) > 0 {
		o.ControllerListener = c.ControllerListenerNames[0]
	}
	for _, e := range c.AdvertisedController {
		o.Endpoints = append(o.Endpoints, raft.Endpoint{Listener: e.Listener, Host: e.Host, Port: uint16(e.Port)})
	}
	var voters []raft.Voter
	for _, v := range c.Voters {
		voters = append(voters, raft.Voter{
			Key:       raft.ReplicaKey{ID: kafka.BrokerID(v.ID)},
			Endpoints: []raft.Endpoint{{Listener: o.ControllerListener, Host: v.Host, Port: uint16(v.Port)}},
		})
	}
	o.QuorumVoters = raft.NewVoterSet(voters...)
	for _, b := range c.Bootstrap {
		o.QuorumBootstrapServers = append(o.QuorumBootstrapServers, raft.Endpoint{Host: b.Host, Port: uint16(b.Port)})
	}
	return o
}

// protocolNumbers maps security protocols to the numbers used in registrations.
var protocolNumbers = map[string]int16{"PLAINTEXT": 0, "SSL": 1, "SASL_PLAINTEXT": 2, "SASL_SSL": 3}
