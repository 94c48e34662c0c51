package raftloop

// This test has one entry for each row about the metadata log in
// docs/contributors/internals/deletions.md. It cuts the power after every disk call of the action
// and starts again.

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// metadataNode is node 1 with its metadata log on an in-memory disk.
type metadataNode struct {
	r    *Replica
	dir  *storage.Dir
	now  time.Time
	sent []raft.Send
	seen []string // the records that were delivered
}

// startMetadata starts node 1, which leads if there is one voter and follows if there are three.
// Every snapshot but the newest counts as too old.
func startMetadata(fsys *memfs.FS, voters int) (*metadataNode, error) {
	n := &metadataNode{now: time.UnixMilli(1_000_000)}
	var set raft.VoterSet
	for id := range kafka.BrokerID(voters) {
		set = set.With(raft.Voter{Key: raft.ReplicaKey{ID: id + 1}, Endpoints: []raft.Endpoint{{Listener: "CONTROLLER", Host: "h", Port: uint16(id + 1)}}})
	}
	o := Options{
		NodeID: 1, ClusterID: "cluster", FS: fsys, MetadataLogDir: "data", Controller: true, ControllerListener: "CONTROLLER",
		QuorumVoters: set, Rand: rand.New(rand.NewPCG(1, 2)), MetadataLogSegmentBytes: 400, MetadataMaxRetention: time.Second,
	}
	d, err := storage.OpenDir("data", storage.Options{FS: fsys, Files: storage.NewFiles(fsys, 64)})
	if err != nil {
		return nil, err
	}
	n.dir = d
	o.OpenLog = func(_ string, recoveryPoint kafka.Offset) (Log, error) {
		l, _, err := OpenStorageLog(d, &o, recoveryPoint, n.now)
		return l, err
	}
	if err := d.Begin(); err != nil {
		return nil, err
	}
	if n.r, err = OpenReplica(o, n.now, func(s raft.Send) { n.sent = append(n.sent, s) }); err != nil {
		return nil, err
	}
	n.r.Register(Callbacks{
		Commit: func(b Batch) { n.take(b) },
		Snapshot: func(s *SnapshotReader) error {
			n.seen = nil
			for {
				b, ok, err := s.Next()
				if err != nil || !ok {
					return err
				}
				n.take(b)
			}
		},
	})
	return n, n.deliver()
}

func (n *metadataNode) take(b Batch) {
	for _, v := range b.Records {
		n.seen = append(n.seen, string(v))
	}
}

func (n *metadataNode) deliver() error {
	for n.r.HasUndelivered() {
		if err := n.r.Deliver(n.now); err != nil {
			return err
		}
	}
	return nil
}

func (n *metadataNode) stop() error { return errors.Join(n.r.Close(), n.dir.Abandon()) }

// propose commits records as the only voter.
func (n *metadataNode) propose(from, to int) error {
	for i := from; i < to; i++ {
		n.now = n.now.Add(time.Second)
		if _, err := n.r.Propose(n.now, n.r.Status().Epoch, [][]byte{fmt.Appendf(nil, "record %d", i)}); err != nil {
			return err
		}
		n.now = n.now.Add(time.Second)
		if err := errors.Join(n.r.Step(n.now, raft.Tick{}), n.deliver()); err != nil {
			return err
		}
	}
	return nil
}

// snapshot writes a snapshot of everything delivered so far.
func (n *metadataNode) snapshot() error {
	id := kafka.OffsetAndEpoch{Offset: n.r.delivered, Epoch: n.r.Status().Epoch}
	w, err := n.r.CreateSnapshot(id, n.now)
	if err != nil {
		return err
	}
	for _, v := range n.seen {
		if err := w.Append([]byte(v)); err != nil {
			return err
		}
	}
	if err := w.Freeze(); err != nil {
		return err
	}
	return n.r.SnapshotCreated(n.now, id)
}

