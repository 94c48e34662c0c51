package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/controllerloop"
	"github.com/highwater/highwater/internal/cluster/hints"
	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/coordinator/txnloop"
	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/node/assembly"
	"github.com/highwater/highwater/internal/node/logdirs"
	"github.com/highwater/highwater/internal/partition/fetchloop"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/tiered/remote"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// brokerListener is the name of the listener for clients and other brokers.
const brokerListener = "PLAINTEXT"

// broker contains all parts of a process except its replica of the metadata log: the metadata, the
// partitions, and a controller if the process has that role. It replaces package node, assembling
// the same parts but using timers of the World instead of goroutines.
type broker struct {
	durability
	n         *raftNode
	life      int
	assembled *assembly.Broker // nil until the metadata has caught up

	delta      *metadata.Delta
	image      *metadata.Image // the last one that the broker applied
	replaced   bool            // the changes since image must be found by comparing two images
	applying   bool
	stalled    bool // it applies no metadata
	wantsFence bool // its heartbeats ask for that

	incarnation  kafka.UUID
	*controlling // nil unless this node may be a controller
	lifecycle    *lifecycle.Broker
	registration *kmsg.BrokerRegistrationRequest
	watch        *watching
	report       []byte // on its neighbors, for the heartbeats
	disks        []byte // the same for directories
	logEnds      []byte // and for the logs without a leader
	damageReport []byte
	waiting      uint64 // calls that wait for the slow disk
	heldUp       uint64 // handlers that wait for a call that hangs
	// ticks says when decider, lifecycle and watch are due next; zero if nothing is planned.
	ticks [3]time.Time

	guards
	dirs     []*replica.Dir
	found    logdirs.Start
	offline  *replica.Dir // the one of dirs that has failed, or nil
	reviving *storage.Dir // its successor, until that is in service
	replicas *replica.Set
	listed   []*replica.Replica                // what replicas has; nil if it has changed
	table    *rpc.Table                        // the APIs of brokerListener; nil until the broker serves
	syncing  map[*replica.Replica]kafka.Offset // the recovery points at which leaders asked for a sync
	storing  []*replica.Replica                // these wait for StoreStarts
	alters   replica.Alters
	handover
	fetchers map[fetcherID]*fetcher
	of       map[*replica.Replica]*fetcher
	options  fetchloop.Options
	groups   *shards[*group.Shard]
	txns     *shards[*txn.Shard]
	tier     *remote.Manager  // nil without tiered storage
	standby  assembly.Standby // nil outside of a pair
	verifier *txnloop.Verifier
	ids      [2]kafka.ProducerID // the next producer id, and the end of the block

	hearing
	judging    bool                           // the replicas are handling verdicts on their followers
	fetchedIn  map[followed]kafka.LeaderEpoch // the highest epoch in the fetches that it received
	assigning  []assignment                   // the first one is on its way to the controller
	gaps       map[kafka.TopicPartition]bool  // the only replicas that it has opened with a gap
	moving     map[*replica.Replica]bool      // the replicas whose move has a step planned
	moved      map[*storage.Log]bool          // the logs that this process has moved into their directory
	cleaning   bool                           // a clean of several steps is under way
	wroteAgain bool                           // it has written the unsynced ends of its logs again
	failedLog  string                         // the directory of the log that had an I/O error
}

// properties returns the configuration shared by all nodes. The parts under test receive their
// node's id separately.
var properties = sync.OnceValue(func() *config.Broker { return propertiesWith(nil) })

func propertiesWith(more map[string]string) *config.Broker {
	all := map[string]string{
		"process.roles": "broker,controller", "node.id": "1", "listeners": "PLAINTEXT://10.0.0.1:9092,CONTROLLER://10.0.0.1:9093",
		"controller.listener.names": controllerListener, "controller.quorum.voters": "1@10.0.0.1:9093", "log.dirs": "/logs",
		"broker.session.timeout.ms": "3000", "broker.heartbeat.interval.ms": "500", "metadata.max.idle.interval.ms": "0",
		"leader.imbalance.check.interval.seconds": "7", "default.replication.factor": "3",
		"group.min.session.timeout.ms": "100", "group.initial.rebalance.delay.ms": "0", "offsets.retention.check.interval.ms": "1000",
		"group.consumer.min.session.timeout.ms": "3000", "group.consumer.session.timeout.ms": "3000",
		"group.consumer.min.heartbeat.interval.ms": "300", "group.consumer.heartbeat.interval.ms": "300",
		"transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000",
		config.UnsyncedTopicsKey: ".*",
	}
	maps.Copy(all, more)
	b, err := config.NewBroker(config.NewProperties(all))
	must(err)
	return b
}

