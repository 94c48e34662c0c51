package sim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// RaftCluster is a metadata quorum and its observers.
type RaftCluster struct {
	w        *World
	name     string // sets a second cluster apart: it precedes the names of its faults
	cfg      RaftConfig
	net      *Net
	nodes    []*raftNode // in the order of their ids; the first cfg.Voters are the voters at the start
	static   raft.VoterSet
	calm     bool      // the faults have ended
	operated time.Time // the last step of callOperator, which comes after the clients have ended
	change   string    // why the last change of the voters has not succeeded; empty if it has
	logger   *slog.Logger
	// inspecting is set while the simulator itself uses a disk.
	inspecting bool
	// epilogue, if not nil, goes on after the final checks.
	epilogue func() error

	data     *partitions // nil if the run has only a quorum
	proposed uint64
	created  []creation // only with cfg.Topics
	checks   []raftCheck
	logs     *logCheck
	commit   *commitCheck
	election *electionCheck
	voters   *votersCheck
	quorum   *quorumCheck
	// Stats counts the events of the run by name. The tests fail if an event doesn't occur with any
	// seed.
	Stats map[string]int
}

// raftCheck is a family of invariants; see check_*.go. Its methods are called when the events
// happen.
type raftCheck interface {
	// observe is called after every step of n.
	observe(n *raftNode, s *raft.Status)
	// applied is called when a record has reached n's state machine.
	applied(n *raftNode, offset kafka.Offset, epoch kafka.LeaderEpoch, value []byte)
	// loaded is called when a snapshot has reached n's state machine.
	loaded(n *raftNode, s *raftloop.SnapshotReader)
	// truncated is called before n truncates its log.
	truncated(n *raftNode, end kafka.Offset)
	// claimed is called when n's controller takes over.
	claimed(n *raftNode, epoch kafka.LeaderEpoch)
	// message is called when node to responds to a request from node from.
	message(from, to kafka.BrokerID, req kmsg.Request, resp kmsg.Response)
	// answered is called when the response reaches n, which sent the request at the time sent. resp
	// is nil if the request failed.
	answered(n *raftNode, by kafka.BrokerID, sent time.Time, req kmsg.Request, resp kmsg.Response)
	// end is called at the end of the run.
	end()
}

// noCheck is embedded by checks that need only some of the methods.
type noCheck struct{ c *RaftCluster }

func (noCheck) observe(*raftNode, *raft.Status)                                            {}
func (noCheck) applied(*raftNode, kafka.Offset, kafka.LeaderEpoch, []byte)                 {}
func (noCheck) loaded(*raftNode, *raftloop.SnapshotReader)                                 {}
func (noCheck) truncated(*raftNode, kafka.Offset)                                          {}
func (noCheck) claimed(*raftNode, kafka.LeaderEpoch)                                       {}
func (noCheck) message(kafka.BrokerID, kafka.BrokerID, kmsg.Request, kmsg.Response)        {}
func (noCheck) answered(*raftNode, kafka.BrokerID, time.Time, kmsg.Request, kmsg.Response) {}
func (noCheck) end()                                                                       {}

// NewRaftCluster returns a cluster with formatted disks and without running nodes.
func NewRaftCluster(w *World, cfg RaftConfig, logger *slog.Logger) *RaftCluster {
	c := &RaftCluster{w: w, cfg: cfg, logger: logger, Stats: make(map[string]int)}
	c.net = NewNet(w, cfg.Net, c.Stats)
	c.net.sending = func(k *conn, key int16) {
		if n := c.node(k.client.from); n != nil && n.doomed && key == int16(kmsg.Fetch) && k.client.listener == brokerListener {
			n.lastFetch(k)
		}
	}
	c.net.received = c.received
	for i := range cfg.Voters + cfg.Observers {
		n := &raftNode{c: c, id: cfg.IDOffset + kafka.BrokerID(i+1), disk: memfs.New(), old: cfg.OldNodes}
		n.dir[0], n.dir[15] = 0xd0, byte(i+1)
		// In a dynamic quorum, an observer may become a voter.
		n.canVote = i < cfg.Voters || cfg.Dynamic
		if cfg.ClockOffset > 0 {
			n.offset = time.Duration(w.Rand("clocks").Int64N(int64(2*cfg.ClockOffset))) - cfg.ClockOffset
		}
		if cfg.ClockDrift > 0 {
			n.drift = time.Duration(w.Rand("clocks").IntN(2*cfg.ClockDrift+1) - cfg.ClockDrift)
			c.Stats["drifting clocks"]++
		}
		c.nodes = append(c.nodes, n)
		c.net.hosts[n.id] = n
		c.net.strict[n.id] = cfg.Strict&(1<<i) != 0
	}
	for _, n := range c.nodes[:cfg.Voters] {
		c.static = c.static.With(n.voter())
	}
	for _, n := range c.nodes {
		c.format(n)
	}
	c.logs, c.commit, c.voters, c.quorum = newLogCheck(c), newCommitCheck(c), newVotersCheck(c), newQuorumCheck(c)
	c.election = newElectionCheck(c)
	c.checks = []raftCheck{c.election, c.logs, c.commit, newSnapshotCheck(c), c.voters, newPreVoteCheck(c), newPeerCheck(c), c.quorum, newProgressCheck(c)}
	return c
}

