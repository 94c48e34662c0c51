package sim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/maintenance/metalog"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/quorum/raftloop/raftlooptest"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

const clusterID = "simulated-cluster-0000"

// raftNode is a machine: a disk and a process that stores a replica of the metadata log on it.
type raftNode struct {
	rack          string // of its next registration
	segmentBytes  int32  // replaces that of the cluster, unless it is 0
	skipsUploaded bool   // follower.fetch.last.tiered.offset.enable
	lacksStore    bool   // it starts without the settings for tiered storage

	crowding
	c   *RaftCluster
	id  kafka.BrokerID
	dir kafka.DirectoryID
	// canVote is set if process.roles contains controller.
	canVote bool
	disk    *memfs.FS
	slow    slowness
	// lostEnds is set once a fault may have taken the ends of its partitions' logs.
	lostEnds bool
	// lostSynced is set once a fault has taken synced data of any partition, as a new disk does.
	lostSynced bool
	// promised has what the next start must find; see check_durable.go.
	promised map[string]promise
	// damaged has the logs that the simulator has damaged.
	damaged map[kafka.TopicPartition]harm
	// cutOpenFile is set if a segment was cut while the present process ran.
	cutOpenFile bool
	// beforeStart changes the disk before the next process starts. It may be nil.
	beforeStart func()
	restoration
	// moved is how often the node has changed its address. The old addresses still lead to it.
	moved uint16
	// old is set if the process knows only oldVersions. If upgraded is set, the next one knows all.
	old, upgraded bool
	// crashedBeforeJournal is set if a directory had got durable logs, but no journal yet.
	crashedBeforeJournal bool

	up          bool
	doomed      bool          // the process ends right after its next fetch of partitions
	powerless   bool          // the power has failed during this step; see failPowerAfter
	failing     bool          // the power fails soon, or has failed
	dark        bool          // the machine has no power
	forgot      bool          // it has lost records and has not caught up yet
	emptied     bool          // like forgot, but only if the whole metadata log was removed
	short       bool          // at the start, package metalog found its log lost or short
	rotten      bool          // a bit on its disk has flipped
	regain      kafka.Offset  // the highest committed offset when it lost the log
	offset      time.Duration // the error of its clock at the start
	stepped     time.Duration // how far its wall clock has been set since
	drift       time.Duration // how much its clock gains in a microsecond
	clients     map[target]*client
	table       *rpc.Table     // the APIs of the controller's listener; nil if it has none
	asker       kafka.BrokerID // the sender of the request that is being handled
	life        int            // number of starts; events belonging to an earlier life are dropped
	replica     *raftloop.Replica
	broker      *broker    // nil if the run has only a quorum
	incarnation kafka.UUID // of the newest broker, even if that has ended
	log         *watchedLog
	logDir      *storage.Dir // nil without package storage
	paused      time.Time    // the process does nothing until this time
	pausedAt    time.Time    // when that pause began
	inbox       []func()     // events that came while the process was paused
	tickAt      time.Time

	// durable contains the entries that must survive a power failure.
	durable []entry
	// state is the state machine after the records and snapshots it received.
	state    machine
	topics   *metadata.Delta   // nil without RaftConfig.Topics
	active   bool              // its controller leads
	activeIn kafka.LeaderEpoch // the epoch that it leads
	role     raft.Status
	observed raft.Status   // the next role, while the checks compare the two
	known    raft.VoterSet // the voters when the process last did something
	hw       kafka.Offset
}

// entry identifies a batch for the checks.
type entry struct {
	base, last kafka.Offset
	epoch      kafka.LeaderEpoch
	sum        uint64 // the hash of the bytes
}

// machine is a state machine that depends on every record: it keeps a running hash of all of them.
type machine struct {
	next kafka.Offset // the offset after the last applied record
	sum  uint64
}

