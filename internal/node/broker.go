package node

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	mathrand "math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/cluster/uplink"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/node/assembly"
	"github.com/highwater/highwater/internal/node/logdirs"
	"github.com/highwater/highwater/internal/observe/chartsloop"
	"github.com/highwater/highwater/internal/observe/lagloop"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/observe/monitor"
	"github.com/highwater/highwater/internal/partition/fetchloop"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/partition/storageloop"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/quota/admission/admissionloop"
	"github.com/highwater/highwater/internal/quota/budget"
	"github.com/highwater/highwater/internal/standby/standbyloop"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// brokerSide holds the parts of a node that exist only with the broker role.
type brokerSide struct {
	// These exist from the start because the listeners' handlers refer to them.
	assembled    *assembly.Broker
	coordinators *coordinators
	lags         *lagloop.Loop
	creation     autoCreation
	readback     readback
	redirect     redirect
	tiers        tiers
	hints        api.Hints
	history      chartsloop.Loop
	standby      *standbyloop.Loop

	// These keep a stalled log directory from stopping the others.
	detacher admissionloop.Detacher
	memory   api.MemoryShares // may be nil

	handedOver bool // the fetchers are cancelled for a shutdown; guarded by Node.applyMu

	found logdirs.Start       // until the logs are recovered
	known logdirs.KnownTopics // until the metadata log is open

	uplink *uplink.Uplink // exists before the first image or leader arrives

	// recoverLogs creates these.
	replicas *replica.Set
	disks    *storageloop.Loop
	mover    *storageloop.Mover
	syncer   *storageloop.Syncer
	alters   *alters
	fetchers *fetchloop.Loop
	ticks    ticker
	reviews  ticker
	expiries ticker
	judged   atomic.Pointer[replica.Set] // replicas, once they have started

	listening map[string]config.Endpoint // the bound listeners by name; guarded by Node.applyMu
}

// assemble builds the broker on this node's disks and connections.
func (b *brokerSide) assemble(n *Node) {
	b.standby = newStandby(n)
	clock := assembly.Clock{Now: time.Now, Unique: randomBytes, Parallel: storageloop.Parallel, Detach: b.detacher.Run}
	b.assembled = assembly.New(brokerDisk{n}, clock, brokerNetwork{n}, assembly.Options{
		ID: n.id, ClusterID: n.dirs.identity.clusterID, Config: n.Config, Image: n.Image, Log: n.log, Standby: b.standby,
		SessionBytes: budget.Of(n.machine, n.static).Sessions,
		RoleChanged: func(r *replica.Replica) {
			b.coordinators.update(r)
			b.tiers.update(r)
			b.lags.RoleChanged(r)
		},
	})
}

func randomBytes() (b [16]byte) {
	_, _ = rand.Read(b[:]) // never fails (crypto/rand)
	return b
}

// readKnownTopics notes the topics of the previous process, and how far its metadata went, unless
// it has stopped cleanly.
func (n *Node) readKnownTopics(context.Context) error {
	crashed := func(d *storage.Dir) bool {
		clean, _ := d.Clean()
		_, hasRun := storage.ReadRun(d)
		return !clean || hasRun
	}
	if !slices.ContainsFunc(storageDirs(n.dirs.forPartitions()), crashed) {
		return nil
	}
	known, stored := logdirs.KnownTopics{}, raftloop.Stored{FS: n.dirs.fs, LogDir: n.static.MetadataLogDir}
	if end, err := stored.SkimToEnd(known.Note); err == nil { // the next step reports damage
		n.broker.known, n.broker.found.MetadataEnd = known, end
	}
	return nil
}

// restoreTopicIDs must run before the metadata log fetches anything.
func (n *Node) restoreTopicIDs() {
	if err := n.broker.known.RestoreIDs(storageDirs(n.dirs.forPartitions()), n.log.Warn); err != nil {
		n.log.Error("could not write partition.metadata", "error", err)
	}
}

