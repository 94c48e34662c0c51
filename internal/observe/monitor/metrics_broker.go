package monitor

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/partition/fetchloop"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storageloop"
)

// replicaStats waits only briefly for the locks of the replicas, because a call to a disk that
// hangs keeps one. At most one goroutine stays behind, until that call returns.
func (m *Monitor) replicaStats(set *replica.Set) *replica.Stats {
	late := time.After(scrapeWait / 2)
	select {
	case m.counting <- struct{}{}:
	case <-late:
		return set.StatsNow()
	}
	result := make(chan *replica.Stats, 1)
	go func() {
		result <- set.Stats()
		<-m.counting
	}()
	select {
	case stats := <-result:
		return stats
	case <-late:
		return set.StatsNow()
	}
}

func writeReplicas(w *observe.Writer, s *replica.Stats, minFetchRate float64) {
	var leaders, underReplicated, underMinISR, underMinRacks, atMinISR, reassigning, lag int64
	for i := range s.Partitions {
		p := &s.Partitions[i]
		leaders += oneIf(p.Leads)
		underReplicated += oneIf(p.UnderReplicated)
		underMinISR += oneIf(p.UnderMinISR)
		underMinRacks += oneIf(p.UnderMinRacks)
		atMinISR += oneIf(p.AtMinISR)
		reassigning += oneIf(p.Reassigning)
		lag = max(lag, p.Lag)
	}
	b := w.Beans("kafka.server", "ReplicaManager")
	b.Gauge("PartitionCount").Int(int64(len(s.Partitions) + s.Offline))
	b.Gauge("OfflineReplicaCount").Int(int64(s.Offline))
	b.Gauge("LeaderCount").Int(leaders)
	b.Gauge("UnderReplicatedPartitions").Int(underReplicated)
	b.Gauge("UnderMinIsrPartitionCount").Int(underMinISR)
	b.Gauge("AtMinIsrPartitionCount").Int(atMinISR)
	b.Gauge("ReassigningPartitions").Int(reassigning)
	b.Counter("IsrShrinksPerSec").Int(s.Total[replica.ISRShrinks])
	b.Counter("IsrExpandsPerSec").Int(s.Total[replica.ISRExpands])
	b.Counter("FailedIsrUpdatesPerSec").Int(s.Total[replica.FailedISRUpdates])
	b, client := w.Beans("kafka.server", "ReplicaFetcherManager"), w.Label("clientId", "Replica")
	b.Gauge("MaxLag").Int(lag, client)
	b.Gauge("MinFetchRate").Float(minFetchRate, client)
	w.Gauge("highwater_under_min_racks_partitions", "Partitions of this leader whose ISR has fewer racks than highwater.min.insync.racks.").Int(underMinRacks)
	f := w.Gauge("highwater_follower_max_lag", "Most offsets by which a follower is behind this leader in a partition.")
	for _, id := range slices.Sorted(maps.Keys(s.FollowerLag)) {
		f.Int(s.FollowerLag[id], w.Label("follower", strconv.Itoa(int(id))))
	}
}

func writeFetchers(w *observe.Writer, b *Broker) {
	fetchers := b.Fetchers()
	var failing int64
	for _, s := range fetchers {
		failing += s.Failing
	}
	w.Beans("kafka.server", "ReplicaFetcherManager").Gauge("FailedPartitionsCount").Int(failing, w.Label("clientId", "Replica"))
	each := func(name string, value func(fetchloop.Stats) int64) {
		f := w.Beans("kafka.server", "FetcherStats").Counter(name)
		for _, s := range fetchers {
			if leader, ok := b.Endpoint(s.Leader); ok {
				f.Int(value(s), w.Label("clientId", s.Name), w.Label("brokerHost", leader.Host), w.Label("brokerPort", strconv.Itoa(int(leader.Port))))
			}
		}
	}
	each("RequestsPerSec", func(s fetchloop.Stats) int64 { return s.Fetches })
	each("BytesPerSec", func(s fetchloop.Stats) int64 { return s.Bytes })
}

// writeMoves writes the moves between log directories, and the throttles of those between brokers.
func (m *Monitor) writeMoves(w *observe.Writer, b *Broker, partitions []replica.PartitionStats) {
	var lag, failed int64
	for i := range partitions {
		lag = max(lag, partitions[i].MoveLag)
		failed += oneIf(partitions[i].MoveFailed)
	}
	moves, client := w.Beans("kafka.server", "ReplicaAlterLogDirsManager"), w.Label("clientId", "ReplicaAlterLogDirs")
	moves.Gauge("MaxLag").Int(lag, client)
	moves.Gauge("FailedPartitionsCount").Int(failed, client)
	for _, domain := range []string{"kafka.server", "org.apache.kafka.server"} { // Kafka has both
		w.Beans(domain, "AssignmentsManager").Gauge("QueuedReplicaToDirAssignments").Int(int64(b.QueuedAssignments()))
	}
	rate := func(typ string, t *replica.Throttle) {
		w.Beans("kafka.server", typ).Gauge("byte-rate").Float(m.rates.perSecond(time.Now(), typ, t.Bytes()))
	}
	leader, follower := b.Replicas.Throttles()
	rate("LeaderReplication", leader)
	rate("FollowerReplication", follower)
}