func (m machine) apply(offset kafka.Offset, epoch kafka.LeaderEpoch, value []byte) machine {
	var b [24]byte
	binary.BigEndian.PutUint64(b[:], m.sum)
	binary.BigEndian.PutUint64(b[8:], uint64(offset))
	binary.BigEndian.PutUint64(b[16:], uint64(epoch))
	return machine{offset + 1, sumOf(append(b[:], value...))}
}

func sumOf(b []byte) uint64 {
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64()
}

// watchedLog wraps a log and records which entries it contains and which of them are durable.
type watchedLog struct {
	raftloop.Log
	n       *raftNode
	entries []entry
	voters  []votersAt // the voter sets in the log, in ascending order
}

type votersAt struct {
	offset kafka.Offset
	set    raft.VoterSet
}

// largestBatch is the size that a batch of the metadata log may have in Kafka.
const largestBatch = 8 << 20

func (l *watchedLog) note(batches []byte) {
	for len(batches) > 0 {
		b, rest, err := record.Next(batches)
		if err != nil || b == nil {
			return
		}
		e := entry{b.BaseOffset(), b.LastOffset(), b.PartitionLeaderEpoch(), sumOf(b)}
		before := kafka.LeaderEpoch(-1)
		if k := len(l.entries); k > 0 {
			before = l.entries[k-1].epoch
		}
		l.n.c.logs.appended(l.n, e, before)
		if len(b) > largestBatch {
			l.n.c.w.Fail("K10", "node %d appends a batch of %d bytes", l.n.id, len(b))
		}
		if b.Control() {
			l.noteVoters(b)
		}
		l.entries = append(l.entries, e)
		batches = rest
	}
}

func (l *watchedLog) noteVoters(b record.Batch) {
	in, err := raftloop.InspectBatch(b)
	must(err)
	for _, c := range in.Control {
		if v, ok := c.Record.(raft.Voters); ok {
			l.voters = append(l.voters, votersAt{c.Offset, v.Set})
		}
	}
}

func (l *watchedLog) Append(now time.Time, batches []byte) error {
	l.note(batches)
	return l.Log.Append(now, batches)
}

func (l *watchedLog) Truncate(now time.Time, end kafka.Offset) error {
	l.n.c.truncated(l.n, end)
	l.cut(end)
	return l.Log.Truncate(now, end)
}

func (l *watchedLog) cut(end kafka.Offset) {
	i := slices.IndexFunc(l.entries, func(e entry) bool { return e.last >= end })
	if i >= 0 {
		l.entries = slices.Clone(l.entries[:i])
	}
	l.voters = slices.DeleteFunc(l.voters, func(v votersAt) bool { return v.offset >= end })
	l.n.durable = slices.Clone(l.n.durable)
	l.n.durable = slices.DeleteFunc(l.n.durable, func(e entry) bool { return e.last >= end })
}

func (l *watchedLog) Reset(now time.Time, offset kafka.Offset) error {
	l.entries, l.voters, l.n.durable = nil, nil, nil
	return l.Log.Reset(now, offset)
}

func (l *watchedLog) DeletePrefix(now time.Time, offset kafka.Offset) error {
	l.entries = slices.DeleteFunc(slices.Clone(l.entries), func(e entry) bool { return e.last < offset })
	l.voters = slices.DeleteFunc(l.voters, func(v votersAt) bool { return v.offset < offset })
	l.n.durable = slices.DeleteFunc(slices.Clone(l.n.durable), func(e entry) bool { return e.last < offset })
	return l.Log.DeletePrefix(now, offset)
}

func (l *watchedLog) Flush() error {
	err := l.Log.Flush()
	if err == nil {
		l.n.durable = l.entries[:len(l.entries):len(l.entries)]
	}
	return err
}

func (n *raftNode) endpoint() raft.Endpoint {
	return raft.Endpoint{Listener: controllerListener, Host: fmt.Sprintf("node%d", n.id), Port: 9093 + n.moved}
}

func (n *raftNode) onlyController() bool { return n.canVote && n.c.data.cfg.Scripted }