// received implements Net.received.
func (c *RaftCluster) received(s *serverConn, r *rpc.Request, made time.Time) func([]byte) {
	n, from := c.node(s.k.client.to), s.k.client.from
	n.asker = from
	switch {
	case n.broker == nil:
		return nil
	case r.Key == int16(kmsg.Produce):
		return n.broker.checkCutOff(r)
	case from >= outside:
		return nil
	}
	var q wire.FetchRequest
	// A voter that has lost its log fetches without its id.
	fetch := r.Key == int16(kmsg.Fetch) && q.Decode(r.Body, r.Version, nil) && q.ReplicaID >= 0
	if key := kmsg.Key(r.Key); fetch || key == kmsg.BrokerHeartbeat || key == kmsg.Vote || key == kmsg.BeginQuorumEpoch {
		n.broker.hearRequest(s, key, made)
	}
	if !fetch || s.info.Controller {
		return nil
	}
	if b := n.broker.image.Broker(from); b == nil || q.ReplicaEpoch < 0 || q.ReplicaEpoch >= b.Epoch {
		return c.data.checkLeaderEpochs(n.broker, &q, r.Version)
	}
	return func(body []byte) { c.data.fetched(r, body) }
}

// format prepares a disk as kafka-storage does. In a dynamic quorum, the bootstrap checkpoint
// contains the voters.
func (c *RaftCluster) format(n *raftNode) {
	must(n.disk.MkdirAll(metadataDir))
	if c.cfg.Dynamic && c.static.Contains(n.key()) {
		must(raftloop.FormatBootstrap(n.disk, metadataDir, start, c.static, 1))
	} else if c.cfg.Storage {
		must(vfs.WriteFileAtomic(n.disk, "data", raftloop.BootstrapFile, nil)) // only its name is read
	}
	must(errors.Join(n.disk.SyncDir(""), n.disk.SyncDir("data")))
}

// id returns the ID by which brokers, controllers and clients know the cluster.
func (c *RaftCluster) id() string { return c.name + clusterID }

func (c *RaftCluster) String() string {
	if c.data == nil {
		return c.cfg.String()
	}
	return fmt.Sprintf("%v, data %+v", c.cfg, c.data.cfg)
}

func (c *RaftCluster) node(id kafka.BrokerID) *raftNode {
	id -= c.cfg.IDOffset
	if id < 1 || int(id) > len(c.nodes) {
		return nil
	}
	return c.nodes[id-1]
}

func (c *RaftCluster) send(n *raftNode, life int, s raft.Send) {
	id, err := strconv.Atoi(strings.TrimPrefix(s.To.Host, "node"))
	must(err)
	to := kafka.BrokerID(id)
	if c.w.Trace != nil {
		c.w.Log("n%d>n%d %s", n.id, to, requestText(s.Msg))
	}
	c.voters.sending(n, s.Msg)
	if p := c.net.cfg.Repeat; p > 0 && c.w.Rand("repeats").Float64() < p {
		c.repeat(n, to, s)
	}
	sent, sentByClock := c.w.Now, n.clock()
	n.client(to, forQuorum, controllerListener).request(s.Msg, raft.MinVersion(s.Msg), s.Timeout, func(m kmsg.Response, err error) {
		if m != nil && c.w.Trace != nil {
			c.w.Log("n%d<n%d %s", n.id, to, describeResponse(m))
		}
		if errors.Is(err, errRefused) && (c.data == nil || n.silence() > 0) {
			err = fmt.Errorf("%w: %w", raft.ErrRefused, err)
		}
		n.do(life, func() error {
			for _, k := range c.checks {
				k.answered(n, to, sent, s.Msg, m)
			}
			if n.broker != nil {
				n.broker.answered(liveness.KindOf(m), to, sentByClock, err)
			}
			return n.replica.Answered(n.clock(), s.Corr, m, err)
		})
	})
}