// recoverLogs opens every log, applies the current image, and starts the background work.
func (n *Node) recoverLogs(ctx context.Context) error {
	b := n.broker
	_, epoch := b.uplink.State()
	b.assembled.Registered(epoch)
	if err := n.refuseTiered(n.Image()); err != nil {
		return err
	}
	if err := b.tiers.create(n); err != nil {
		return err
	}
	n.betweenImages(n.createWorkers)
	image := n.Image()
	b.found.RecoverShortLogs(image, n.id, n.log.Warn)
	b.found = logdirs.Start{}
	if err := b.disks.Load(ctx, func(tp kafka.TopicPartition) storage.Config {
		return b.assembled.RecoveryConfig(image, tp)
	}); err != nil {
		return loadError(err)
	}
	n.betweenImages(n.startReplicas)
	n.dirs.release = func() error { return n.dirs.closeLogs(b) }
	n.startLags()
	b.disks.Start()
	b.disks.StartScrub(storageloop.ScrubOptions{
		ID: n.id, Replicas: b.replicas, Interval: n.static.HighwaterScrubInterval(), BytesPerSecond: n.static.HighwaterScrubBytesPerSecond(),
		Send: n.askReplica, Primary: b.standby,
	})
	b.mover.Start()
	n.monitor.SetBroker(monitor.Broker{
		Replicas: b.replicas, Disks: b.disks, Groups: b.coordinators.groups, Shares: b.coordinators.sharing,
		Transactions: b.coordinators.txns, MinFetchRate: b.fetchers.MinRate, Remote: b.tiers.manager, RemoteTimeouts: &b.tiers.timeouts,
		Client: n.peers.clients[forLag], Endpoint: n.brokerEndpoint, Standby: b.standby.OwnStatus, Hints: &b.hints, Lags: b.lags,
		Fetchers: b.fetchers.Stats, ShareStates: b.coordinators.shares, QueuedAssignments: b.uplink.QueuedAssignments,
	})
	b.reviews.start(time.Second, func(now time.Time) {
		b.lags.WatchDirs()
		b.assembled.Review(now)
	})
	b.expiries.start(time.Minute, b.assembled.ExpireSessions)
	b.ticks.start(n.Config().ReplicaLagTimeMax()/2, func(now time.Time) {
		for _, r := range b.replicas.All() {
			r.Tick(now)
		}
	})
	return nil
}

// createWorkers creates the replicas and the loops that work on them. It runs between images.
func (n *Node) createWorkers() {
	b := n.broker
	c := n.Config()
	b.alters = newAlters(b.uplink)
	b.fetchers = n.newFetchers()
	b.syncer = storageloop.NewSyncer()
	b.replicas = b.assembled.CreateReplicas(b.tiers.manager, n.monitor.Enabled(), b.found.MetadataEnd)
	b.mover = n.newMover()
	b.disks = storageloop.New(storageloop.Options{
		Dirs: storageDirs(n.dirs.forPartitions()), Log: logging.Named(n.log, logging.Storage),
		RecoveryThreads:         c.NumRecoveryThreadsPerDataDir(),
		QuickRecoveryThreads:    storageloop.QuickThreads,
		InitialDelay:            max(c.LogInitialTaskDelay(), time.Millisecond),
		RetentionCheck:          c.LogRetentionCheckInterval(),
		RecoveryPointCheckpoint: c.LogFlushOffsetCheckpointInterval(),
		StartOffsetCheckpoint:   c.LogFlushStartOffsetCheckpointInterval(),
		HighWatermarkCheckpoint: c.ReplicaHighWatermarkCheckpointInterval(),
		ProducerExpirationCheck: c.ProducerIDExpirationCheckInterval(),
		DeletedPartitionDelay:   c.LogSegmentDeleteDelay(),
		SyncInterval:            c.HighwaterLogSyncInterval(),
		WritebackBytes:          int64(c.HighwaterLogWritebackBytes()),
		StartWriteback:          osfs.StartWriteback,
		Cleaner:                 cleanerOptions(n.machine, c),
		DirFailed:               n.offline.dirFailed,
		SegmentsDeleted:         func(p kafka.TopicPartition) { b.replicas.SegmentsDeleted(p) },
		PartitionFailed: func(_ *storage.Dir, p kafka.TopicPartition, err error) {
			b.replicas.Broken(p, err) // storageloop has logged the error already
		},
	})
	n.appliers[stageWorkers] = n.configureWorkers
}

// startReplicas applies the current image to the recovered logs. It runs between images.
func (n *Node) startReplicas() {
	b := n.broker
	b.setThrottles(n.Config())
	b.assembled.Start(n.Image())
	b.coordinators.metadataChanged(n.Image(), new(metadata.Changes)) // the shards wait for this
	n.appliers[stageReplicas] = n.applyToReplicas
	n.appliers[stageCoordinators] = func(u *update) { b.coordinators.metadataChanged(u.image, u.changes) }
	n.appliers[stageCreations] = b.creation.arrived
	b.judged.Store(b.replicas)
}