// key identifies the node with its present disk.
func (n *raftNode) key() raft.ReplicaKey { return raft.ReplicaKey{ID: n.id, Directory: n.dir} }

// voters returns the newest voter set that the node knows, even if its process has ended.
func (n *raftNode) voters() raft.VoterSet {
	if all := n.log.voters; len(all) > 0 {
		return all[len(all)-1].set
	}
	if n.replica != nil {
		return n.replica.Status().Voters
	}
	return n.known
}

func (n *raftNode) voter() raft.Voter {
	v := raft.Voter{Key: raft.ReplicaKey{ID: n.id}, Endpoints: []raft.Endpoint{n.endpoint()}}
	if n.c.cfg.Dynamic {
		v.Key.Directory = n.dir
		v.MaxKRaft = 1
	}
	return v
}

// controllerListener is the name of the listener that the quorum uses.
const controllerListener = "CONTROLLER"

// target identifies a client of this process.
type target struct {
	to  kafka.BrokerID
	why purpose
}

// client returns this process's client for a node and a purpose, creating it if necessary.
func (n *raftNode) client(to kafka.BrokerID, why purpose, listener string) *client {
	at := target{to, why}
	k := n.clients[at]
	if k == nil {
		k = &client{n: n.c.net, from: n.id, to: to, listener: listener, inFlight: 100, old: n.old}
		switch why { // as in package node
		case forQuorum:
			k.inFlight, k.maxBackoff = 1, 200*time.Millisecond
		case forHeartbeats:
			k.maxBackoff = 200 * time.Millisecond
		case forPings:
			k.maxBackoff, k.connectTimeout = time.Millisecond, 3*time.Second
		}
		n.clients[at] = k
	}
	return k
}

// The following methods implement host.

func (n *raftNode) listener(name string) *rpc.Table {
	switch {
	case !n.up:
	case name == controllerListener:
		return n.table
	case n.broker != nil:
		return n.broker.table
	}
	return nil
}

func (n *raftNode) power() bool { return !n.dark }

func (n *raftNode) process() int { return n.life }

func (n *raftNode) perform(process int, f func()) {
	if !n.c.w.Now.Before(n.paused) { // without do, the closure needs no allocation
		n.run(process, func() error { f(); return nil })
		return
	}
	n.do(process, func() error {
		f()
		return nil
	})
}

// oldVersions contains the highest API versions from before pre-votes and directory ids.
var oldVersions = map[kmsg.Key]int16{
	kmsg.Fetch: 12, kmsg.Vote: 0, kmsg.BeginQuorumEpoch: 0, kmsg.EndQuorumEpoch: 0, kmsg.FetchSnapshot: 0, kmsg.UpdateRaftVoter: -1,
}

// serve sets up the controller's listener with the handlers of package api.
func (n *raftNode) serve() {
	h := &api.Controller{
		ID: n.id, ClusterID: clusterID, RequestTimeout: 30 * time.Second, Observe: n.observer(),
		Leader: func() kafka.BrokerID { return n.role.Leader },
		Decide: func(req kmsg.Request, x controller.Context, deadline time.Time, done func(kmsg.Response, error)) {
			n.guard(func() error {
				return n.broker.decide(req, x, deadline, done)
			})
		},
		Raft: func(listener string, req kmsg.Request, answer func(kmsg.Response)) {
			from := n.asker
			n.c.quorum.received(from, n.id, req)
			n.guard(func() error {
				return n.replica.Handle(n.clock(), listener, req, func(m kmsg.Response) {
					if m != nil {
						for _, k := range n.c.checks {
							k.message(from, n.id, req, m)
						}
					}
					answer(m)
				})
			})
		},
	}
	v := &api.APIVersions{ClusterID: clusterID, NodeID: n.id, Features: func() api.Features {
		return api.Features{Supported: []api.SupportedFeature{{Name: "kraft.version", Min: 0, Max: 1}}, Epoch: -1}
	}}
	h.Table = api.NewTable(api.ControllerListener, false, h.Routes(v.Handle)...)
	if n.old {
		for key, highest := range oldVersions {
			h.Table.APIs[key].Max = highest
		}
	}
	v.Table, n.table = h.Table, h.Table
}