// follow lets node 2 lead in an epoch.
func (n *metadataNode) follow(epoch int32) error {
	m := kmsg.NewPtrBeginQuorumEpochRequest()
	m.Version, m.VoterID = 1, 1
	p := kmsg.NewBeginQuorumEpochRequestTopicPartition()
	p.LeaderID, p.LeaderEpoch = 2, epoch
	m.Topics = []kmsg.BeginQuorumEpochRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.BeginQuorumEpochRequestTopicPartition{p}}}
	m.LeaderEndpoints = []kmsg.BeginQuorumEpochRequestLeaderEndpoint{{Name: "CONTROLLER", Host: "h", Port: 2}}
	n.sent = nil
	return n.r.Handle(n.now, "CONTROLLER", m, func(kmsg.Response) {})
}

// fetched responds to the Fetch that the node has sent to its leader.
func (n *metadataNode) fetched(edit func(*kmsg.FetchResponseTopicPartition)) error {
	s := n.sent[len(n.sent)-1]
	q := s.Msg.(*kmsg.FetchRequest)
	p := kmsg.NewFetchResponseTopicPartition()
	p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = int32(s.To.ID), q.Topics[0].Partitions[0].CurrentLeaderEpoch
	edit(&p)
	m := q.ResponseKind().(*kmsg.FetchResponse)
	m.Topics = []kmsg.FetchResponseTopic{{TopicID: kafka.MetadataTopic, Partitions: []kmsg.FetchResponseTopicPartition{p}}}
	if err := n.r.Answered(n.now, s.Corr, m, nil); err != nil || !n.r.Comparing() {
		return err
	}
	return n.fetched(func(p *kmsg.FetchResponseTopicPartition) { p.RecordBatches = n.r.fetches[s.Corr].own })
}

// snapshotFetched responds to the FetchSnapshot that the node has sent to its leader.
func (n *metadataNode) snapshotFetched(content []byte) error {
	s := n.sent[len(n.sent)-1]
	q := s.Msg.(*kmsg.FetchSnapshotRequest)
	asked := &q.Topics[0].Partitions[0]
	p := kmsg.NewFetchSnapshotResponseTopicPartition()
	p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = int32(s.To.ID), asked.CurrentLeaderEpoch
	p.SnapshotID.EndOffset, p.SnapshotID.Epoch = asked.SnapshotID.EndOffset, asked.SnapshotID.Epoch
	p.Size, p.Bytes = int64(len(content)), content
	m := q.ResponseKind().(*kmsg.FetchSnapshotResponse)
	m.Topics = []kmsg.FetchSnapshotResponseTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.FetchSnapshotResponseTopicPartition{p}}}
	return n.r.Answered(n.now, s.Corr, m, nil)
}