func newBroker(n *raftNode) (*broker, error) {
	b := &broker{
		n: n, life: n.life, delta: metadata.NewDelta(metadata.Empty()), image: metadata.Empty(),
		fetchers: make(map[fetcherID]*fetcher), of: make(map[*replica.Replica]*fetcher), fetchedIn: make(map[followed]kafka.LeaderEpoch),
	}
	b.contacts = make(map[kafka.BrokerID]*contact)
	b.gaps = make(map[kafka.TopicPartition]bool)
	b.moving, b.moved = make(map[*replica.Replica]bool), make(map[*storage.Log]bool)
	b.incarnation = n.c.w.UUID("incarnations")
	n.incarnation = b.incarnation
	n.disk.SetClock(func() time.Time { return n.clock().Add(n.c.data.cfg.FilesAhead) })
	if err := b.openDirs(); err != nil {
		return nil, err
	}
	known := logdirs.KnownTopics{}
	b.found.MetadataEnd, _ = raftloop.Stored{FS: n.disk, LogDir: "data"}.SkimToEnd(known.Note) // it has fetched nothing yet
	if err := known.RestoreIDs(b.found.Dirs, func(string, ...any) {}); err != nil {
		return nil, err
	}
	now := n.clock()
	if n.silence() > 0 {
		b.watch = &watching{b: b, machine: liveness.New(n.id, b.incarnation, now)}
	}
	t := n.c.data.cfg.Timeouts
	b.lifecycle = lifecycle.New(lifecycle.Options{
		HeartbeatInterval: t.Heartbeat, SessionTimeout: t.Session, RegistrationTimeout: time.Hour, DirFailureTimeout: time.Hour,
		RetryBackoff: 20 * time.Millisecond,
	}, now)
	b.register()
	if n.reserve() > 0 {
		b.soon(b.checkSpace)
	}
	if n.c.data.cfg.Guarded {
		b.guardDirs()
	}
	if n.canVote {
		b.control()
	}
	return b, nil
}

func (b *broker) register() {
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.BrokerID, req.ClusterID, req.IncarnationID = int32(b.n.id), b.n.c.id(), b.incarnation
	b.found.DescribeStop(req)
	b.found.NoteSuccessor(b.incarnation)
	req.Listeners = []kmsg.BrokerRegistrationRequestListener{{Name: brokerListener, Host: b.n.endpoint().Host, Port: 9092}}
	support := func(name string, lo, hi int16) {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: name, MinSupportedVersion: lo, MaxSupportedVersion: hi})
	}
	for _, name := range append([]string{metadata.MetadataVersionFeature}, metadata.FeatureNames()...) {
		if lo, hi, ok := metadata.SupportedRange(name, false); ok {
			support(name, lo, hi)
		}
	}
	support(safeguard.Feature.Name, 0, safeguard.Feature.Max)
	for _, f := range safeguard.FileFeatures(b.n.c.data.config()) {
		support(f.Name, 0, f.Max)
	}
	if b.n.c.data.newTier != nil {
		f := safeguard.EndingFeature(!b.n.lacksStore)
		support(f.Name, 0, f.Max)
	}
	if b.n.c.data.cfg.Handovers {
		support(safeguard.HandoverFeature.Name, 0, safeguard.HandoverFeature.Max)
	}
	if b.n.c.data.cfg.Hints {
		f := hints.Feature(true)
		support(f.Name, 0, f.Max)
	}
	if b.n.rack != "" {
		req.Rack = new(b.n.rack)
	}
	if b.watch != nil {
		liveness.AnnounceDetection(req, b.n.silence(), 1)
	}
	for _, d := range b.dirs {
		req.LogDirs = append(req.LogDirs, d.ID)
	}
	b.registration = req
}

func (b *broker) control() {
	b.in(time.Second, b.registerController)
	o := controller.OptionsOf(b.n.c.data.controllerConfig())
	o.NodeID, o.ClusterID, o.Incarnation, o.Rand = b.n.id, b.n.c.id(), b.incarnation, b.n.c.w.Rand(fmt.Sprintf("controller %d", b.n.id))
	o.SessionTimeout = b.n.c.data.cfg.Timeouts.Session
	for _, v := range b.n.c.static.Voters() {
		o.QuorumNodes = append(o.QuorumNodes, v.Key.ID)
	}
	b.controlling = &controlling{b: b, beats: make(map[kafka.BrokerID]beat)}
	if b.n.c.data.cfg.KeepLeaders {
		o.LeaderImbalanceCheckInterval = 0
	}
	options := controllerloop.Options{Controller: o, Log: metadataLog{b}, Logger: b.n.logger()}
	if b.n.c.data.cfg.Controllers != likeKafka {
		options.Ask = b.askBroker
	}
	b.decider = controllerloop.NewDecider(options)
}