// start starts the process with the current content of the disk.
func (n *raftNode) start() {
	w := n.c.w
	if f := n.beforeStart; f != nil {
		n.beforeStart = nil
		f()
	}
	n.life++
	life := n.life
	n.up, n.dark, n.doomed, n.cutOpenFile = true, false, false, false
	n.old = n.old && !n.upgraded
	n.clients, n.table = make(map[target]*client), nil
	if n.canVote {
		n.serve()
	}
	if n.c.cfg.Dynamic && life > 1 && w.Rand("addresses").IntN(5) == 0 {
		n.moved++
	}
	n.paused, n.inbox = time.Time{}, nil
	n.state, n.hw, n.active = machine{}, -1, false
	n.tickAt = time.Time{}
	if n.c.cfg.Topics {
		n.topics = metadata.NewDelta(metadata.Empty())
	}
	n.files = storage.NewFiles(n.disk, 200)
	n.files.SetRecentBytes(16 << 10)
	n.files.SetSpaceWait(n.waitForSpace)
	opt := raftloop.Options{
		NodeID: n.id, DirectoryID: n.dir, ClusterID: clusterID, FS: n.files.FS(), MetadataLogDir: "data",
		OpenLog: func(dir string, recoveryPoint kafka.Offset) (raftloop.Log, error) {
			l, err := n.openLog(dir, recoveryPoint)
			if err != nil {
				return nil, err
			}
			if n.rotten {
				// Don't read the log: the code under test has to find the damage.
				n.c.logs.recoveredWithRot(n, l)
				n.log.Log = l
				n.log.cut(l.EndOffset())
				return n.log, nil
			}
			n.log = &watchedLog{Log: l, n: n}
			for o := l.StartOffset(); o < l.EndOffset(); {
				buf, err := l.Read(o, 1<<20)
				if err != nil {
					return nil, err
				}
				n.log.note(buf)
				o = n.log.entries[len(n.log.entries)-1].last + 1
			}
			n.c.logs.recovered(n)
			return n.log, nil
		},
		QuorumAutoJoinEnable: n.canVote && n.c.cfg.AutoJoin,
		Controller:           n.canVote, ControllerListener: controllerListener, QuorumAppendLinger: n.c.cfg.Linger,
		QuorumFetchMaxBytes: n.c.cfg.FetchBytes, QuorumFetchSnapshotMaxBytes: n.c.cfg.ChunkBytes,
		MetadataLogMaxRecordBytesBetweenSnapshots: n.c.cfg.SnapshotBytes, MetadataMaxRetentionBytes: n.c.cfg.Retention,
		CleanInterval: 5 * time.Second, ScrubInterval: n.c.cfg.ScrubEvery, ProposesWhenActive: n.c.data != nil,
		Rand:   w.Rand(fmt.Sprintf("raft %d", n.id)),
		Log:    n.logger(),
		Rewind: n.takeRewind(),
		Lost:   func() bool { return n.short || (n.emptied && !n.c.cfg.Storage) },
		// Loading a snapshot takes up to three seconds, which is longer than the fetch timeout.
		Background: func(work func() error, done func(error) error) error {
			w.After(time.Duration(w.Rand("loading").IntN(3000))*time.Millisecond, func() {
				n.do(life, func() error { return done(work()) })
			})
			return nil
		},
	}
	if n.c.cfg.MajorityBegins || n.c.cfg.OldNodes { // those stand for Kafka 3, which doesn't wait
		opt.QuorumAwaitAll = 5 * time.Second
	}
	if n.canVote {
		opt.Endpoints = []raft.Endpoint{n.endpoint()}
	}
	if n.c.cfg.Dynamic {
		for i, m := range n.c.nodes {
			// A node with a new disk needs an address other than its own.
			if i < n.c.cfg.Voters || n.c.cfg.ReplaceEvery > 0 {
				opt.QuorumBootstrapServers = append(opt.QuorumBootstrapServers, m.endpoint())
			}
		}
	} else {
		opt.QuorumVoters = n.c.static
	}
	w.Log("n%d starts", n.id)
	n.guard(func() error {
		r, err := raftloop.OpenReplica(opt, n.clock(), func(s raft.Send) { n.c.send(n, life, s) })
		if err != nil {
			return err
		}
		n.replica = r
		if n.c.data != nil {
			if n.broker, err = newBroker(n); err != nil {
				return err
			}
		}
		r.Register(raftloop.Callbacks{Commit: n.commit, Snapshot: n.load, Leader: n.leader, SnapshotDue: n.snapshotDue})
		return nil
	})
	n.after()
}