func (n *Node) newFetchers() *fetchloop.Loop {
	c := n.Config()
	_, fixedWindow := c.Static("replica.fetch.max.bytes")
	return fetchloop.New(fetchloop.Options{
		ID: n.id, Client: n.peers.clients[forData], Log: logging.Named(n.log, logging.Fetchers),
		Endpoint: n.brokerEndpoint,
		Answered: func(leader kafka.BrokerID, err error) { n.answered(liveness.LeaderAnswered, leader, time.Time{}, err) },
		BrokerEpoch: func() kafka.BrokerEpoch {
			_, epoch := n.broker.uplink.State()
			return epoch
		},
		Version:        func() int16 { return n.Image().MetadataVersion().Facts().FetchRequestVersion },
		SkipUploaded:   func() bool { return n.Config().FollowerFetchLastTieredOffsetEnable() },
		Fetchers:       fetchersAmong(n.machine, c, countBrokers(n.Image())),
		MaxWait:        c.ReplicaFetchWaitMax(),
		MinBytes:       int32(c.ReplicaFetchMinBytes()),
		MaxBytes:       int32(c.ReplicaFetchResponseMaxBytes()),
		PartitionBytes: int32(c.ReplicaFetchMaxBytes()),
		GrowWindows:    !fixedWindow,
		Backoff:        c.ReplicaFetchBackoff(),
		Timeout:        c.ReplicaSocketTimeout(),
	})
}

func (n *Node) stopLogs(context.Context) error {
	b := n.broker
	n.offline.revivals.stop()
	b.detacher.Close()
	b.tiers.stop()
	b.standby.Stop()
	b.lags.Stop()
	b.coordinators.stop()
	b.fetchers.Stop()
	b.ticks.stop()
	b.reviews.stop()
	b.expiries.stop()
	b.mover.Stop()
	b.syncer.Stop()
	b.alters.close()
	b.disks.Stop()
	return nil
}

// serveClients asks the controller to unfence this broker, waits until it has done so, and then
// starts accepting clients.
func (n *Node) serveClients(ctx context.Context) error {
	// A recovered quorum takes it that an unfenced broker has offered all its logs.
	for awaitOutcome(ctx, "the controller has answered", func() bool { return !n.broker.replicas.Claiming() }) != nil {
		if err := ctx.Err(); err != nil {
			return err
		}
		n.log.Warn("the recovered quorum has not accepted the logs that this broker offers; staying fenced",
			"fix", "check that the active controller runs Highwater; an unclean election of these partitions gives the logs up")
	}
	for awaitOutcome(ctx, "the controller has answered", func() bool { return !n.broker.replicas.ReportingIncomplete() }) != nil {
		if err := ctx.Err(); err != nil {
			return err
		}
		n.log.Warn("the controller has not recorded the replicas that lack records; staying fenced", "fix", "check that there is an active controller")
	}
	if controller.HoldsDeletions(n.Image()) {
		n.log.Warn("retention and compaction are off since the recovery of the quorum, or the restore of a backup", "fix", "check the configs; highwater doctor prints the command that confirms them")
	}
	n.broker.uplink.Ready()
	if err := n.broker.uplink.Await(ctx, lifecycle.Running); err != nil {
		return err
	}
	n.authorizer.caughtUp.Store(true) // otherwise the controller would not have unfenced this broker
	defer n.broker.tiers.start()
	return n.serveListeners(ctx)
}

// replicaFailed handles a replica that is no longer usable. The caller holds the replica's lock.
func (n *Node) replicaFailed(r *replica.Replica, err error) {
	level := slog.LevelError
	if r.Log().Dir().Err() != nil {
		// The directory may have thousands of replicas, and its failure is logged separately.
		level = slog.LevelDebug
	}
	args := []any{"partition", r.Partition().String(), "error", err}
	var corrupt *logfile.CorruptError
	if errors.As(err, &corrupt) {
		args = append(args, "fix", "if it is not repaired from another replica, stop the node and follow the advice of highwater fsck "+r.Log().Dir().Path())
	}
	n.log.Log(context.Background(), level, "replica is offline", args...)
	n.broker.disks.Rolled(r.Log()) // wakes the check for a failed directory
	r.HandOver()
}