// askBroker sends a controller's request before or after an unclean election.
func (b *broker) askBroker(to kafka.BrokerID, req kmsg.Request, timeout time.Duration, done func(time.Time, kmsg.Response, error)) {
	n := b.n
	answer := func(m kmsg.Response, err error) { n.perform(b.life, func() { done(n.clock(), m, err) }) }
	switch n.c.data.cfg.Controllers {
	case asking:
		n.client(to, forVerification, brokerListener).request(req, 0, timeout, answer)
	case withoutLogin:
		n.c.w.After(0, func() { answer(nil, unclean.ErrNoListener) })
	case firewalled:
		n.c.w.After(timeout, func() { answer(nil, kerr.RequestTimedOut) })
	}
}

// registerController keeps registering this controller with the active one until the metadata
// contains it. Features can only be changed once the controllers are registered.
func (b *broker) registerController() error {
	if r := b.image.Controller(b.n.id); r != nil && r.Incarnation == b.incarnation {
		return nil
	}
	b.in(time.Second, b.registerController)
	req := kmsg.NewPtrControllerRegistrationRequest()
	req.ControllerID, req.IncarnationID = int32(b.n.id), b.incarnation
	l := kmsg.NewControllerRegistrationRequestListener()
	l.Name, l.Host, l.Port = controllerListener, b.n.endpoint().Host, 9093
	req.Listeners = append(req.Listeners, l)
	for _, have := range b.registration.Features {
		if have.Name == safeguard.Feature.Name && b.n.c.data.cfg.Controllers == likeKafka {
			continue
		}
		req.Features = append(req.Features, kmsg.ControllerRegistrationRequestFeature(have))
	}
	b.askOnce(req, time.Second, func(kmsg.Response, error) {})
	return nil
}

func (n *raftNode) logger() *slog.Logger {
	if n.c.logger == nil {
		return slog.New(slog.DiscardHandler)
	}
	return n.c.logger.With("node", int(n.id))
}

// soon runs f in this process after the current step, replacing a second goroutine.
func (b *broker) soon(f func() error) { b.in(0, f) }

func (b *broker) in(d time.Duration, f func() error) {
	b.n.c.w.After(d, func() { b.n.do(b.life, f) })
}

// later is like in, for work that can't fail.
func (b *broker) later(d time.Duration, f func()) {
	b.n.c.w.After(d, func() { b.n.perform(b.life, f) })
}

// metadataLog gives the controller access to the quorum.
type metadataLog struct{ b *broker }

func (l metadataLog) Propose(epoch kafka.LeaderEpoch, records [][]byte) (kafka.Offset, error) {
	l.b.proposed(records)
	last, err := l.b.n.replica.Propose(l.b.n.clock(), epoch, records)
	l.step(raft.Tick{})
	return last, err
}

func (l metadataLog) UpgradeKRaftVersion(kafka.LeaderEpoch, int16) (kafka.Offset, error) {
	return 0, kerr.InvalidRequest
}

func (l metadataLog) Resign(epoch kafka.LeaderEpoch) { l.step(raft.Resign{Epoch: epoch}) }

func (l metadataLog) step(ev raft.Event) {
	l.b.soon(func() error { return l.b.n.replica.Step(l.b.n.clock(), ev) })
}

func replay(d *metadata.Delta, b raftloop.Batch) {
	at := metadata.Provenance{Offset: b.LastOffset, Epoch: b.Epoch, Timestamp: b.Timestamp.UnixMilli()}
	if b.Control {
		d.Skip(at)
	}
	for i, value := range b.Records {
		at.Offset = b.BaseOffset + kafka.Offset(i)
		if err := d.ReplayBytes(at, value); err != nil {
			panic(&Violation{"K4", fmt.Sprintf("metadata at %d: %v", at.Offset, err)})
		}
	}
}

// commit applies a committed batch of the metadata log.
func (b *broker) commit(batch raftloop.Batch) {
	b.n.c.data.replay(batch)
	for _, from := range b.n.c.data.recoveries {
		if batch.BaseOffset >= from && b.controlling == nil {
			batch.Epoch += raft.RecoveryEpochStep
		}
	}
	replay(b.delta, batch)
	if b.controlling != nil {
		b.soon(func() error {
			return b.turn(func() error {
				b.decider.Committed(batch.LastOffset)
				return nil
			})
		})
	}
	if !b.applying {
		b.applying = true
		b.in(time.Duration(b.n.c.w.Rand("apply").IntN(20))*time.Millisecond+b.stall()+b.n.writeDelay(b.dir().Name), b.apply)
	}
}