func (n *metadataNode) names(t *testing.T, fsys *memfs.FS) (out []string) {
	t.Helper()
	entries, err := fsys.List(n.r.dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

// deletion is the test of one row.
type deletion struct {
	voters  int
	prepare func(n *metadataNode) error
	act     func(n *metadataNode) error
	// check verifies the node after a restart. done is set if the power was cut after the action
	// had completed.
	check func(t *testing.T, n *metadataNode, fsys *memfs.FS, done bool)
}

// prepared returns a disk on which everything is synced.
func (d deletion) prepared(t *testing.T) *memfs.FS {
	t.Helper()
	fsys := memfs.New()
	err := fsys.MkdirAll("data")
	if err == nil {
		var n *metadataNode
		if n, err = startMetadata(fsys, d.voters); err == nil {
			err = errors.Join(d.prepare(n), n.stop())
		}
	}
	s, serr := fsys.OpenSyncer(".")
	if err = errors.Join(err, serr); err == nil {
		err = errors.Join(s.SyncAll(), s.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return fsys
}

func (d deletion) run(t *testing.T) {
	for cut := 0; ; cut++ {
		fsys := d.prepared(t)
		fsys.FailPowerAfter(cut)
		n, err := startMetadata(fsys, d.voters)
		if err == nil {
			err = d.act(n)
		}
		if err != nil && !errors.Is(err, memfs.ErrPowerFailure) {
			t.Fatalf("cut after %d calls: %v", cut, err)
		}
		done := err == nil
		for outcome := range uint64(6) {
			after := fsys.Crash(rand.New(rand.NewPCG(outcome, uint64(cut))))
			n, err := startMetadata(after, d.voters)
			if err != nil {
				t.Fatalf("cut after %d calls, outcome %d: %v", cut, outcome, err)
			}
			d.check(t, n, after, done)
			if t.Failed() {
				t.Fatalf("cut after %d calls, outcome %d: %q", cut, outcome, n.names(t, after))
			}
		}
		if done {
			return
		}
	}
}

// rewindTo returns an action that stops the node, and rewinds its log.
func rewindTo(offset kafka.Offset) func(*metadataNode) error {
	return func(n *metadataNode) error {
		w := Rewind{From: n.r.log.EndOffset(), To: offset}
		if err := n.stop(); err != nil {
			return err
		}
		_, err := Stored{FS: n.r.opt.FS, LogDir: "data"}.Rewind(w, [16]byte{}, n.now)
		return err
	}
}

func TestDeletions(t *testing.T) {
	var want []string
	for i := range 30 {
		want = append(want, fmt.Sprintf("record %d", i))
	}
	snapshots := func(n *metadataNode) error {
		return errors.Join(n.propose(0, 10), n.snapshot(), n.propose(10, 20), n.snapshot(), n.propose(20, 30))
	}
	all := func(t *testing.T, n *metadataNode) {
		t.Helper()
		if !slices.Equal(n.seen, want) {
			t.Errorf("the records are %q", n.seen)
		}
	}
	// copied has five batches from the leader, the first two of which are committed.
	copied := func(n *metadataNode) error {
		var records []byte
		for i := range int64(5) {
			b, err := build(nil, &raft.Append{BaseOffset: i, LastOffset: i, Epoch: 1, Timestamp: n.now, Records: [][]byte{[]byte(want[i])}})
			if err != nil {
				return err
			}
			records = append(records, b...)
		}
		return errors.Join(n.follow(1), n.fetched(func(p *kmsg.FetchResponseTopicPartition) { p.RecordBatches, p.HighWatermark = records, 2 }))
	}
	// leaderSnapshot is a snapshot at offset 20 as a leader sends it.
	id := kafka.OffsetAndEpoch{Offset: 20, Epoch: 2}
	leader := memfs.New()
	w, err := CreateSnapshot(leader, ".", id, time.UnixMilli(0), raft.VoterSet{}, 0)
	for _, v := range want[:20] {
		err = errors.Join(err, w.Append([]byte(v)))
	}
	leaderSnapshot, rerr := []byte(nil), errors.Join(err, w.Freeze())
	if rerr == nil {
		leaderSnapshot, rerr = leader.ReadFile("./"+SnapshotName(id), 1<<20)
	}
	if rerr != nil {
		t.Fatal(rerr)
	}
	load := func(content []byte) func(n *metadataNode) error {
		return func(n *metadataNode) error {
			if err := n.follow(2); err != nil {
				return err
			}
			if err := n.fetched(func(p *kmsg.FetchResponseTopicPartition) {
				p.SnapshotID.EndOffset, p.SnapshotID.Epoch = id.Offset, int32(id.Epoch)
			}); err != nil {
				return err
			}
			return n.snapshotFetched(content)
		}
	}
	ends := func(t *testing.T, n *metadataNode, start, end kafka.Offset) bool {
		t.Helper()
		return n.r.log.StartOffset() == start && n.r.log.EndOffset() == end
	}
	damaged := slices.Clone(leaderSnapshot)
	damaged[len(damaged)/2] ^= 1
	rows := map[string][]deletion{
		"Old snapshots, and the log below the next snapshot, are deleted.": {{
			voters: 1, prepare: snapshots,
			act: func(n *metadataNode) error {
				n.now = n.now.Add(time.Hour)
				return n.r.Step(n.now, raft.Tick{})
			},
			check: func(t *testing.T, n *metadataNode, _ *memfs.FS, done bool) {
				all(t, n)
				if start := n.r.log.StartOffset(); len(n.r.snapshots) == 0 || (done && (len(n.r.snapshots) > 1 || start == 0)) {
					t.Errorf("snapshots %v, and the log begins at %d", n.r.snapshots, start)
				}
			},
		}, {
			// There is no newer snapshot.
			voters: 1, prepare: func(n *metadataNode) error { return errors.Join(n.propose(0, 20), n.snapshot(), n.propose(20, 30)) },
			act: func(n *metadataNode) error {
				n.now = n.now.Add(time.Hour)
				return n.r.Step(n.now, raft.Tick{})
			},
			check: func(t *testing.T, n *metadataNode, _ *memfs.FS, _ bool) {
				all(t, n)
				if start := n.r.log.StartOffset(); len(n.r.snapshots) != 1 || start != 0 {
					t.Errorf("snapshots %v, and the log begins at %d", n.r.snapshots, start)
				}
			},
		}},
		"A snapshot from the leader replaces the log.": {{
			voters: 3, prepare: copied, act: load(leaderSnapshot),
			check: func(t *testing.T, n *metadataNode, _ *memfs.FS, done bool) {
				_, has := n.r.LatestSnapshot()
				if (!ends(t, n, 20, 20) && (done || has || !ends(t, n, 0, 5))) || (has && !ends(t, n, 20, 20)) {
					t.Errorf("snapshot %v, and the log has %d to %d", has, n.r.log.StartOffset(), n.r.log.EndOffset())
				}
			},
		}, {
			voters: 3, prepare: copied, act: load(damaged),
			check: func(t *testing.T, n *metadataNode, _ *memfs.FS, _ bool) {
				if _, has := n.r.LatestSnapshot(); has || !ends(t, n, 0, 5) {
					t.Errorf("damaged snapshot %v, and the log has %d to %d", has, n.r.log.StartOffset(), n.r.log.EndOffset())
				}
			},
		}},
		"The log and the snapshots below the newest snapshot are deleted early.": {{
			voters: 1, prepare: func(n *metadataNode) error {
				n.r.cleanAt = n.now.Add(time.Hour)
				return errors.Join(snapshots(n), n.r.opt.FS.(*memfs.FS).FlipBit(n.r.dir+"/00000000000000000000.log", 8*70))
			},
			act: func(n *metadataNode) (err error) {
				n.r.opt.ScrubInterval, n.r.cleanAt = time.Second, n.now.Add(time.Hour)
				for i := 0; i < 6 && err == nil; i++ {
					n.now = n.now.Add(time.Second)
					if err = n.r.Step(n.now, raft.Tick{}); err == nil && i == 3 {
						err = n.snapshot()
					}
				}
				_, cut := n.r.opt.FS.List("data")
				if err == nil {
					err = cut // a failure to keep the bytes is only logged
				}
				return err
			},
			check: func(t *testing.T, n *metadataNode, fsys *memfs.FS, done bool) {
				all(t, n)
				names := n.names(t, fsys)
				kept := slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, ".aside.") })
				if gone := !slices.Contains(names, "00000000000000000000.log"); (gone && !kept) || (done && !gone) {
					t.Errorf("the damaged segment is gone: %v, its bytes are kept: %v", gone, kept)
				}
			},
		}},
		"The log is truncated.": {{
			voters: 3, prepare: copied,
			act: func(n *metadataNode) error {
				if err := n.follow(2); err != nil {
					return err
				}
				err := n.fetched(func(p *kmsg.FetchResponseTopicPartition) { p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = 1, 3 })
				if end := n.r.log.EndOffset(); err == nil && end != 3 {
					err = fmt.Errorf("the log ends at %d", end)
				}
				return err
			},
			check: func(t *testing.T, n *metadataNode, _ *memfs.FS, _ bool) {
				// The truncation isn't synced before the next append. If it is lost, the leader
				// requests it again.
				if end := n.r.log.EndOffset(); end < 3 || end > 5 || n.r.log.StartOffset() != 0 {
					t.Errorf("the log has %d to %d", n.r.log.StartOffset(), end)
				}
			},
		}},
		"Committed records are truncated, and the snapshots with them are removed.": {{
			voters: 1, act: rewindTo(8),
			prepare: func(n *metadataNode) error {
				return errors.Join(n.propose(0, 5), n.snapshot(), n.propose(5, 10), n.snapshot(), n.propose(10, 15))
			},
			check: func(t *testing.T, n *metadataNode, fsys *memfs.FS, done bool) {
				saved := slices.ContainsFunc(n.names(t, fsys), func(name string) bool { return strings.HasSuffix(name, storage.DivergedSuffix) })
				least := 15
				if saved {
					least = 7
				}
				if kept := len(n.seen); kept < least || (done && kept > 7) || !slices.Equal(n.seen, want[:kept]) {
					t.Errorf("the records are %q", n.seen)
				}
			},
		}},
		"`__cluster_metadata-0` is set aside as `-stray`.": {{
			voters: 3, prepare: copied, act: rewindTo(0),
			check: func(t *testing.T, n *metadataNode, fsys *memfs.FS, done bool) {
				_, err := fsys.Stat(fmt.Sprintf("%s.%032d-stray/%020d.log", n.r.dir, 0, 0))
				if unchanged := !done && n.r.log.EndOffset() == 5; err != nil && !unchanged {
					t.Error(err)
				}
			},
		}},
		"`.part` files and deleted snapshots are removed at the start.": {{
			voters: 1, prepare: func(n *metadataNode) error {
				if err := snapshots(n); err != nil {
					return err
				}
				for _, name := range []string{SnapshotName(id) + deletedSuffix, fmt.Sprintf("%020d-%010d-1%s", 40, 7, partSuffix)} {
					f, err := n.r.opt.FS.Create(n.r.dir + "/" + name)
					if err = errors.Join(err, f.Close()); err != nil {
						return err
					}
				}
				return nil
			},
			act: func(*metadataNode) error { return nil },
			check: func(t *testing.T, n *metadataNode, fsys *memfs.FS, _ bool) {
				all(t, n)
				for _, name := range n.names(t, fsys) {
					if strings.HasSuffix(name, partSuffix) || strings.HasSuffix(name, checkpointSuffix+deletedSuffix) {
						t.Errorf("%s is still there", name)
					}
				}
			},
		}},
	}
	fixture.CompareRows(t, "contributors/internals/deletions.md", rows, "The metadata log, `__cluster_metadata-0`")
	for name, row := range rows {
		t.Run(strings.TrimSuffix(name, "."), func(t *testing.T) {
			for _, d := range row {
				d.run(t)
			}
		})
	}
}

// TestNewSnapshotDamaged flips a bit in the newest snapshot of a running node. The older snapshot
// and the log must stay.
func TestNewSnapshotDamaged(t *testing.T) {
	s := newSite(t, 1, 1)
	s.start(1)
	n, name := &s.nodes[1], ""
	for range 2 {
		s.create(5)
		name = s.snapshot(n)
	}
	data, err := n.disk.ReadFile(name, 1<<20)
	must.Succeed(t, err)
	data[len(data)/2] ^= 1
	must.Succeed(t, vfs.WriteFileAtomic(n.disk, ".", name, data))
	s.run(2 * time.Minute)
	if len(n.r.snapshots) != 2 || n.r.log.StartOffset() != 0 {
		t.Errorf("snapshots %v, and the log begins at %d", n.r.snapshots, n.r.log.StartOffset())
	}
}

// TestOldSnapshotDamaged empties the older one of two snapshots. The node should start because it
// only needs the newer one.
func TestOldSnapshotDamaged(t *testing.T) {
	fsys := deletion{voters: 1, prepare: func(n *metadataNode) error {
		err := errors.Join(n.propose(0, 5), n.snapshot(), n.propose(5, 10), n.snapshot(), n.propose(10, 15))
		name := n.r.dir + "/" + SnapshotName(n.r.snapshots[0].id)
		f, ferr := n.r.opt.FS.Open(name, vfs.ReadWrite)
		if err = errors.Join(err, ferr); err != nil {
			return err
		}
		return errors.Join(f.Truncate(0), f.Close(), n.r.opt.FS.SetModTime(name, n.now))
	}}.prepared(t)
	n, err := startMetadata(fsys, 1)
	if err != nil {
		t.Fatal(err)
	}
	if len(n.seen) != 15 || n.seen[14] != "record 14" {
		t.Errorf("the records are %q", n.seen)
	}
	// The older one is deleted once its file is old enough.
	n.now = n.now.Add(time.Hour)
	if err := n.r.Step(n.now, raft.Tick{}); err != nil || len(n.r.snapshots) != 1 {
		t.Errorf("snapshots %v, %v", n.r.snapshots, err)
	}
	if err := n.stop(); err != nil {
		t.Fatal(err)
	}
}
