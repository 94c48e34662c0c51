package node

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	mathrand "math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/cluster/uplink"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/ops/logging"
	"github.com/highwater/highwater/internal/ops/monitor"
	"github.com/highwater/highwater/internal/partition/fetchloop"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/partition/storageloop"
	"github.com/highwater/highwater/internal/quorum/raftloop"
)

// brokerSide is the part of a node that exists only with the broker role.
type brokerSide struct {
	n        *Node
	replicas *replica.Set
	disks    *storageloop.Loop
	mover    *storageloop.Mover
	uplink   *uplink.Uplink                // set under Node.applyMu because images arrive before it exists
	talks    atomic.Pointer[uplink.Uplink] // the same uplink, for the quorum's goroutine
	alters   *alters
	fetchers *fetchloop.Loop
	// coordinators exist from the start because the listeners' handlers refer to them.
	coordinators *coordinators
	ticks        ticker
	creation     autoCreation
	readback     readback
	redirect     redirect

	started bool // the replicas have been loaded and follow the images
	// serving, guarded by Node.applyMu, is set once the broker listeners accept clients. From then
	// on, dynamic configs may add or remove listeners.
	serving bool
	// listening holds the bound broker listeners by name. Once serving is set, it is guarded by
	// Node.applyMu.
	listening map[string]config.Endpoint
}

func randomBytes() (b [16]byte) {
	_, _ = rand.Read(b[:]) // never fails (crypto/rand)
	return b
}

// follow notifies the broker as soon as there is an active controller.
func (b *brokerSide) follow(cb *raftloop.Callbacks) {
	leader := cb.Leader
	cb.Leader = func(l raftloop.LeaderChange) {
		if leader != nil {
			leader(l)
		}
		if u := b.talks.Load(); u != nil && l.Leader != kafka.NoBroker {
			u.ControllerFound()
			b.n.leaveOldController()
		}
	}
}

// recoverLogs opens every log, applies the current image, and starts the background work.
func (b *brokerSide) recoverLogs(ctx context.Context) error {
	if err := b.n.refuseTiered(b.n.Image()); err != nil {
		return err
	}
	c := b.n.Config()
	b.alters = newAlters(b.uplink)
	b.fetchers = b.newFetchers()
	b.replicas = replica.NewSet(replica.Options{
		ID: b.n.id, Dirs: b.n.brokerDirs(), Lost: b.n.lostDirs(), LagMax: c.Millis("replica.lag.time.max.ms"),
		Config: func(image *metadata.Image, topic string) replica.TopicConfig {
			return topicConfig(b.n.Config(), image, topic)
		},
		Alter: b.alters.add,
		Following: func(r *replica.Replica) {
			b.fetchers.Update(r)
			b.coordinators.update(r)
		},
		Failed:   b.replicaFailed,
		Assigned: b.uplink.Assign,
		Moving:   func(r *replica.Replica) { b.mover.Add(r) },
		Cordoned: b.n.isCordoned,
		Rolled:   func(l *storage.Log) { b.disks.Rolled(l) },
		Removed:  func(d *storage.Dir, name string, delay time.Duration) { b.disks.RemovePartition(d, name, delay) },
		Moved: func(tp kafka.TopicPartition, from, to string) {
			b.n.log.Info("replica moved to another log directory", "partition", tp.String(), "from", from, "to", to)
		},
		Note: func(msg string, tp kafka.TopicPartition, err error) {
			if err == nil {
				b.n.log.Info(msg, "partition", tp.String())
				return
			}
			b.n.log.Warn(msg, "partition", tp.String(), "error", err)
		},
		Unique: randomBytes,
		Count:  b.n.monitor.Enabled(),
	})
	b.mover = b.n.newMover()
	var dirs []*storage.Dir
	for _, d := range b.n.brokerDirs() {
		dirs = append(dirs, d.Dir)
	}
	b.disks = storageloop.New(storageloop.Options{
		Dirs: dirs, Log: logging.Named(b.n.log, logging.Storage),
		RecoveryThreads:         int(c.Int("num.recovery.threads.per.data.dir")),
		RetentionCheck:          c.Millis("log.retention.check.interval.ms"),
		RecoveryPointCheckpoint: c.Millis("log.flush.offset.checkpoint.interval.ms"),
		StartOffsetCheckpoint:   c.Millis("log.flush.start.offset.checkpoint.interval.ms"),
		HighWatermarkCheckpoint: c.Millis("replica.high.watermark.checkpoint.interval.ms"),
		ProducerExpirationCheck: c.Millis("producer.id.expiration.check.interval.ms"),
		DeletedPartitionDelay:   c.Millis("log.segment.delete.delay.ms"),
		Cleaner:                 cleanerOptions(c),
		DirFailed:               b.n.dirFailed,
		PartitionFailed: func(_ *storage.Dir, p kafka.TopicPartition, err error) {
			b.replicas.Broken(p, err) // storageloop has logged the error already
		},
	})
	image := b.n.Image()
	if err := b.disks.Load(ctx, func(tp kafka.TopicPartition) storage.Config {
		return topicConfig(b.n.Config(), image, tp.Topic).Log
	}); err != nil {
		return loadError(err)
	}
	b.n.applyMu.Lock()
	b.setThrottles(b.n.Config())
	b.replicas.Start(time.Now(), b.n.Image())
	b.coordinators.metadataChanged(b.n.Image(), new(metadata.Changes)) // the shards wait for this
	b.started = true
	if b.n.control != nil {
		b.n.control.watch.setReplicas(b.replicas)
	}
	b.n.applyMu.Unlock()
	b.disks.Start()
	b.mover.Start()
	b.n.monitor.SetBroker(monitor.Broker{
		Replicas: b.replicas, Disks: b.disks, Groups: b.coordinators.groups, Shares: b.coordinators.sharing,
		Client: b.n.peers.clients[forLag], Endpoint: b.n.brokerEndpoint,
	})
	b.ticks.start(b.n.Config().Millis("replica.lag.time.max.ms")/2, func(now time.Time) {
		for _, r := range b.replicas.All() {
			r.Tick(now)
		}
	})
	return nil
}

