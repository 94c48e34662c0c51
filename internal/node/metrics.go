package node

// The files metrics*.go list the metrics. A value that is unknown has no sample.

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/ops"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/transport/meter"
	"github.com/highwater/highwater/internal/transport/server"
)

func (m *monitor) scrape(ctx context.Context, w *ops.Writer) {
	m.writeProcess(w)
	m.writeListeners(w)
	m.writeCertificates(w)
	m.writeRequests(w)
	m.writeQuotas(w)
	w.Idle(&m.idle)
	if m.hasQuorum.Load() {
		image, status := m.n.Image(), m.n.quorum.Status()
		m.writeQuorum(w, image, status)
		if m.n.static.IsController {
			m.writeController(w, image, status)
		}
	}
	if m.hasLogs.Load() {
		stats := m.n.broker.replicas.Stats()
		m.writeReplicas(w, stats)
		m.writeTopics(w, stats)
		m.writePartitions(w, stats.Partitions)
		m.writeDisks(w)
		m.writeSessions(w)
		m.writeShares(w)
		m.writeGroups(ctx, w)
	}
}

func (m *monitor) writeProcess(w *ops.Writer) {
	w.Gauge("highwater_ready", "1 if /readyz succeeds.").Int(oneIf(m.readiness() == ""))
	if m.n.broker == nil {
		w.Process(w.Beans("kafka.server", "ControllerServer"))
		return
	}
	state := lifecycle.NotRunning
	if u := m.n.broker.talks.Load(); u != nil {
		state, _ = u.State()
	}
	b := w.Beans("kafka.server", "KafkaServer")
	b.Gauge("BrokerState").Int(int64(state))
	w.Process(b)
}

func (m *monitor) writeListeners(w *ops.Writer) {
	each := func(f *ops.Family, value func(*server.Metrics) int64) {
		for _, e := range m.n.Config().Listeners {
			if l := m.n.server.Metrics(e.Listener); l != nil {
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

func (m *monitor) writeCertificates(w *ops.Writer) {
	c := m.n.Config()
	f := w.Gauge("highwater_certificate_expiry_timestamp_seconds", "When the certificate in use expires.")
	for _, name := range slices.Sorted(maps.Keys(c.Protocols)) {
		inUse := config.UsesTLS(c.Protocols[name]) && (listens(c, name) || betweenNodes(c, name))
		if st := m.n.security.storesOf(name); inUse && st.Settings != nil && !st.Expiry().IsZero() {
			f.Int(st.Expiry().Unix(), w.Label("listener", name))
		}
	}
}

func (m *monitor) writeRequests(w *ops.Writer) {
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

func (m *monitor) writeQuorum(w *ops.Writer, image *metadata.Image, s raft.Status) {
	state := s.Role.String()
	if s.Role == raft.Follower && !s.Voters.Contains(raft.ReplicaKey{ID: m.n.id, Directory: m.n.identity.dirs[m.n.static.MetadataLogDir]}) {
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
	if at := image.Provenance(); m.n.static.IsBroker {
		b = w.Beans("kafka.server", "broker-metadata-metrics")
		b.Gauge("last-applied-record-offset").Int(at.Offset)
		b.Gauge("last-applied-record-timestamp").Int(at.Timestamp)
		b.Gauge("last-applied-record-lag-ms").Int(time.Now().UnixMilli() - at.Timestamp)
	}
}

// writeController writes the state of the cluster. As in Kafka, standby controllers report it too.
func (m *monitor) writeController(w *ops.Writer, image *metadata.Image, s raft.Status) {
	b := w.Beans("kafka.controller", "ControllerStats")
	b.Counter("UncleanLeaderElectionsPerSec").Int(m.n.loader.elections.unclean.Load())
	b.Counter("ElectionFromEligibleLeaderReplicasPerSec").Int(m.n.loader.elections.fromELR.Load())

	b = w.Beans("kafka.controller", "KafkaController")
	b.Gauge("ActiveControllerCount").Int(oneIf(s.Role == raft.Leader && s.HighWatermark > s.EpochStart))
	at := image.Provenance()
	if s.Current == 0 || at.Offset+1 < s.Current {
		return // the image shows the past, and old failures must not raise alerts
	}
	c := countCluster(m.n.Config(), image)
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

// elections counts the elections since the node started. If it included the older ones in the
// metadata log, every restart would raise their alerts again.
type elections struct {
	since            time.Time
	unclean, fromELR atomic.Int64
}

func (e *elections) add(at time.Time, more metadata.Elections) {
	if at.After(e.since) {
		e.unclean.Add(more.Unclean)
		e.fromELR.Add(more.FromELR)
	}
}