// leader handles a change of the quorum's leader.
func (b *broker) leader(l raftloop.LeaderChange) {
	if b.watch != nil {
		b.watch.machine.SetController(b.n.clock(), l.Leader, l.Local)
	}
	if b.controlling != nil {
		to := &controllerloop.Leadership{Epoch: l.Epoch, Local: l.Local}
		if l.Local {
			to.Image, _ = b.delta.Apply()
			b.replaced = true
			to.InTransaction, to.NextOffset = b.delta.InTransaction(), b.n.replica.Status().LogEnd
			o := metadata.BootstrapOptions{Version: metadata.LatestProductionVersion}
			if b.n.c.data.cfg.WithoutELR {
				o.Features = []metadata.FeatureSetting{{Name: metadata.EligibleLeaderReplicasVersionFeature}}
			}
			for _, r := range metadata.Bootstrap(o) {
				to.Bootstrap = append(to.Bootstrap, controller.Record{Message: r})
			}
		}
		b.soon(func() error { return b.lead(to) })
	}
	if l.Leader != kafka.NoBroker {
		b.later(0, func() {
			b.lifecycle.ControllerFound(b.n.clock())
			b.leaveOldController()
		})
	}
}

// leaveOldController cancels the requests to all controllers but the active one.
func (b *broker) leaveOldController() {
	active := b.n.replica.Status().Leader
	for _, to := range b.n.c.nodes {
		for _, why := range []purpose{forHeartbeats, forReplicas, forRegistration} {
			if k := b.n.clients[target{to.id, why}]; k != nil && active != kafka.NoBroker && to.id != active {
				k.cancel()
			}
		}
	}
}

// apply passes a new image to the parts of the broker, in the same order as package node.
func (b *broker) apply() error {
	if b.stalled {
		return nil
	}
	b.applying = false
	image, changes := b.delta.Apply()
	if image == b.image {
		return nil
	}
	if b.replaced {
		changes, b.replaced = metadata.Diff(b.image, image), false
	}
	if b.controlling != nil {
		b.decider.Share(image)
	}
	if b.watch != nil {
		b.watch.apply(b.image, image, changes)
	}
	before := b.config()
	b.image = image
	now := b.n.clock()
	if b.replicas != nil {
		b.assembled.Apply(image, changes, b.config() != before)
		b.listed = nil
		b.groups.metadataChanged(image, changes)
		b.txns.metadataChanged(image, changes)
	}
	self, epoch := image.Broker(b.n.id), kafka.BrokerEpoch(-1)
	if self != nil {
		epoch = self.Epoch
		b.lifecycle.SetOutdated(len(b.dirsWithout(append(b.lifecycle.OfflineDirs(), self.LogDirs...))) > 0)
	}
	b.lifecycle.MetadataApplied(now, image.Provenance().Offset, self != nil && !self.Fenced, epoch)
	return nil
}

// after runs after each step of the process to schedule the next timers and check the partitions.
func (b *broker) after() {
	now := b.n.clock()
	if b.controlling != nil {
		b.tick(0, max(b.decider.Wait(now), b.busy.Sub(b.n.c.w.Now)), func(b *broker) error {
			return b.turn(func() error { return b.decider.Tick(b.n.clock()) })
		})
	}
	if at := b.lifecycle.Deadline(); !at.IsZero() && !b.n.onlyController() {
		b.tick(1, at.Sub(now), (*broker).live)
	}
	if b.watch != nil {
		b.tick(2, b.watch.machine.Deadline().Sub(now), func(b *broker) error { return b.watch.tick() })
	}
	if b.replicas != nil {
		b.n.c.data.look(b)
		b.checkConfirmations()
		b.noteEarlierCopies()
	}
}

// tick schedules f to run after d, unless timer i will already have fired by then.
func (b *broker) tick(i int, d time.Duration, f func(*broker) error) {
	at := b.n.c.w.Now.Add(max(d, 0))
	if !b.ticks[i].IsZero() && !at.Before(b.ticks[i]) {
		return
	}
	b.ticks[i] = at
	b.n.c.w.At(at, func() {
		if b.ticks[i].Equal(at) {
			b.n.do(b.life, func() error {
				b.ticks[i] = time.Time{}
				return f(b)
			})
		}
	})
}

// live sends the next request of the broker's lifecycle and starts the parts that the lifecycle
// allows to start.
func (b *broker) live() error {
	req, due := b.lifecycle.Next(b.n.clock())
	if err := b.lifecycle.Err(); err != nil {
		b.n.c.w.Log("n%d ends: %v", b.n.id, err)
		b.later(0, func() {
			b.n.c.data.crashed[b.n.id] = crashed{epoch: b.lifecycle.Epoch(), lossy: b.n.c.data.crashed[b.n.id].lossy}
			b.n.crashWith(true, true)
			b.n.startAfter(time.Second)
		})
		return nil
	}
	if due {
		b.tell(req)
	}
	if b.lifecycle.CaughtUp() && b.replicas == nil {
		if err := b.recover(); err != nil {
			return err
		}
		b.ready()
	}
	if s := b.lifecycle.State(); s >= lifecycle.Running && s < lifecycle.ShuttingDown && b.table == nil {
		b.n.c.w.Log("n%d serves", b.n.id)
		b.serve()
	}
	return nil
}