// writeOutOfSync writes which followers are missing from the ISRs of this leader.
func (m *Monitor) writeOutOfSync(w *observe.Writer, image *metadata.Image) {
	missing := map[kafka.BrokerID]int64{}
	for t := range image.Topics() {
		for _, p := range t.Partitions() {
			for _, id := range p.Replicas {
				if p.Leader == m.id && id != m.id {
					missing[id] += oneIf(!slices.Contains(p.ISR, id) && !slices.Contains(p.Adding, id))
				}
			}
		}
	}
	f := w.Gauge("highwater_follower_out_of_sync_partitions", "Partitions of this leader whose ISR lacks a follower, unless a reassignment is adding it.")
	for _, id := range slices.Sorted(maps.Keys(missing)) {
		f.Int(missing[id], w.Label("follower", strconv.Itoa(int(id))))
	}
}

// writeTopics writes the broker's traffic without a label, and that of each topic that it serves.
func (m *Monitor) writeTopics(w *observe.Writer, s *replica.Stats) {
	labels := make([]observe.Labels, len(s.Topics))
	for i := range s.Topics {
		labels[i] = w.Label("topic", s.Topics[i].Name)
	}
	b := w.Beans("kafka.server", "BrokerTopicMetrics")
	each := func(name string, c replica.Counter, onFollowers bool) {
		f := b.Counter(name)
		f.Int(s.Total[c])
		for i := range s.Topics {
			if t := &s.Topics[i]; t.Leads || onFollowers {
				f.Int(t.Counts[c], labels[i])
			}
		}
	}
	followersServe := m.static.ReplicaSelectorClass() != ""
	each("BytesInPerSec", replica.BytesIn, false)
	each("MessagesInPerSec", replica.MessagesIn, false)
	each("TotalProduceRequestsPerSec", replica.Produces, false)
	each("FailedProduceRequestsPerSec", replica.FailedProduces, false)
	each("BytesOutPerSec", replica.BytesOut, followersServe)
	each("TotalFetchRequestsPerSec", replica.Fetches, followersServe)
	each("FailedFetchRequestsPerSec", replica.FailedFetches, followersServe)
	b.Counter("ProduceMessageConversionsPerSec").Int(s.Total[replica.ConvertedMessagesIn])
	b.Counter("FetchMessageConversionsPerSec").Int(s.Total[replica.ConvertedMessagesOut])
	b.Counter("ReplicationBytesInPerSec").Int(s.Total[replica.ReplicationBytesIn])
	b.Counter("ReplicationBytesOutPerSec").Int(s.Total[replica.ReplicationBytesOut])
	b.Counter("ReassignmentBytesInPerSec").Int(s.Total[replica.ReassignmentBytesIn])
	b.Counter("ReassignmentBytesOutPerSec").Int(s.Total[replica.ReassignmentBytesOut])
	b.Counter("InvalidMessageCrcRecordsPerSec").Int(s.Total[replica.WrongCRCs])
	b.Counter("InvalidMagicNumberRecordsPerSec").Int(s.Total[replica.WrongMagics])
	b.Counter("InvalidOffsetOrSequenceRecordsPerSec").Int(s.Total[replica.WrongOffsetsOrSequences])
	b.Counter("NoKeyCompactedTopicRecordsPerSec").Int(s.Total[replica.MissingKeys])
	w.Beans("kafka.server", "AddPartitionsToTxnManager").Counter("VerificationFailureRate").Int(s.Total[replica.FailedVerifications])

	// As in Kafka, a topic has these series only after its first event.
	onceUsed := func(name string, c replica.Counter) {
		f := b.Counter(name)
		f.Int(s.Total[c])
		for i := range s.Topics {
			if n := s.Topics[i].Counts[c]; n > 0 {
				f.Int(n, labels[i])
			}
		}
	}
	onceUsed("BytesRejectedPerSec", replica.BytesRejected)
	onceUsed("TotalShareFetchRequestsPerSec", replica.ShareFetches)
	onceUsed("FailedShareFetchRequestsPerSec", replica.FailedShareFetches)
	onceUsed("TotalShareAcknowledgementRequestsPerSec", replica.ShareAcknowledgements)
	onceUsed("FailedShareAcknowledgementRequestsPerSec", replica.FailedShareAcknowledgements)
}