// repeat sends a request again up to four seconds later. Nobody reads the response.
func (c *RaftCluster) repeat(n *raftNode, to kafka.BrokerID, s raft.Send) {
	k := &client{n: c.net, from: n.id, to: to, listener: controllerListener, inFlight: 1, old: n.old}
	c.w.After(upTo(c.w.Rand("repeats"), 4*time.Second), func() {
		c.w.Log("n%d>n%d again: %s", n.id, to, requestText(s.Msg))
		k.request(s.Msg, raft.MinVersion(s.Msg), s.Timeout, func(_ kmsg.Response, err error) {
			if err == nil {
				c.Stats["requests repeated"]++
			}
			k.leave()
		})
	})
}

func (c *RaftCluster) observe(n *raftNode) {
	n.observed = n.replica.Status()
	s := &n.observed
	if s.Role != n.role.Role || s.Epoch != n.role.Epoch || s.Leader != n.role.Leader {
		c.w.Log("n%d is %v in epoch %d, leader %d, log %d..%d, hw %d", n.id, s.Role, s.Epoch, s.Leader, s.LogStart, s.LogEnd, s.HighWatermark)
		if s.Role == raft.Leader && n.role.Role != raft.Leader {
			c.Stats["elections"]++
			if slices.ContainsFunc(c.nodes[:c.cfg.Voters], func(m *raftNode) bool { return m.old != n.old }) {
				c.Stats["elections with mixed versions"]++
			}
		}
		if s.Role == raft.Resigned && n.role.Role == raft.Leader {
			c.Stats["resignations"]++
		}
	}
	if n.forgot && !s.CatchingUp && !s.TornLog && s.HighWatermark >= n.regain {
		c.Stats["caught up"]++
		n.forgot, n.emptied = false, false
	}
	for _, k := range c.checks {
		k.observe(n, s)
	}
	n.role, n.known = *s, s.Voters
}

func (c *RaftCluster) applied(n *raftNode, offset kafka.Offset, epoch kafka.LeaderEpoch, value []byte) {
	for _, k := range c.checks {
		k.applied(n, offset, epoch, value)
	}
	c.Stats["applied"]++
}

func (c *RaftCluster) loaded(n *raftNode, s *raftloop.SnapshotReader) {
	c.Stats["snapshots loaded"]++
	for _, k := range c.checks {
		k.loaded(n, s)
	}
}

func (c *RaftCluster) truncated(n *raftNode, end kafka.Offset) {
	c.Stats["truncations"]++
	c.w.Log("n%d truncates to %d", n.id, end)
	for _, k := range c.checks {
		k.truncated(n, end)
	}
}

func (c *RaftCluster) claimed(n *raftNode, epoch kafka.LeaderEpoch) {
	for _, k := range c.checks {
		k.claimed(n, epoch)
	}
}

// leader returns the running leader with the highest epoch, or nil.
func (c *RaftCluster) leader() *raftNode {
	var best *raftNode
	for _, n := range c.nodes {
		if n.up && n.role.Role == raft.Leader && (best == nil || n.role.Epoch > best.role.Epoch) {
			best = n
		}
	}
	return best
}

// Run runs the cluster through its faults, heals it, and performs the final checks.
func (c *RaftCluster) Run() error {
	if c.data == nil {
		return c.run()
	}
	defer c.w.endTasks()
	err := c.run()
	if err == nil && c.w.abandoned && !c.data.copies { // an epilogue follows all checks
		return c.w.checkAbandoned(c.data.checkSafety)
	}
	return err
}