// ready asks to be unfenced once the controller knows which replicas lack records.
func (b *broker) ready() {
	if !b.replicas.ReportingIncomplete() {
		b.lifecycle.Ready(b.n.clock())
		return
	}
	b.later(20*time.Millisecond, b.ready)
}

// tell sends a registration or a heartbeat, as package uplink does.
func (b *broker) tell(q lifecycle.Request) {
	answered := func(a lifecycle.Answer) {
		b.n.do(b.life, func() error {
			b.lifecycle.Answered(b.n.clock(), a)
			return b.live()
		})
	}
	if q.Kind == lifecycle.Registration {
		req := *b.registration
		req.LogDirs = b.dirsWithout(q.OfflineDirs)
		b.askOnce(&req, 2*time.Second, func(m kmsg.Response, err error) {
			a := lifecycle.Answer{Err: err}
			if err == nil {
				resp := m.(*kmsg.BrokerRegistrationResponse)
				a.Err, a.BrokerEpoch = kerr.ForCode(resp.ErrorCode), kafka.BrokerEpoch(resp.BrokerEpoch)
			}
			b.n.c.w.Log("n%d registers: epoch %d, %v", b.n.id, a.BrokerEpoch, a.Err)
			answered(a)
		})
		return
	}
	hb := kmsg.NewPtrBrokerHeartbeatRequest()
	hb.BrokerID, hb.BrokerEpoch, hb.CurrentMetadataOffset = int32(b.n.id), int64(q.BrokerEpoch), q.MetadataEnd
	hb.WantFence, hb.WantShutdown = q.WantFence || b.wantsFence, q.WantShutDown
	for _, d := range q.OfflineDirs {
		hb.OfflineLogDirs = append(hb.OfflineLogDirs, d)
	}
	liveness.SetReport(hb, b.report)
	liveness.SetDisks(hb, b.disks)
	extension.LogEnds.Set(&hb.UnknownTags, b.logEnds)
	extension.DamagedReplicas.Set(&hb.UnknownTags, b.damageReport)
	extension.Prepared.Set(&hb.UnknownTags, b.prepared)
	b.askOnce(hb, b.n.c.data.cfg.Timeouts.Session/2, func(m kmsg.Response, err error) {
		a := lifecycle.Answer{Err: err}
		if err == nil {
			resp := m.(*kmsg.BrokerHeartbeatResponse)
			a = lifecycle.Answer{Err: kerr.ForCode(resp.ErrorCode), CaughtUp: resp.IsCaughtUp, Fenced: resp.IsFenced, ShouldShutDn: resp.ShouldShutdown}
		}
		answered(a)
	})
}

var errNoController = errors.New("the active controller is not known")

// askOnce sends a request to the current leader of the quorum. The controller and the broker of a
// process share their connections.
func (b *broker) askOnce(req kmsg.Request, timeout time.Duration, done func(kmsg.Response, error)) {
	leader := b.n.replica.Status().Leader
	if leader == kafka.NoBroker {
		b.later(0, func() { done(nil, errNoController) })
		return
	}
	b.n.client(leader, purposeOf(req), controllerListener).request(req, 0, timeout, done)
}

// Ask repeats a request until the active controller responds or the deadline has passed.
func (b *broker) Ask(req kmsg.Request, deadline time.Time, done func(kmsg.Response, error)) {
	left := deadline.Sub(b.n.clock())
	if left <= 0 {
		done(nil, kerr.RequestTimedOut)
		return
	}
	b.askOnce(req, min(left, 2*time.Second), func(m kmsg.Response, err error) {
		b.n.perform(b.life, func() {
			if err == nil && schema.ErrorCode(m) != kerr.NotController.Code {
				done(m, nil)
				return
			}
			b.later(50*time.Millisecond, func() { b.Ask(req, deadline, done) })
		})
	})
}

