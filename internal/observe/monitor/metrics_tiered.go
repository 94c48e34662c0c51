package monitor

import (
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/tiered/remote"
)

// writeTiered writes the metrics of tiered storage.
func writeTiered(w *observe.Writer, s *remote.Stats, timeouts *api.RemoteTimeouts) {
	writeTieredTopics(w, s)
	b := w.Beans("kafka.log.remote", "RemoteLogManager")
	b.Gauge("RemoteLogManagerTasksAvgIdlePercent").Float(s.IdleCopiers)
	b.Histogram("RemoteLogReaderFetchRateAndTimeMs").Times(s.ReadTimes)
	f, incomplete := b.Gauge("RetentionSizeInPercent"), int64(0)
	for _, p := range s.Partitions {
		f.Int(p.Percent, w.Partition(p.Topic, p.Index))
		incomplete += oneIf(p.Incomplete)
	}
	f = b.Gauge("LocalRetentionSizeInPercent")
	for _, p := range s.Partitions {
		f.Int(p.LocalPercent, w.Partition(p.Topic, p.Index))
	}
	for _, domain := range []string{"kafka.log.remote", "org.apache.kafka.storage.internals.log"} { // Kafka has both
		b = w.Beans(domain, "RemoteStorageThreadPool")
		b.Gauge("RemoteLogReaderTaskQueueSize").Int(int64(s.Queued))
		b.Gauge("RemoteLogReaderAvgIdlePercent").Float(s.IdleReaders)
	}
	w.Beans("kafka.server", "DelayedRemoteFetchMetrics").Counter("ExpiresPerSec").Int(timeouts.Fetches.Load())
	w.Beans("kafka.server", "DelayedRemoteListOffsetsMetrics").Counter("ExpiresPerSec").Int(timeouts.ListOffsets.Load())
	b = w.Beans("kafka.server", "RemoteLogManager")
	writeWindow(b, "remote-copy-throttle-time", s.CopyPauses)
	writeWindow(b, "remote-fetch-throttle-time", s.FetchPauses)
	w.Gauge("highwater_remote_copy_stalled_seconds", "Longest time for which a partition has had a segment to upload, and finished none.").Float(s.Stalled.Seconds())
	w.Gauge("highwater_remote_incomplete_partitions", "Partitions of this leader with records that are neither local nor in the catalogue.").Int(incomplete)
	w.Gauge("highwater_remote_cache_memory_bytes", "Chunks of remote segments that are cached in memory, or being downloaded.").Int(s.Reads.Cache.Memory)
	w.Gauge("highwater_remote_cache_disk_bytes", "Chunks of remote segments in the cache's directory.").Int(s.Reads.Cache.Disk)
	w.Counter("highwater_remote_cache_downloaded_bytes_total", "Size of the chunks that were downloaded for consumers, after decompression.").Int(s.Reads.Cache.Downloaded)
	w.Gauge("highwater_remote_responses_disk_bytes", "Remote records that wait in a log directory for slow consumers.").Int(s.Reads.ResponseDisk)
	w.Counter("highwater_remote_catalog_bad_records_total", "Records of __remote_log_metadata that were skipped, because they are invalid.").Int(s.BadRecords)
}

func writeTieredTopics(w *observe.Writer, s *remote.Stats) {
	b, topics := w.Beans("kafka.server", "BrokerTopicMetrics"), slices.Sorted(maps.Keys(s.Topics))
	for c, name := range [...]string{
		remote.CopyBytes: "RemoteCopyBytes", remote.CopyRequests: "RemoteCopyRequests", remote.CopyErrors: "RemoteCopyErrors",
		remote.FetchBytes: "RemoteFetchBytes", remote.FetchRequests: "RemoteFetchRequests", remote.FetchErrors: "RemoteFetchErrors",
		remote.DeleteRequests: "RemoteDeleteRequests", remote.DeleteErrors: "RemoteDeleteErrors",
		remote.PrefixRequests: "BuildRemoteLogAuxStateRequests", remote.PrefixErrors: "BuildRemoteLogAuxStateErrors",
	} {
		f := b.Counter(name + "PerSec")
		f.Int(s.Total[c])
		for _, t := range topics {
			f.Int(s.Topics[t][c], w.Label("topic", t))
		}
	}
	sum := func(name string, of func(*remote.PartitionStats) int64) {
		total, byTopic := int64(0), map[string]int64{}
		for _, p := range s.Partitions {
			total += of(&p)
			byTopic[p.Topic] += of(&p)
		}
		f := b.Gauge(name)
		f.Int(total)
		for _, t := range topics {
			f.Int(byTopic[t], w.Label("topic", t))
		}
	}
	sum("RemoteCopyLagBytes", func(p *remote.PartitionStats) int64 { return p.CopyLagBytes })
	sum("RemoteCopyLagSegments", func(p *remote.PartitionStats) int64 { return p.CopyLagSegments })
	sum("RemoteDeleteLagBytes", func(p *remote.PartitionStats) int64 { return p.DeleteLagBytes })
	sum("RemoteDeleteLagSegments", func(p *remote.PartitionStats) int64 { return p.DeleteLagSegments })
	sum("RemoteLogSizeBytes", func(p *remote.PartitionStats) int64 { return p.Bytes })
	sum("RemoteLogMetadataCount", func(p *remote.PartitionStats) int64 { return p.Segments })
	sum("RemoteLogSizeComputationTime", func(p *remote.PartitionStats) int64 { return p.Computation.Milliseconds() })
}