func (c *RaftCluster) run() error {
	w := c.w
	for _, n := range c.nodes {
		n.startAfter(upTo(w.Rand("start"), time.Second))
	}
	end := w.Now.Add(c.cfg.Chaos)
	if c.data != nil {
		c.data.workload(end.Add(c.cfg.Heal - 15*time.Second))
	} else {
		c.workload(end.Add(c.cfg.Heal - 5*time.Second))
	}
	c.faults(end)
	if err := w.Run(end); err != nil || w.abandoned {
		return err
	}
	c.heal()
	if c.cfg.ReconfigureEvery > 0 {
		w.After(settled, c.lastChange)
	}
	if err := c.runHealed(end.Add(c.cfg.Heal)); err != nil || w.abandoned {
		return err
	}
	repaired := c.data != nil && c.data.repaired() // that may take longer, and change the metadata
	inFlight := func(n *raftNode) bool { return c.leader() != nil && n.state.next < c.leader().role.LogEnd }
	for i := 0; i < 2 && repaired && c.data.losesFiles() && slices.ContainsFunc(c.nodes, inFlight); i++ {
		_ = w.Run(w.Now.Add(1500 * time.Millisecond)) // a late repair, or the election after it
	}
	for _, k := range c.checks {
		k.end()
	}
	if repaired && w.failed == nil {
		c.data.converged(c.data.cfg.Partitions)
		if v := c.data.unserved(); v != nil {
			w.failWith(v)
		}
		c.data.once()
		c.data.txns.whole(c.data)
		c.data.anomalies()
	}
	if v := w.Failed(); v != nil {
		return v
	}
	if c.epilogue != nil && !w.abandoned {
		return c.epilogue()
	}
	return nil
}

// runHealed runs until end. In a brief run, the clients stop once the cluster has recovered, and
// the run ends once it is at rest.
func (c *RaftCluster) runHealed(end time.Time) error {
	w, d := c.w, c.data
	if !c.cfg.Brief {
		return w.Run(end)
	}
	err := w.Run(w.Now.Add(longestFault))
	for err == nil && !w.abandoned && w.Now.Before(end) {
		before := d.newest
		err = w.Run(w.Now.Add(time.Second))
		switch {
		case err != nil || w.abandoned || d.newest != before:
		case w.Now.Before(d.until) && d.recovered():
			d.until = w.Now
		case w.Now.After(d.until) && d.atRest() && d.recovered():
			return nil
		}
	}
	return err
}

// heal ends all faults.
func (c *RaftCluster) heal() {
	w := c.w
	w.Log("healed")
	c.calm = true
	c.net.Heal()
	for _, n := range c.nodes {
		if n.paused.After(w.Now) {
			n.paused = w.Now
		}
		if !n.up {
			n.start()
		} else {
			n.drainInbox()
		}
	}
}

// workload proposes records to every node that believes it is the leader. The records of a deposed
// leader must not be committed.
func (c *RaftCluster) workload(until time.Time) {
	r := c.w.Rand("workload")
	var next func()
	next = func() {
		if c.w.Now.After(until) {
			return
		}
		for _, n := range c.nodes {
			if !n.up || n.role.Role != raft.Leader {
				continue
			}
			epoch := n.role.Epoch
			if c.cfg.Topics {
				n.do(n.life, func() error { return n.createTopic(epoch) })
				continue
			}
			var records [][]byte
			for range 1 + r.IntN(3) {
				c.proposed++
				v := binary.BigEndian.AppendUint64(nil, c.proposed)
				records = append(records, append(v, make([]byte, r.IntN(c.cfg.RecordSize))...))
			}
			if c.w.Rand("oversized").IntN(300) == 0 {
				records = append(records, oversized()) // the leader must refuse it
			}
			n.do(n.life, func() error {
				last, err := n.replica.Propose(n.clock(), epoch, records)
				if err != nil {
					return nil // the node no longer leads
				}
				c.w.Log("n%d proposes up to %d", n.id, last)
				return n.replica.Step(n.clock(), raft.Tick{})
			})
		}
		c.w.After(time.Duration(r.Int64N(int64(2*c.cfg.ProposeEvery)))+time.Millisecond, next)
	}
	c.w.After(c.cfg.ProposeEvery, next)
	if c.cfg.ReconfigureEvery > 0 {
		c.reconfigurations(until.Add(-20 * time.Second))
	}
	if c.cfg.UpgradeEvery > 0 {
		c.upgrades(until)
	}
}

// administrator returns a client outside of the cluster, with its own connection.
func (c *RaftCluster) administrator(to kafka.BrokerID) *client {
	return &client{n: c.net, from: outside, to: to, listener: controllerListener, inFlight: 1}
}