// load opens the logs of a directory, and returns those that it refuses.
func (b *broker) load(dir *storage.Dir) (map[kafka.TopicPartition]error, error) {
	ps, err := dir.Partitions()
	if err == nil {
		err = dir.Begin()
	}
	if err != nil {
		return nil, err
	}
	refused := map[kafka.TopicPartition]error{}
	for _, p := range ps {
		if p.Kind == logfile.Deleted {
			b.Removed(dir, p.Name, time.Second)
		}
		if p.Kind != logfile.Current && p.Kind != logfile.Future {
			continue
		}
		config := b.assembled.RecoveryConfig(b.image, p.Partition)
		l, found, err := dir.Open(p, config, b.n.clock())
		b.n.c.countIf(found.Replayed > 0, "logs replayed from the journal")
		noRoom := err != nil && b.n.filled && strings.Contains(err.Error(), "there is no room to keep")
		if noRoom && p.Kind == logfile.Current {
			b.n.c.Stats["torn tails without room"]++
			b.n.disk.SetCapacity(0) // as the error advises
			l, _, err = dir.RepairQueue().Reopen(p.Partition, config, b.n.clock())
		}
		if p.Kind == logfile.Future && (noRoom || b.n.c.data.rotten(b.n.id, p.Partition, err)) {
			if err := dir.SetAside(p); err != nil {
				return nil, err
			}
			continue
		}
		if b.n.c.data.rotten(b.n.id, p.Partition, err) {
			b.n.c.w.Log("n%d refuses %s: %v", b.n.id, p.Name, err)
			b.n.c.Stats["damaged logs refused"]++
			refused[p.Partition] = err
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("open %s: %w", p.Name, err)
		}
		b.checkPromise(l, found.Replayed)
		b.gaps[p.Partition] = config.OnlyReplica && b.n.lostEnds && b.n.hasGap(l)
		if l.Damage() != nil {
			b.n.c.Stats["damaged logs opened"]++
		}
		if missing := l.Health().MissingSegments(); len(missing) > 0 && !b.n.lostFile(p.Partition) {
			b.n.c.w.Fail("R6", "node %d misses segments of %s, although none were removed: %+v", b.n.id, p.Name, missing)
		}
		b.n.c.w.Log("n%d opens %s with %d..%d, hw %d", b.n.id, p.Name, l.LogStartOffset(), l.EndOffset(), l.HighWatermark())
	}
	b.checkJournal(dir)
	dir.Loaded()
	if !dir.Checkpoints().KnowsStartOffsets() {
		err = dir.Checkpoints().WriteStartOffsets()
	}
	return refused, err
}

// assemble builds the broker as package node does. b is both its disk and its network.
func (b *broker) assemble() {
	n, d := b.n, b.n.c.data
	clock := assembly.Clock{Now: n.clock, Unique: func() [16]byte { return n.c.w.UUID("unique") }}
	if d.newTier != nil {
		b.tier = d.newTier(b)
	}
	if d.newStandby != nil {
		b.standby = d.newStandby(b)
	}
	b.assembled = assembly.New(b, clock, b, assembly.Options{
		ID: n.id, ClusterID: b.n.c.id(), Config: b.config, Standby: b.standby, Log: b.notes(), SegmentBytes: cmp.Or(n.segmentBytes, d.cfg.SegmentBytes),
		Image: func() *metadata.Image { return b.image },
		RoleChanged: func(r *replica.Replica) {
			b.groups.update(r)
			b.txns.update(r)
			if b.tier != nil {
				b.tier.Wake()
			}
		},
	})
}

// notes returns a logger that adds each message to the trace, and counts it among the Stats.
func (b *broker) notes() *slog.Logger { return slog.New(notesHandler{slog.DiscardHandler, b.n}) }

type notesHandler struct {
	slog.Handler
	n *raftNode
}

func (h notesHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelInfo }
func (h notesHandler) WithAttrs([]slog.Attr) slog.Handler           { return h }

// earlyDeletion is a reason in a message, which is counted too.
const earlyDeletion = "the disk is full, and the segment is uploaded"

func (h notesHandler) Handle(_ context.Context, r slog.Record) error {
	c, attrs := h.n.c, slices.Collect(r.Attrs)
	c.w.Log("n%d: %s %v", h.n.id, r.Message, attrs)
	c.Stats[r.Message]++
	if slices.ContainsFunc(attrs, func(a slog.Attr) bool { return a.Value.Any() == earlyDeletion }) {
		c.Stats[earlyDeletion]++
	}
	if r.Message == copiedAgain {
		dir, ok := logfile.ParseDirName(attrs[0].Value.String())
		require(ok, "the message names no partition: %v", attrs)
		c.data.checkCopyAgain(h.n, dir.Partition)
	}
	return nil
}