// brokerAPI returns the dependencies of the handlers of broker listeners.
func (n *Node) brokerAPI() *api.Broker {
	b := n.broker
	return b.assembled.Handlers(&api.Broker{
		RefusedStores:        n.security.refusedStores,
		CheckSecurity:        n.security.check,
		Hints:                &b.hints,
		AfterMetadata:        n.afterMetadata,
		AutoCreate:           n.autoCreate,
		AwaitTopics:          n.awaitTopics,
		AskTransaction:       b.coordinators.verifier.Ask,
		CoordinatorPartition: b.coordinators.partition,
		ShareStates:          b.coordinators.shareStates,
		Authorize:            n.authorizer.forHandlers(),
		Observe:              n.observer(),
		HiddenBrokers:        n.liveness.HiddenBrokers,
		ISRChanges:           n.readISRChanges,
		Loggers:              n.opts.Loggers,
		History:              b.history.Read,
		Journal:              n.journal,
		Voters:               n.otherVoters,
		BackUp:               n.backup.now,
		Revive:               n.offline.revive,
		Quotas:               n.quotas,
		Memory:               b.memory,
		Gates:                n.gates,
		MemoryShortage:       n.memoryShortage,
		ConversionShortage:   n.conversionShortage,
		Durability:           n.durability,
		FileSystemOf:         n.fileSystemOf,
		Uncleanable:          func() map[kafka.TopicPartition]error { return b.disks.Uncleanable() },
		UsualUnpacked:        n.budgets().UsualUnpacked,
		MaxUnpacked:          n.budgets().MaxUnpacked,
		Clients:              n.clients,
		OutOfFiles:           n.dirs.outOfFiles,
		RemoteTimeouts:       &b.tiers.timeouts,
		Random:               mathrand.IntN,
	}, newRand())
}

// brokerDisk implements assembly.Disk with the goroutines of package storageloop.
type brokerDisk struct{ n *Node }

func (d brokerDisk) Cordoned(path string) bool            { return d.n.dirs.isCordoned(path) }
func (d brokerDisk) Sync(leaders []*replica.Replica)      { d.n.broker.syncer.Add(leaders) }
func (d brokerDisk) StoreStart(r *replica.Replica)        { d.n.broker.syncer.StoreStart(r) }
func (d brokerDisk) Rolled(l *storage.Log)                { d.n.broker.disks.Rolled(l) }
func (d brokerDisk) Moving(r *replica.Replica)            { d.n.broker.mover.Add(r) }
func (d brokerDisk) Failed(r *replica.Replica, err error) { d.n.replicaFailed(r, err) }

func (d brokerDisk) Dirs() (open []*replica.Dir, lost []string) {
	return d.n.dirs.forPartitions(), d.n.dirs.lost()
}

func (d brokerDisk) Removed(dir *storage.Dir, name string, delay time.Duration) {
	d.n.broker.disks.RemovePartition(dir, name, delay)
}

// brokerNetwork implements assembly.Network with the uplink and the fetchers.
type brokerNetwork struct{ n *Node }

func (w brokerNetwork) Replaceable(l *replication.Leader) bool { return w.n.liveness.Replaceable(l) }
func (w brokerNetwork) Following(r *replica.Replica)           { w.n.broker.fetchers.Update(r) }
func (w brokerNetwork) Prepared(note []byte)                   { w.n.broker.uplink.SetPrepared(note) }
func (w brokerNetwork) LogEnds(report []byte)                  { w.n.broker.uplink.SetLogEnds(report) }
func (w brokerNetwork) Damaged(report []byte)                  { w.n.broker.uplink.SetDamaged(report) }

func (w brokerNetwork) Ask(req kmsg.Request, deadline time.Time, done func(kmsg.Response, error)) {
	w.n.ask(req, deadline, done)
}

func (w brokerNetwork) ProducerID(done func(kafka.ProducerID, error)) {
	w.n.broker.uplink.ProducerID(done)
}

func (w brokerNetwork) DiscardProducerIDs(first kafka.ProducerID) {
	w.n.broker.uplink.DiscardProducerIDs(first)
}

func (w brokerNetwork) Alter(r *replica.Replica, c *replication.ISRChange) {
	w.n.broker.alters.add(r, c)
}

func (w brokerNetwork) Assigned(p kafka.TopicIDPartition, dir kafka.DirectoryID, accepted func()) {
	w.n.broker.uplink.Assign(p, dir, accepted)
}

func (w brokerNetwork) AssignedSameLog(p kafka.TopicIDPartition, dir kafka.DirectoryID) {
	w.n.broker.uplink.AssignSameLog(p, dir)
}
