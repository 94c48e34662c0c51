package monitor

import (
	"strconv"
	"time"

	"github.com/highwater/highwater/internal/cluster/controllerloop"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/quorum/raft"
)

func (m *Monitor) writeQuorum(w *observe.Writer, image *metadata.Image, s raft.Status, dir kafka.DirectoryID) {
	state := s.Role.String()
	if s.Role == raft.Follower && !s.Voters.Contains(raft.ReplicaKey{ID: m.id, Directory: dir}) {
		state = "observer"
	}
	b := w.Beans("kafka.server", "raft-metrics")
	b.Text("current-state", state)
	b.Gauge("current-leader").Int(int64(s.Leader))
	b.Gauge("current-epoch").Int(int64(s.Epoch))
	b.Gauge("current-vote").Int(int64(s.Voted.ID))
	if w.OnlyBeans() {
		b.Text("current-vote-directory-id", s.Voted.Directory.String())
	}
	b.Gauge("high-watermark").Int(s.HighWatermark)
	b.Gauge("log-end-offset").Int(s.LogEnd)
	b.Gauge("log-end-epoch").Int(int64(s.LogEndEpoch))
	b.Gauge("number-of-voters").Int(int64(s.Voters.Len()))
	if s.Role == raft.Leader {
		b.Gauge("number-of-observers").Int(int64(s.Observers))
		b.Gauge("uncommitted-voter-change").Int(oneIf(s.VotersOffset >= max(s.Committed, 0)))
	}
	if image.MetadataVersion() == 0 {
		return
	}
	b = w.Beans("kafka.server", "MetadataLoader")
	b.Gauge("CurrentControllerId").Int(int64(s.Leader))
	b.Gauge("CurrentMetadataVersion").Int(int64(image.MetadataVersion()))
	at := image.Provenance()
	if m.static.IsBroker {
		b = w.Beans("kafka.server", "broker-metadata-metrics")
		b.Gauge("ignored-static-voters").Int(oneIf(m.ignoresStaticVoters(s)))
		b.Gauge("last-applied-record-offset").Int(at.Offset)
		b.Gauge("last-applied-record-timestamp").Int(at.Timestamp)
		b.Gauge("last-applied-record-lag-ms").Int(time.Now().UnixMilli() - at.Timestamp)
	}
}

func (m *Monitor) writeQuorumMeters(w *observe.Writer, q *Quorum) {
	b, now := w.Beans("kafka.server", "raft-metrics"), time.Now()
	b.Gauge("append-records-rate").Float(q.Meters.Appended.Read(now).PerSecond)
	b.Gauge("fetch-records-rate").Float(q.Meters.Fetched.Read(now).PerSecond)
	writeWindow(b, "commit-latency", &q.Meters.Commits)
	writeWindow(b, "election-latency", &q.Meters.Elections)
	b.Gauge("poll-idle-ratio-avg").Float(m.rates.idleRatio("raft", q.Meters.Busy.Load()))
	w.Counter("highwater_damaged_metadata_files_total", "Damaged segments and snapshots of the metadata log that were found.").Int(q.Meters.Damaged.Load())
	b = w.Beans("kafka.server", "raft-channel-metrics")
	totalAndRate := func(name string, total int64) {
		b.Counter(name + "-total").Float(float64(total))
		b.Gauge(name + "-rate").Float(m.rates.perSecond(now, "raft-"+name, total))
	}
	totalAndRate("request", q.Traffic.Requests.Load())
	totalAndRate("response", q.Traffic.Responses.Load())
	totalAndRate("outgoing-byte", q.Traffic.BytesOut.Load())
	totalAndRate("incoming-byte", q.Traffic.BytesIn.Load())
	if m.static.IsController {
		w.Beans("kafka.controller", "KafkaController").Gauge("NewActiveControllersCount").Int(q.Meters.Leaders.Load())
	}
}