// recover opens the logs and creates the replicas assigned to this broker by the metadata.
func (b *broker) recover() error {
	b.assemble()
	b.assembled.Registered(b.lifecycle.Epoch())
	b.found.RecoverShortLogs(b.image, b.n.id, func(string, ...any) {})
	for _, tp := range slices.SortedFunc(maps.Keys(b.found.Short), func(x, y kafka.TopicPartition) int { return cmp.Compare(x.String(), y.String()) }) {
		b.n.c.Stats["short logs"]++
		if !b.n.lostEnds {
			b.finding(tp, "finds its end missing or damaged")
		}
	}
	refused := map[kafka.TopicPartition]error{}
	for _, d := range b.dirs {
		more, err := b.load(d.Dir)
		if err != nil {
			return err
		}
		maps.Copy(refused, more)
	}
	b.checkPromisedLogs()
	w, lagMax := b.n.c.w, b.n.c.data.cfg.Timeouts.Lag
	b.options = fetchloop.Options{
		ID: b.n.id, BrokerEpoch: b.lifecycle.Epoch, Log: b.notes(), MaxWait: 500 * time.Millisecond, MinBytes: 1, MaxBytes: 10 << 20,
		PartitionBytes: b.n.c.data.cfg.PartitionBytes, GrowWindows: b.n.id%2 == 0, Backoff: time.Second, Timeout: 3 * time.Second,
		SkipUploaded: func() bool { return b.n.skipsUploaded },
	}
	b.groups = newGroups(b)
	b.txns, b.verifier = newTxns(b)
	b.replicas = b.assembled.CreateReplicas(b.tier, false, b.found.MetadataEnd)
	for p, err := range refused { // in any order
		b.replicas.Broken(p, err)
	}
	b.startReplicas()
	b.startScrub()
	b.in(time.Second, b.review)
	b.in(100*time.Millisecond, b.writeAgain)
	if b.n.c.data.cfg.WritesEpochs {
		b.soon(b.writeEpochs)
	}
	b.maintain()
	if b.n.c.data.losesFiles() {
		b.soon(b.keepLogs)
	}
	var tick func() error
	tick = func() error {
		for _, r := range b.all() {
			r.Tick(b.n.clock())
		}
		b.in(lagMax/2, tick)
		return nil
	}
	b.in(lagMax/2, tick)
	b.in(time.Duration(w.Rand("checkpoints").IntN(5000))*time.Millisecond, b.checkpoint)
	if b.n.c.data.cfg.Operations.Synced {
		b.soon(b.tendJournals)
	}
	return nil
}

func (b *broker) review() error {
	b.in(time.Second, b.review)
	b.assembled.Review(b.n.clock())
	return nil
}

