package monitor

// The files metrics*.go list the metrics. A value that is unknown has no sample.

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/ops"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/transport/meter"
	"github.com/highwater/highwater/internal/transport/server"
)

func (m *Monitor) scrape(ctx context.Context, w *ops.Writer) {
	m.writeProcess(w)
	m.writeListeners(w)
	m.writeCertificates(w)
	m.writeRequests(w)
	m.writeQuotas(w)
	m.writeVerdicts(w)
	w.Idle(&m.idle)
	if q := m.quorum.Load(); q != nil {
		image, status := m.node.Image(), q.Status()
		m.writeQuorum(w, image, status, q.Directory)
		if m.static.IsController {
			m.writeController(w, image, status, q.Elections())
			writeMigration(w, image, q.Migration)
		}
	}
	if b := m.broker.Load(); b != nil {
		stats := b.Replicas.Stats()
		writeReplicas(w, stats)
		m.writeTopics(w, stats)
		writePartitions(w, stats.Partitions)
		m.writeDisks(w, b.Disks)
		m.writeSessions(w)
		writeShares(w, b.Shares)
		m.writeGroups(ctx, w, b)
	}
}

func (m *Monitor) writeProcess(w *ops.Writer) {
	w.Gauge("highwater_ready", "1 if /readyz succeeds.").Int(oneIf(m.readiness() == ""))
	if !m.static.IsBroker {
		w.Process(w.Beans("kafka.server", "ControllerServer"))
		return
	}
	state := lifecycle.NotRunning
	if q := m.quorum.Load(); q != nil {
		state = q.BrokerState()
	}
	b := w.Beans("kafka.server", "KafkaServer")
	b.Gauge("BrokerState").Int(int64(state))
	w.Process(b)
}

func (m *Monitor) writeListeners(w *ops.Writer) {
	each := func(f *ops.Family, value func(*server.Metrics) int64) {
		for _, e := range m.node.Config().Listeners {
			if l := m.node.Server.Metrics(e.Listener); l != nil {
				f.Int(value(l), w.Label("listener", e.Listener))
			}
		}
	}
	b := w.Beans("kafka.server", "socket-server-metrics")
	each(b.Gauge("connection-count"), func(l *server.Metrics) int64 { return l.Connections.Load() })
	each(b.Counter("connection-creation-total"), func(l *server.Metrics) int64 { return l.Accepted.Load() })
	each(b.Gauge("expired-connections-killed-count"), func(l *server.Metrics) int64 { return l.ExpiredIdle.Load() })
	each(b.Counter("failed-authentication-total"), func(l *server.Metrics) int64 { return l.FailedHandshakes.Load() })
	each(b.Counter("incoming-byte-total"), func(l *server.Metrics) int64 { return l.BytesIn.Load() })
	each(b.Counter("outgoing-byte-total"), func(l *server.Metrics) int64 { return l.BytesOut.Load() })
}

func (m *Monitor) writeCertificates(w *ops.Writer) {
	f := w.Gauge("highwater_certificate_expiry_timestamp_seconds", "When the certificate in use expires.")
	for listener, expiry := range m.node.Certificates {
		f.Int(expiry.Unix(), w.Label("listener", listener))
	}
}

func (m *Monitor) writeVerdicts(w *ops.Writer) {
	f := w.Counter("highwater_liveness_verdicts_total", "Verdicts of this node's failure detection. Each one is a line in its log.")
	for k := range liveness.VerdictKinds {
		f.Int(m.node.Verdicts(k), w.Label("verdict", k.String()))
	}
}