func (m *Monitor) writeControllerMeters(w *observe.Writer, c *controllerloop.Meters) {
	b := w.Beans("kafka.controller", "ControllerEventManager")
	b.Histogram("EventQueueTimeMs").Times(&c.Queued)
	b.Histogram("EventQueueProcessingTimeMs").Times(&c.Deciding)
	b.Gauge("AvgIdleRatio").Float(m.rates.idleRatio("controller", c.Busy.Load()))
	b = w.Beans("kafka.controller", "KafkaController")
	b.Gauge("MetadataErrorCount").Int(c.Panics.Load())
	b.Gauge("EventQueueOperationsStartedCount").Int(c.Queued.Read(time.Now()).Count)
	b.Gauge("EventQueueOperationsTimedOutCount").Int(c.TimedOut.Load())
	b.Gauge("TimedOutBrokerHeartbeatCount").Int(c.TimedOutHeartbeats.Load())
	f := b.Gauge("TimeSinceLastHeartbeatReceivedMs")
	for broker := range m.node.Image().Brokers() {
		if at, ok := c.LastHeartbeat(broker.ID); ok {
			silence := min(time.Since(at), m.static.BrokerSessionTimeout()) // as in Kafka
			f.Int(silence.Milliseconds(), w.Label("broker", strconv.Itoa(int(broker.ID))))
		}
	}
}

// writeController writes the state of the cluster. As in Kafka, standby controllers report it too.
func (m *Monitor) writeController(w *observe.Writer, image *metadata.Image, s raft.Status, elections metadata.Elections) {
	b := w.Beans("kafka.controller", "ControllerStats")
	b.Counter("UncleanLeaderElectionsPerSec").Int(elections.Unclean)
	b.Counter("ElectionFromEligibleLeaderReplicasPerSec").Int(elections.FromELR)

	b = w.Beans("kafka.controller", "KafkaController")
	b.Gauge("ActiveControllerCount").Int(oneIf(s.Role == raft.Leader && s.HighWatermark > s.EpochStart))
	b.Gauge("IgnoredStaticVoters").Int(oneIf(m.ignoresStaticVoters(s)))
	at := image.Provenance()
	if s.Current == 0 || at.Offset+1 < s.Current {
		return // the image shows the past, and old failures must not raise alerts
	}
	c := m.countCluster(image)
	b.Gauge("OfflinePartitionsCount").Int(c.offline)
	b.Gauge("PreferredReplicaImbalanceCount").Int(c.notPreferred)
	b.Gauge("GlobalTopicCount").Int(int64(image.NumTopics()))
	b.Gauge("GlobalPartitionCount").Int(int64(image.NumPartitions()))
	b.Gauge("ActiveBrokerCount").Int(c.active)
	b.Gauge("FencedBrokerCount").Int(c.fenced)
	b.Gauge("ControlledShutdownBrokerCount").Int(c.shuttingDown)
	f := b.Gauge("BrokerRegistrationState")
	for broker := range image.Brokers() {
		f.Int(registrationState(broker), w.Label("broker", strconv.Itoa(int(broker.ID))))
	}
	guards := safeguard.StatusOf(image)
	w.Gauge("highwater_leaders_outside_racks", "Partitions whose leader is in none of highwater.leader.racks.").Int(c.outsideRacks)
	w.Gauge("highwater_replacement_moves", "Partitions whose replica on a lost broker is being rebuilt.").Int(int64(guards.Moves))
	w.Gauge("highwater_replacement_blocked", "1 if some replicas of a lost broker can't be rebuilt now.").Int(oneIf(guards.Obstacle != ""))
	b.Gauge("LastCommittedRecordOffset").Int(max(s.HighWatermark-1, at.Offset))
	b.Gauge("LastAppliedRecordOffset").Int(at.Offset)
	b.Gauge("LastAppliedRecordTimestamp").Int(at.Timestamp)
	b.Gauge("LastAppliedRecordLagMs").Int(time.Now().UnixMilli() - at.Timestamp)
}

// ignoresStaticVoters reports whether the log's voters override controller.quorum.voters.
func (m *Monitor) ignoresStaticVoters(s raft.Status) bool {
	return s.KRaftVersion > 0 && len(m.static.Voters) > 0
}

// registrationState returns Kafka's number for the state of a broker (KIP-1131).
func registrationState(b *metadata.Broker) int64 {
	switch {
	case b.Fenced:
		return 10
	case b.ShuttingDown:
		return 20
	}
	return 30
}