// close closes the log directories, even if their logs were never opened.
func (b *broker) close() error {
	defer b.checkCleanMark()
	var errs []error
	if b.reviving != nil {
		errs = append(errs, b.reviving.Abandon())
	}
	for _, d := range b.onlineDirs() {
		if b.replicas == nil {
			errs = append(errs, d.AbandonAtStart(b.lifecycle.Epoch()))
		} else {
			logs := slices.Clone(d.Logs())
			err := d.Close(logdirs.StopEpoch(b.replicas, b.lifecycle.Epoch()))
			for _, l := range logs {
				if l.Err() != nil { // the stop then isn't clean
					err = b.unlessRotten(l, err)
				}
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// syncTime is how long a leader's sync takes. Followers have often confirmed the records by then.
const syncTime = 20 * time.Millisecond

// checkpoint writes the checkpoint files every five seconds. Half of the time it flushes the logs
// first.
func (b *broker) checkpoint() error {
	b.in(5*time.Second, b.checkpoint)
	b.checkFindings()
	b.checkCompacted(false)
	flush := b.n.c.w.Rand("checkpoints").IntN(2) == 0
	for _, d := range b.onlineDirs() {
		for _, l := range d.Logs() {
			l.ExpireProducers(b.n.clock())
			if !flush {
				continue
			}
			if err := b.unlessRotten(l, l.Flush(l.EndOffset())); err != nil {
				return err
			}
		}
		if err := errors.Join(d.Checkpoints().WriteRecoveryPoints(), d.Checkpoints().WriteHighWatermarks()); err != nil {
			return err
		}
	}
	return nil
}

// all lists the replicas in a fixed order.
func (b *broker) all() []*replica.Replica {
	if b.listed == nil {
		b.listed = b.replicas.All()
		slices.SortFunc(b.listed, func(x, y *replica.Replica) int {
			a, b := x.Partition(), y.Partition()
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
	}
	return b.listed
}

// alter sends ISR changes to the controller, as package node does.
func (b *broker) alter() error {
	q := b.alters.Next()
	if q == nil {
		return nil
	}
	req := kmsg.NewPtrAlterPartitionRequest()
	req.BrokerID, req.BrokerEpoch, req.Topics = int32(b.n.id), int64(b.lifecycle.Epoch()), q.Topics
	b.Ask(req, b.n.clock().Add(b.n.c.data.cfg.AlterTimeout), func(m kmsg.Response, err error) {
		resp, _ := m.(*kmsg.AlterPartitionResponse)
		if err != nil {
			b.n.c.Stats["unanswered ISR changes"]++
		}
		if err == nil {
			err = kerr.ForCode(resp.ErrorCode)
		}
		b.in(q.Answered(b.n.clock(), resp, err), func() error {
			b.alters.Resume()
			return b.alter()
		})
	})
	return nil
}

// serve opens the listener for clients and brokers.
func (b *broker) serve() {
	r := b.n.c.w.Rand(fmt.Sprintf("broker %d", b.n.id))
	h := b.assembled.Handlers(&api.Broker{
		CoordinatorPartition: func(_ *metadata.Topic, key string) int32 { return b.groups.Partition(key) },
		AskTransaction:       b.verifier.Ask, AutoCreate: func(*rpc.Request, []string) {}, Random: r.IntN, Observe: b.n.observer(),
		RemoteTimeouts: new(api.RemoteTimeouts),
		Hints:          new(api.Hints),
	}, r)
	v := &api.APIVersions{ClusterID: b.n.c.id(), NodeID: b.n.id, Compare: true, Greet: h.Greet}
	v.Features = func() api.Features { return api.Features{Epoch: h.Image().Provenance().Offset} }
	groups := &api.Groups{Broker: h, Shards: b.groups}
	txns := &api.Transactions{Broker: h, Shards: b.txns, Groups: b.groups}
	routes := slices.Concat(h.Routes(v.Handle), groups.Routes(), txns.Routes())
	v.Table = api.NewTable(api.BrokerListener, false, h.Hinted(h.Signposted(routes))...)
	b.table = v.Table
}

// The remaining methods complete assembly.Disk and assembly.Network.

func (b *broker) Dirs() (open []*replica.Dir, lost []string) { return b.dirs, nil }
func (b *broker) Cordoned(string) bool                       { return false }
func (b *broker) Rolled(*storage.Log)                        {}

// Removed erases a directory in a rig. Other runs keep it, so that their disks fill up.
func (b *broker) Removed(dir *storage.Dir, name string, delay time.Duration) {
	if b.n.c.data.cfg.Scripted {
		b.in(min(delay, time.Second), func() error { return dir.RemovePartition(name) })
	}
}

func (b *broker) Sync(leaders []*replica.Replica) {
	leaders = slices.Clone(leaders)
	if b.syncing == nil {
		b.syncing = map[*replica.Replica]kafka.Offset{}
	}
	for _, r := range leaders {
		b.syncing[r] = r.Log().DurableEnd()
	}
	sync := func() {
		for _, r := range leaders {
			delete(b.syncing, r)
		}
		replica.SyncLeaders(b.n.clock, leaders)
	}
	if !b.afterSync(sync) {
		b.later(syncTime+b.stall(), sync)
	}
}

func (b *broker) StoreStart(r *replica.Replica) {
	b.storing = append(b.storing, r)
	if len(b.storing) == 1 {
		b.later(syncTime+b.stall(), func() {
			replicas := b.storing
			b.storing = nil
			replica.StoreStarts(replicas)
		})
	}
}

func (b *broker) Failed(r *replica.Replica, err error) {
	w := b.n.c.w
	var broken *invariant.Broken
	if errors.As(err, &broken) {
		w.Fail(broken.Text[:2], "node %d: %s", b.n.id, broken.Text)
	} else if b.n.c.data.rotten(b.n.id, r.Partition(), err) {
		b.n.c.Stats["damaged logs failed"]++
		if d := b.n.c.data; d.losesFiles() || d.cfg.Scripted || d.tearsSectors {
			r.HandOver() // it must heal without a restart
		} else {
			w.After(time.Second, func() { b.exit(false) }) // as an operator would
		}
	} else if !errors.Is(err, errDisk) && !b.n.powerless {
		w.Fail("S", "node %d: %v is offline: %v", b.n.id, r.Partition(), err)
	}
}

func (b *broker) Alter(r *replica.Replica, c *replication.ISRChange) {
	b.n.c.w.Log("n%d asks for ISR %v of %v", b.n.id, c.ISR, r.Partition())
	b.n.c.Stats["ISR changes"]++
	b.n.c.data.checkJoin(b, r, c)
	if b.judging {
		b.checkDrop(r, c)
	}
	b.alters.Add(r, c)
	b.in(b.stall(), b.alter)
}

func (b *broker) LogEnds(report []byte) {
	b.logEnds = report
	b.lifecycle.Report(b.n.clock())
}

func (b *broker) DiscardProducerIDs(first kafka.ProducerID) {
	if b.ids[0] < first {
		b.ids = [2]kafka.ProducerID{}
	}
}