// startAfter starts a new process after d, if the present one has ended by then and no other one
// was started.
func (n *raftNode) startAfter(d time.Duration) {
	life := n.life
	n.c.w.After(d, func() {
		if !n.up && n.life == life {
			n.start()
		}
	})
}

// restart stops a running process gracefully and starts a new one.
func (n *raftNode) restart() {
	if n.up {
		n.stop()
		n.startAfter(3 * time.Second)
	}
}

// openLog opens the metadata log, either with package storage or with raftlooptest.FileLog.
func (n *raftNode) openLog(dir string, recoveryPoint kafka.Offset) (raftloop.Log, error) {
	if !n.c.cfg.Storage {
		return raftlooptest.OpenFileLog(n.disk, dir)
	}
	d, err := storage.OpenDir("data", storage.Options{FS: n.disk, Files: n.files, Reserve: n.reserve()})
	if err != nil {
		return nil, err
	}
	n.logDir = d
	synced := d.Checkpoints().RecoveryPoint(kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic})
	rules := n.metadataRules()
	lost, err := rules.Lost(synced, []*storage.Dir{d})
	if err != nil {
		return nil, err
	}
	l, _, err := raftloop.OpenStorageLog(d, &raftloop.Options{FS: n.disk, MetadataLogSegmentBytes: n.c.cfg.SegmentBytes}, recoveryPoint, n.clock())
	if err != nil {
		return nil, err
	}
	short, err := rules.Shortened(l.EndOffset(), synced, raftloop.EndsAtTear(l))
	n.short = lost || short
	if n.short && n.rotten {
		n.c.excuse(n)
	}
	return l, err
}

func (n *raftNode) stored() raftloop.Stored { return raftloop.Stored{FS: n.disk, LogDir: "data"} }

func (n *raftNode) metadataRules() metalog.Start {
	s := metalog.Start{
		ID: n.id, ClusterID: clusterID, Controller: n.canVote, Files: n.stored(),
		Warn: func(msg string, args ...any) { n.c.w.Log("n%d: %s %v", n.id, msg, args) },
	}
	for _, m := range n.c.nodes[:n.c.cfg.Voters] {
		if !n.c.cfg.Dynamic {
			s.Voters = append(s.Voters, m.id)
		}
		e := m.endpoint()
		if m != n {
			s.Others = append(s.Others, raft.Node{Host: e.Host, Port: e.Port})
		}
	}
	return s
}