// outside is the machine id of administrators. Producers use the ids after it.
const outside = 200

// upgrades raises the kraft.version of a static quorum. The leader rejects the new version until
// all voters have reported to it.
func (c *RaftCluster) upgrades(until time.Time) {
	r := c.w.Rand("upgrade")
	c.every(r.Int64N, c.cfg.UpgradeEvery, until, func() {
		l := c.leader()
		if l == nil || l.old || l.role.KRaftVersion > 0 {
			return
		}
		epoch := l.role.Epoch
		l.do(l.life, func() error {
			last, err := l.replica.UpgradeKRaftVersion(l.clock(), epoch, 1)
			if err != nil || last < 0 {
				// Not all voters have reported yet, the node is no longer the leader, or the
				// version has already been raised.
				return nil
			}
			c.w.Log("n%d raises kraft.version at %d", l.id, last)
			return l.replica.Step(l.clock(), raft.Tick{})
		})
	})
}

// oversized returns a record that no batch may contain.
var oversized = sync.OnceValue(func() []byte { return make([]byte, largestBatch) })

// every calls f at random times until the given time, on average once per period.
func (c *RaftCluster) every(random func(int64) int64, period time.Duration, until time.Time, f func()) {
	var next func()
	next = func() {
		if c.w.Now.After(until) || c.w.failed != nil {
			return
		}
		f()
		c.w.After(time.Duration(random(int64(2*period)))+time.Millisecond, next)
	}
	c.w.After(time.Duration(random(int64(2*period)))+time.Millisecond, next)
}

func requestText(m kmsg.Request) string {
	switch m := m.(type) {
	case *kmsg.VoteRequest:
		p := m.Topics[0].Partitions[0]
		return fmt.Sprintf("Vote epoch=%d log=(%d,%d) pre=%v", p.CandidateEpoch, p.LastOffset, p.LastOffsetEpoch, p.PreVote)
	case *kmsg.BeginQuorumEpochRequest:
		return fmt.Sprintf("BeginQuorumEpoch epoch=%d", m.Topics[0].Partitions[0].LeaderEpoch)
	case *kmsg.EndQuorumEpochRequest:
		return fmt.Sprintf("EndQuorumEpoch epoch=%d", m.Topics[0].Partitions[0].LeaderEpoch)
	case *kmsg.FetchRequest:
		p := m.Topics[0].Partitions[0]
		return fmt.Sprintf("Fetch epoch=%d at=(%d,%d) hw=%d", p.CurrentLeaderEpoch, p.FetchOffset, p.LastFetchedEpoch, p.HighWatermark)
	case *kmsg.FetchSnapshotRequest:
		p := m.Topics[0].Partitions[0]
		return fmt.Sprintf("FetchSnapshot epoch=%d id=(%d,%d) position=%d", p.CurrentLeaderEpoch, p.SnapshotID.EndOffset, p.SnapshotID.Epoch, p.Position)
	}
	return fmt.Sprintf("%T", m)
}

func describeResponse(m kmsg.Response) string {
	switch m := m.(type) {
	case *kmsg.VoteResponse:
		if len(m.Topics) == 1 {
			p := m.Topics[0].Partitions[0]
			return fmt.Sprintf("Vote err=%d epoch=%d leader=%d granted=%v", p.ErrorCode, p.LeaderEpoch, p.LeaderID, p.VoteGranted)
		}
	case *kmsg.FetchResponse:
		if len(m.Topics) == 1 {
			p := m.Topics[0].Partitions[0]
			return fmt.Sprintf("Fetch err=%d epoch=%d leader=%d hw=%d bytes=%d diverging=%v snapshot=%v", p.ErrorCode, p.CurrentLeader.LeaderEpoch, p.CurrentLeader.LeaderID,
				p.HighWatermark, len(p.RecordBatches), p.DivergingEpoch.EndOffset, p.SnapshotID.EndOffset)
		}
	case *kmsg.FetchSnapshotResponse:
		if len(m.Topics) == 1 {
			p := m.Topics[0].Partitions[0]
			return fmt.Sprintf("FetchSnapshot err=%d epoch=%d position=%d bytes=%d size=%d", p.ErrorCode, p.CurrentLeader.LeaderEpoch, p.Position, len(p.Bytes), p.Size)
		}
	}
	return fmt.Sprintf("%T", m)
}