func (m *Monitor) writeRequests(w *ops.Writer) {
	apis, now := m.requests.Used(), time.Now()
	b := w.Beans("kafka.network", "RequestMetrics")
	f := b.Counter("RequestsPerSec")
	for _, a := range apis {
		for version := range a.Versions {
			if n := a.Versions[version].Load(); n > 0 {
				f.Int(n, w.Label("request", a.Name), w.Label("version", strconv.Itoa(version)))
			}
		}
	}
	f = b.Counter("ErrorsPerSec")
	for _, a := range apis {
		for code, n := range a.Errors() {
			f.Int(n, w.Label("request", a.Name), w.Label("error", errorName(code)))
		}
	}
	each := func(f *ops.Family, times func(*meter.API) *meter.Histogram) {
		for _, a := range apis {
			count, values := times(a).Read(now, ops.Quantiles)
			f.Summary(count, values, w.Label("request", a.Name))
		}
	}
	each(b.Histogram("TotalTimeMs"), func(a *meter.API) *meter.Histogram { return &a.Total })
	each(b.Histogram("LocalTimeMs"), func(a *meter.API) *meter.Histogram { return &a.Local })
	each(b.Histogram("RemoteTimeMs"), func(a *meter.API) *meter.Histogram { return &a.Remote })
	each(b.Histogram("ThrottleTimeMs"), func(a *meter.API) *meter.Histogram { return &a.Throttle })
}

func errorName(code int16) string {
	if code == 0 {
		return "NONE"
	}
	if e, ok := errors.AsType[*kerr.Error](kerr.ForCode(code)); ok && e.Code == code {
		return e.Name
	}
	return strconv.Itoa(int(code))
}

func (m *Monitor) writeQuorum(w *ops.Writer, image *metadata.Image, s raft.Status, dir kafka.DirectoryID) {
	state := s.Role.String()
	if s.Role == raft.Follower && !s.Voters.Contains(raft.ReplicaKey{ID: m.id, Directory: dir}) {
		state = "observer"
	}
	b := w.Beans("kafka.server", "raft-metrics")
	b.Gauge("current-state").Int(1, w.Label("current_state", state))
	b.Gauge("current-leader").Int(int64(s.Leader))
	b.Gauge("current-epoch").Int(int64(s.Epoch))
	b.Gauge("current-vote").Int(int64(s.Voted.ID))
	b.Gauge("high-watermark").Int(s.HighWatermark)
	b.Gauge("log-end-offset").Int(s.LogEnd)
	b.Gauge("log-end-epoch").Int(int64(s.LogEndEpoch))
	b.Gauge("number-of-voters").Int(int64(s.Voters.Len()))
	if s.Role == raft.Leader {
		b.Gauge("number-of-observers").Int(int64(s.Observers))
	}
	if image.MetadataVersion() == 0 {
		return
	}
	b = w.Beans("kafka.server", "MetadataLoader")
	b.Gauge("CurrentControllerId").Int(int64(s.Leader))
	b.Gauge("CurrentMetadataVersion").Int(int64(image.MetadataVersion()))
	if at := image.Provenance(); m.static.IsBroker {
		b = w.Beans("kafka.server", "broker-metadata-metrics")
		b.Gauge("last-applied-record-offset").Int(at.Offset)
		b.Gauge("last-applied-record-timestamp").Int(at.Timestamp)
		b.Gauge("last-applied-record-lag-ms").Int(time.Now().UnixMilli() - at.Timestamp)
	}
}

// writeController writes the state of the cluster. As in Kafka, standby controllers report it too.
func (m *Monitor) writeController(w *ops.Writer, image *metadata.Image, s raft.Status, elections metadata.Elections) {
	b := w.Beans("kafka.controller", "ControllerStats")
	b.Counter("UncleanLeaderElectionsPerSec").Int(elections.Unclean)
	b.Counter("ElectionFromEligibleLeaderReplicasPerSec").Int(elections.FromELR)

	b = w.Beans("kafka.controller", "KafkaController")
	b.Gauge("ActiveControllerCount").Int(oneIf(s.Role == raft.Leader && s.HighWatermark > s.EpochStart))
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
	b.Gauge("LastCommittedRecordOffset").Int(max(s.HighWatermark-1, at.Offset))
	b.Gauge("LastAppliedRecordOffset").Int(at.Offset)
	b.Gauge("LastAppliedRecordTimestamp").Int(at.Timestamp)
	b.Gauge("LastAppliedRecordLagMs").Int(time.Now().UnixMilli() - at.Timestamp)
}