// guard runs f. If f breaks an invariant or returns an error, the run fails. But if a fault of the
// disk explains the error, only the process ends.
func (n *raftNode) guard(f func() error) {
	err := func() (err error) {
		defer invariant.Recover(&err)
		return f()
	}()
	if err == nil {
		return // before broken is allocated
	}
	var broken *invariant.Broken
	switch {
	case errors.As(err, &broken) && !n.rotten:
		n.c.w.Fail(broken.Text[:2], "node %d: %s", n.id, broken.Text)
	case n.powerless: // the crash follows
	case errors.Is(err, errDisk):
		n.c.w.Log("n%d ends: %v", n.id, err)
		n.c.Stats["disk errors"]++
		r := n.c.w.Rand("disk errors")
		n.exitAfterError(r.IntN(2) == 0)
		n.startAfter(upTo(r, time.Second))
	case n.restored && errors.As(err, new(*raftloop.ForkError)):
		n.forked(err)
	case n.rotten:
		n.c.w.Log("n%d ends: %v", n.id, err)
		n.c.Stats["flipped bits found"]++
		n.c.removeLog(n)
		n.startAfter(time.Second)
	default:
		n.c.w.Fail("S", "node %d: %v", n.id, err)
	}
}

// do runs f in the process, either now or at the end of a pause. It does nothing if that
// incarnation of the process has exited.
func (n *raftNode) do(life int, f func() error) {
	if !n.up || n.life != life {
		return
	}
	if n.c.w.Now.Before(n.paused) {
		n.inbox = append(n.inbox, func() { n.run(life, f) })
		return
	}
	n.run(life, f)
}

func (n *raftNode) run(life int, f func() error) {
	if n.up && n.life == life && !n.powerless {
		n.guard(f)
		if d := n.c.data; d != nil && d.afterStep != nil {
			d.afterStep(n)
		}
		n.after()
	}
}

// after runs after each step to deliver committed records, run the checks and schedule the next
// tick.
func (n *raftNode) after() {
	w := n.c.w
	if w.failed != nil || n.replica == nil || !n.up || n.powerless {
		return
	}
	for n.replica.HasUndelivered() && w.failed == nil {
		before := n.state.next
		n.guard(func() error { return n.replica.Deliver(n.clock()) })
		if !n.up {
			return
		}
		if n.state.next == before {
			break
		}
	}
	n.c.observe(n)
	if n.broker != nil {
		n.broker.after()
	}
	at := n.when(n.replica.Deadline())
	if !n.tickAt.IsZero() && !at.Before(n.tickAt) {
		return // the tick that is already planned comes first and plans the next one
	}
	n.tickAt = at
	life := n.life
	w.At(at, func() {
		if n.life != life || !n.tickAt.Equal(at) {
			return
		}
		n.tickAt = time.Time{}
		n.do(life, func() error { return n.replica.Step(n.clock(), raft.Tick{}) })
	})
}

func (n *raftNode) pause(d time.Duration) {
	w := n.c.w
	w.Log("n%d pauses for %v", n.id, d)
	if !w.Now.Before(n.paused) {
		n.pausedAt = w.Now
	}
	n.paused = w.Now.Add(d)
	life := n.life
	w.At(n.paused, func() {
		if n.life != life || w.Now.Before(n.paused) {
			return
		}
		n.drainInbox()
		n.do(life, func() error { return n.replica.Step(n.clock(), raft.Tick{}) })
	})
}

// drainInbox runs the events that came during a pause.
func (n *raftNode) drainInbox() {
	todo := n.inbox
	n.inbox = nil
	for _, f := range todo {
		f()
	}
}

// kill ends the process, if it runs. The disk loses nothing.
func (n *raftNode) kill() {
	if n.up {
		n.crashWith(true, true)
	}
}

// crash terminates the process without warning, with or without a power failure. Unsynced data may
// be lost.
//
// A broker with partitions sometimes doesn't terminate until its next fetch; see lastFetch.
func (n *raftNode) crash() {
	r := n.c.w.Rand(fmt.Sprintf("disk %d", n.id))
	lossy, ok := true, true
	if n.c.data != nil && !n.doomed && r.IntN(3) == 0 {
		n.doomed = true
		return
	}
	n.doomed = false
	if n.c.data != nil {
		lossy, ok = n.c.data.crash(n)
	}
	if ok {
		n.crashWith(!lossy, r.IntN(2) == 0)
	}
}