func writePartitions(w *observe.Writer, all []replica.PartitionStats) {
	type stats = *replica.PartitionStats
	labels := make([]observe.Labels, len(all))
	for i := range all {
		labels[i] = w.Partition(all[i].Topic, all[i].Partition)
	}
	each := func(f *observe.Family, value func(stats) int64) {
		for i := range all {
			f.Int(value(&all[i]), labels[i])
		}
	}
	b := w.Beans("kafka.log", "Log")
	each(b.Gauge("LogStartOffset"), func(p stats) int64 { return p.LogStart })
	each(b.Gauge("LogEndOffset"), func(p stats) int64 { return p.LogEnd })
	each(b.Gauge("Size"), func(p stats) int64 { return p.Size })
	each(b.Gauge("NumLogSegments"), func(p stats) int64 { return p.Segments })
	retained := b.Gauge("RetentionSizeInPercent")
	for i := range all {
		if limit := all[i].RetentionBytes; limit > 0 {
			retained.Int(100*all[i].Size/limit, labels[i])
		}
	}
	b = w.Beans("kafka.cluster", "Partition")
	each(b.Gauge("ReplicasCount"), func(p stats) int64 { return p.Replicas })
	each(b.Gauge("InSyncReplicasCount"), func(p stats) int64 { return p.InSync })
	each(b.Gauge("UnderReplicated"), func(p stats) int64 { return oneIf(p.UnderReplicated) })
	each(b.Gauge("UnderMinIsr"), func(p stats) int64 { return oneIf(p.UnderMinISR) })
	each(b.Gauge("AtMinIsr"), func(p stats) int64 { return oneIf(p.AtMinISR) })
	each(b.Gauge("LastStableOffsetLag"), func(p stats) int64 { return p.LastStableOffsetLag })
	f, client := w.Beans("kafka.server", "FetcherLagMetrics").Gauge("ConsumerLag"), w.Label("clientId", "Replica")
	for i := range all {
		if all[i].Lag >= 0 {
			f.Int(all[i].Lag, client, labels[i])
		}
	}
	writeOffsets(w, all, labels)
}

func (m *Monitor) offlineDirs() int64 {
	n := int64(len(m.node.LostDirs()))
	for _, d := range m.node.Dirs() {
		n += oneIf(d.Err() != nil)
	}
	return n
}

func (m *Monitor) writeDisks(w *observe.Writer, disks *storageloop.Loop) {
	dirs := m.node.Dirs()
	b := w.Beans("kafka.log", "LogManager")
	b.Gauge("OfflineLogDirectoryCount").Int(m.offlineDirs())
	f := b.Gauge("LogDirectoryOffline")
	for _, d := range dirs {
		f.Int(oneIf(d.Err() != nil), w.Label("logDirectory", d.Name))
	}
	for _, name := range m.node.LostDirs() {
		f.Int(1, w.Label("logDirectory", name))
	}
	b.Gauge("CordonedLogDirectoryCount").Int(int64(len(m.node.Config().CordonedLogDirs)))
	f = b.Gauge("LogDirectoryCordoned")
	for _, d := range dirs {
		f.Int(oneIf(m.node.Cordoned(d.Name)), w.Label("logDirectory", d.Name))
	}

	s := disks.CleanerState(time.Now())
	w.Beans("kafka.utils", "Throttler").Counter("cleaner-io").Int(s.Bytes)
	b = w.Beans("kafka.log", "LogCleaner")
	b.Gauge("DeadThreadCount").Int(int64(s.DeadThreads))
	b.Gauge("cleaner-recopy-percent").Float(100 * s.Recopied)
	b.Gauge("max-buffer-utilization-percent").Float(100 * s.MaxBufferUtilization)
	b.Gauge("max-clean-time-secs").Float(s.MaxCleanTime.Seconds())
	b.Gauge("max-compaction-delay-secs").Float(s.MaxCompactionDelay.Seconds())
	b = w.Beans("kafka.log", "LogCleanerManager")
	b.Gauge("max-dirty-percent").Float(100 * s.MaxDirtyRatio)
	if !s.LastRun.IsZero() {
		b.Gauge("time-since-last-run-ms").Int(time.Since(s.LastRun).Milliseconds())
	}
	f = b.Gauge("uncleanable-partitions-count")
	for _, d := range dirs {
		var n int64
		for _, u := range s.Uncleanable {
			n += oneIf(u.Dir == d.Dir)
		}
		f.Int(n, w.Label("logDirectory", d.Name))
	}
	f = b.Gauge("uncleanable-bytes")
	for _, d := range dirs {
		var bytes int64
		for _, u := range s.Uncleanable {
			if u.Dir == d.Dir {
				bytes += u.Bytes
			}
		}
		f.Int(bytes, w.Label("logDirectory", d.Name))
	}
}

func (m *Monitor) writeSessions(w *observe.Writer) {
	var sum api.SessionStats
	for _, e := range m.node.Config().Listeners {
		if cache, ok := m.sessions.Load(e.Listener); ok {
			s := cache.(*api.Sessions).Stats()
			sum.Sessions += s.Sessions
			sum.Partitions += s.Partitions
			sum.Evictions += s.Evictions
		}
	}
	b := w.Beans("kafka.server", "FetchSessionCache")
	b.Gauge("NumIncrementalFetchSessions").Int(int64(sum.Sessions))
	b.Gauge("NumIncrementalFetchPartitionsCached").Int(int64(sum.Partitions))
	b.Counter("IncrementalFetchSessionEvictionsPerSec").Int(sum.Evictions)
}