func (b *brokerSide) newFetchers() *fetchloop.Loop {
	c := b.n.Config()
	return fetchloop.New(fetchloop.Options{
		ID: b.n.id, Client: b.n.peers.clients[forData], Log: logging.Named(b.n.log, logging.Fetchers),
		Endpoint: b.n.brokerEndpoint,
		BrokerEpoch: func() kafka.BrokerEpoch {
			_, epoch := b.uplink.State()
			return epoch
		},
		Version:        func() int16 { return b.n.Image().MetadataVersion().Facts().FetchRequestVersion },
		Fetchers:       int(c.Int("num.replica.fetchers")),
		MaxWait:        c.Millis("replica.fetch.wait.max.ms"),
		MinBytes:       int32(c.Int("replica.fetch.min.bytes")),
		MaxBytes:       int32(c.Int("replica.fetch.response.max.bytes")),
		PartitionBytes: int32(c.Int("replica.fetch.max.bytes")),
		Backoff:        c.Millis("replica.fetch.backoff.ms"),
		Timeout:        c.Millis("replica.socket.timeout.ms"),
	})
}

func (b *brokerSide) stopLogs(context.Context) error {
	b.coordinators.stop()
	b.fetchers.Stop()
	b.ticks.stop()
	b.mover.Stop()
	b.alters.close()
	b.disks.Stop()
	return nil
}

// serve asks the controller to unfence this broker, waits until it has done so, and then starts
// accepting clients.
func (b *brokerSide) serve(ctx context.Context) error {
	b.uplink.Ready()
	if err := b.uplink.Await(ctx, lifecycle.Running); err != nil {
		return err
	}
	b.n.authorizer.caughtUp.Store(true) // otherwise the controller would not have unfenced this broker
	return b.n.serveListeners(ctx)
}

// replicaFailed handles a replica that is no longer usable. The caller holds the replica's lock.
func (b *brokerSide) replicaFailed(r *replica.Replica, err error) {
	level := slog.LevelError
	if r.Log().Dir().Err() != nil {
		// The directory may have thousands of replicas, and its failure is logged separately.
		level = slog.LevelDebug
	}
	args := []any{"partition", r.Partition().String(), "error", err}
	var corrupt *storage.CorruptError
	if errors.As(err, &corrupt) {
		args = append(args, "fix", "stop the node and follow the advice of highwater fsck "+r.Log().Dir().Path())
	}
	b.n.log.Log(context.Background(), level, "replica is offline", args...)
	b.disks.Rolled(r.Log()) // wakes the check for a failed directory
	r.HandOver()
}

// brokerAPI returns the dependencies of the handlers of broker listeners.
func (b *brokerSide) brokerAPI() *api.Broker {
	c := b.n.static
	return &api.Broker{
		ID: b.n.id, ClusterID: b.n.identity.clusterID, Replicas: func() *replica.Set { return b.replicas },
		Image: b.n.Image, Config: b.n.Config, CheckSecurity: b.n.security.check,
		Ask:                  b.ask,
		AfterMetadata:        b.afterMetadata,
		AutoCreate:           b.n.autoCreate,
		ProducerID:           func(done func(kafka.ProducerID, error)) { b.uplink.ProducerID(done) },
		AskTransaction:       b.coordinators.verifier.Ask,
		CoordinatorPartition: b.coordinators.partition,
		ShareStates:          b.coordinators.shareStates,
		Authorize:            b.n.authorizer.forHandlers(),
		Loggers:              b.n.opts.Loggers,
		Quotas:               b.n.quotas,
		OutOfFiles:           b.n.outOfFiles,
		Random:               mathrand.IntN,
		Sessions:             api.NewSessions(int(c.Int("max.incremental.fetch.session.cache.slots")), newRand()),
		Limits: api.Limits{
			FetchMaxBytes:           int(c.Int("fetch.max.bytes")),
			MaxRequestPartitionSize: int(c.Int("max.request.partition.size.limit")),
			AutoCreateTopicsEnable:  c.Bool("auto.create.topics.enable"),
			RequestTimeout:          c.Millis("request.timeout.ms"),
			RackAware:               c.Text("replica.selector.class") == config.RackAwareReplicaSelector,
		},
	}
}