// lastFetch terminates the process right after it has sent a fetch, which the network delays by up
// to eight seconds. By the time the fetch arrives, a new process with the same id may be running.
func (n *raftNode) lastFetch(k *conn) {
	w := n.c.w
	if n.c.calm && w.elapsed > n.c.cfg.Chaos+settled/2 {
		n.doomed = false // it has led all its partitions since the fault, and now it is too late
		return
	}
	r := w.Rand("last fetches")
	k.up.hold(time.Duration(r.Int64N(int64(8 * time.Second))))
	life := n.life
	w.After(0, func() {
		if !n.up || n.life != life {
			return
		}
		lossy, ok := n.c.data.crash(n)
		n.doomed = false
		if !ok {
			return
		}
		n.crashWith(!lossy, true)
		n.startAfter(upTo(r, 500*time.Millisecond))
	})
}

// crashWith terminates the process immediately. If lossless is true, the disk retains all data, as
// if only the process had been killed. power specifies whether the machine still has power.
func (n *raftNode) crashWith(lossless, power bool) {
	if n.powerless {
		lossless, n.powerless = false, false
	}
	n.c.w.Log("n%d crashes, lossless %v, with power %v", n.id, lossless, power)
	n.notePromises()
	n.endProcess(power)
	if !lossless {
		n.c.Stats["lossy crashes"]++
		n.lostEnds = true
	}
	if lossless {
		n.c.inspect(func() error {
			s, err := n.disk.OpenSyncer("")
			if err != nil {
				return err
			}
			return s.SyncAll()
		})
	}
	n.disk = n.disk.Crash(n.c.w.Rand(fmt.Sprintf("disk %d", n.id)))
}

// endProcess forgets the process. The caller decides what becomes of the disk.
func (n *raftNode) endProcess(power bool) {
	n.failing = false
	n.lostEnds = n.lostEnds || (n.broker != nil && n.broker.erasedKeptLogs())
	n.up, n.dark = false, !power
	n.c.net.ended(n.id, power)
	n.replica, n.broker = nil, nil
	n.role = raft.Status{}
}

// stop shuts the process down gracefully: it hands over its partitions, resigns from the quorum,
// waits for both to complete, and closes its files.
func (n *raftNode) stop() {
	w := n.c.w
	life := n.life
	if b := n.broker; b != nil && b.lifecycle.Epoch() < 0 {
		// The controller may have registered this process although the response was lost. The next
		// process then appears to have crashed, as in Kafka. In combination with a real crash, that
		// is more than the partitions have to survive.
		return
	}
	if b := n.broker; b != nil && b.lifecycle.State() < lifecycle.ShuttingDown {
		if b.lifecycle.State() != lifecycle.PendingControlledShutdown && b.prepareStop() {
			n.perform(life, func() {
				w.Log("n%d hands over its partitions", n.id)
				b.lifecycle.Stop(n.clock())
			})
		}
		w.After(20*time.Millisecond, func() {
			if n.up && n.life == life {
				n.stop()
			}
		})
		return
	}
	w.Log("n%d shuts down", n.id)
	n.do(life, func() error { return n.replica.Step(n.clock(), raft.Shutdown{Timeout: 2 * time.Second}) })
	var wait func()
	wait = func() {
		if n.life != life || !n.up {
			return
		}
		if !n.replica.Status().Stopped {
			w.After(50*time.Millisecond, wait)
			return
		}
		w.Log("n%d stops", n.id)
		n.c.Stats["clean stops"]++
		n.guard(n.replica.Close)
		if n.up && n.logDir != nil {
			n.guard(func() error { return n.logDir.Close(-1) })
		}
		if n.broker != nil {
			n.guard(n.broker.close)
		}
		n.up = false
		n.c.net.ended(n.id, true)
		n.replica, n.broker = nil, nil
		n.role = raft.Status{}
		if n.c.calm {
			n.start()
		}
	}
	w.After(0, wait)
}

func (n *raftNode) commit(b raftloop.Batch) {
	if n.broker != nil {
		defer n.broker.commit(b)
	}
	if b.BaseOffset != n.state.next {
		n.c.w.Fail("K4", "node %d was given a batch at %d where %d is next", n.id, b.BaseOffset, n.state.next)
		return
	}
	if hw := n.replica.Status().HighWatermark; b.LastOffset >= hw {
		n.c.w.Fail("K4", "node %d applies a batch up to %d, its high watermark is %d", n.id, b.LastOffset, hw)
	}
	if n.topics != nil {
		replay(n.topics, b)
	}
	if b.Control {
		for o := b.BaseOffset; o <= b.LastOffset; o++ {
			n.state = n.state.apply(o, b.Epoch, nil)
			n.c.applied(n, o, b.Epoch, nil)
		}
		return
	}
	for i, v := range b.Records {
		o := b.BaseOffset + int64(i)
		n.state = n.state.apply(o, b.Epoch, v)
		n.c.applied(n, o, b.Epoch, v)
	}
}

func (n *raftNode) load(s *raftloop.SnapshotReader) error {
	n.c.w.Log("n%d loads snapshot %v", n.id, s.ID)
	var values [][]byte
	for {
		b, ok, err := s.Next()
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		for _, v := range b.Records {
			values = append(values, slices.Clone(v))
		}
	}
	if n.topics != nil {
		return n.loadImage(s, values)
	}
	content := slices.Concat(values...)
	if len(content) < 16 {
		return fmt.Errorf("snapshot %v has %d bytes", s.ID, len(content))
	}
	n.state = machine{kafka.Offset(binary.BigEndian.Uint64(content)), binary.BigEndian.Uint64(content[8:])}
	n.c.loaded(n, s)
	return nil
}

func (n *raftNode) leader(l raftloop.LeaderChange) {
	n.c.w.Log("n%d told: leader %d of epoch %d, local %v", n.id, l.Leader, l.Epoch, l.Local)
	n.active, n.activeIn = l.Local, l.Epoch
	if n.broker != nil {
		n.broker.leader(l)
	}
	if l.Local {
		n.c.claimed(n, l.Epoch)
	}
}

// snapshotRecords returns the content of a snapshot of the present state.
func (n *raftNode) snapshotRecords() [][]byte {
	if n.topics != nil {
		return n.imageRecords()
	}
	state := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(n.state.next)), n.state.sum)
	// Make the snapshot so long that it takes several FetchSnapshot requests.
	return [][]byte{state, make([]byte, 300), make([]byte, 2000)}
}

func (n *raftNode) snapshotDue(id kafka.OffsetAndEpoch, last time.Time, reason string) {
	if reason == "older metadata is damaged" {
		n.c.Stats["snapshots for repairs"]++
	}
	values, life := n.snapshotRecords(), n.life
	if s := n.replica.Status(); s.LogEnd > s.HighWatermark {
		above := kafka.OffsetAndEpoch{Offset: s.LogEnd, Epoch: s.LogEndEpoch}
		if _, err := n.replica.CreateSnapshot(above, last); err == nil {
			n.c.w.Fail("K7", "node %d begins snapshot %v above its high watermark %d", n.id, above, s.HighWatermark)
		}
	}
	n.c.w.After(time.Duration(n.c.w.Rand("snapshot").IntN(100))*time.Millisecond, func() {
		n.do(life, func() error {
			w, err := n.replica.CreateSnapshot(id, last)
			if errors.Is(err, raftloop.ErrSnapshotExists) {
				return nil
			}
			if err != nil {
				return err
			}
			if err := w.Append(values...); err != nil {
				return err
			}
			if err := w.Freeze(); err != nil {
				return err
			}
			n.c.w.Log("n%d wrote snapshot %v", n.id, id)
			return n.replica.SnapshotCreated(n.clock(), id)
		})
	})
}
