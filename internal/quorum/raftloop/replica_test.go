package raftloop

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop/raftlooptest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// leader simulates the leader of a quorum of three. The replica under test is node 1.
type leader struct {
	t       *testing.T
	now     time.Time
	r       *Replica
	sent    []raft.Send // requests that have not been answered yet
	stopped error
}

func openReplica(t *testing.T, change func(*Options)) *leader {
	t.Helper()
	l := &leader{t: t, now: time.UnixMilli(1_000_000)}
	fsys := memfs.New()
	if err := fsys.MkdirAll("data"); err != nil {
		t.Fatal(err)
	}
	var voters raft.VoterSet
	for id := range kafka.BrokerID(3) {
		voters = voters.With(raft.Voter{Key: raft.ReplicaKey{ID: id + 1}, Endpoints: []raft.Endpoint{{Listener: "CONTROLLER", Host: "h", Port: uint16(id + 1)}}})
	}
	o := Options{
		NodeID: 1, ClusterID: "cluster", FS: fsys, MetadataLogDir: "data", Controller: true, ControllerListener: "CONTROLLER",
		QuorumVoters: voters, Rand: rand.New(rand.NewPCG(1, 2)),
		OpenLog: func(dir string, _ kafka.Offset) (Log, error) { return raftlooptest.OpenFileLog(fsys, dir) },
	}
	if change != nil {
		change(&o)
	}
	var err error
	if l.r, err = OpenReplica(o, l.now, func(s raft.Send) { l.sent = append(l.sent, s) }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.r.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// begin notifies the replica that a new leader was elected.
func (l *leader) begin(id, epoch int32) {
	l.t.Helper()
	l.sent = nil
	m := kmsg.NewPtrBeginQuorumEpochRequest()
	m.Version, m.VoterID = 1, 1
	p := kmsg.NewBeginQuorumEpochRequestTopicPartition()
	p.LeaderID, p.LeaderEpoch = id, epoch
	m.Topics = []kmsg.BeginQuorumEpochRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.BeginQuorumEpochRequestTopicPartition{p}}}
	m.LeaderEndpoints = []kmsg.BeginQuorumEpochRequestLeaderEndpoint{{Name: "CONTROLLER", Host: "h", Port: uint16(id)}}
	if err := l.r.Handle(l.now, "CONTROLLER", m, func(kmsg.Response) {}); err != nil {
		l.t.Fatal(err)
	}
}

// answer checks the offset of the waiting Fetch and responds to it.
func (l *leader) answer(offset kafka.Offset, edit func(*kmsg.FetchResponseTopicPartition)) {
	l.t.Helper()
	if len(l.sent) != 1 {
		l.t.Fatalf("%d requests wait, want a Fetch", len(l.sent))
	}
	s := l.sent[0]
	l.sent = nil
	q := s.Msg.(*kmsg.FetchRequest)
	asked := &q.Topics[0].Partitions[0]
	if asked.FetchOffset != offset {
		l.t.Fatalf("fetched from %d, want %d", asked.FetchOffset, offset)
	}
	p := kmsg.NewFetchResponseTopicPartition()
	p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = int32(s.To.ID), asked.CurrentLeaderEpoch
	edit(&p)
	m := q.ResponseKind().(*kmsg.FetchResponse)
	m.Topics = []kmsg.FetchResponseTopic{{TopicID: kafka.MetadataTopic, Partitions: []kmsg.FetchResponseTopicPartition{p}}}
	if err := l.r.Answered(l.now, s.Corr, m, nil); errors.Is(err, ErrOtherHistory) {
		l.stopped = err
	} else if err != nil {
		l.t.Fatal(err)
	}
	if l.r.Comparing() {
		own := l.r.fetches[s.Corr].own
		l.answer(own.BaseOffset(), func(p *kmsg.FetchResponseTopicPartition) { p.RecordBatches = own })
	}
}

func (l *leader) batch(base kafka.Offset, records int, epoch kafka.LeaderEpoch) []byte {
	l.t.Helper()
	b, err := build(nil, &raft.Append{BaseOffset: base, LastOffset: base + int64(records) - 1, Epoch: epoch, Timestamp: l.now, Records: make([][]byte, records)})
	if err != nil {
		l.t.Fatal(err)
	}
	return b
}

// In TestTruncationInsideBatch, a leader requests a truncation in the middle of a batch. The
// replica should remove the whole batch and fetch it again.
func TestTruncationInsideBatch(t *testing.T) {
	l := openReplica(t, nil)
	l.begin(2, 1)
	l.answer(0, func(p *kmsg.FetchResponseTopicPartition) {
		p.RecordBatches = append(l.batch(0, 2, 1), l.batch(2, 3, 1)...)
		p.HighWatermark = 2
	})
	l.begin(3, 2)
	l.answer(5, func(p *kmsg.FetchResponseTopicPartition) { p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = 1, 3 })
	l.answer(2, func(p *kmsg.FetchResponseTopicPartition) { p.RecordBatches = l.batch(2, 1, 2) })
	l.answer(3, func(*kmsg.FetchResponseTopicPartition) {})
	if end := l.r.log.EndOffset(); end != 3 {
		t.Errorf("the log ends at %d, want 3", end)
	}
}

// TestForeignLeader restarts a replica between its election of a leader and the leader's first
// response. The leader belongs to another cluster and requests a truncation of committed records.
// The replica should refuse although it doesn't know the high watermark after the restart.
func TestForeignLeader(t *testing.T) {
	var fsys vfs.FS
	l := openReplica(t, func(o *Options) { fsys = o.FS })
	l.begin(2, 1)
	l.answer(0, func(p *kmsg.FetchResponseTopicPartition) {
		p.RecordBatches, p.HighWatermark = append(l.batch(0, 2, 1), l.batch(2, 3, 1)...), 5
	})
	l.begin(3, 2)
	l = openReplica(t, func(o *Options) {
		o.FS, o.OpenLog = fsys, func(dir string, _ kafka.Offset) (Log, error) { return raftlooptest.OpenFileLog(fsys, dir) }
	})
	l.begin(3, 3)
	l.answer(5, func(p *kmsg.FetchResponseTopicPartition) { p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = 1, 2 })
	if err := l.stopped; err == nil || !strings.Contains(err.Error(), "those below 5 are committed") {
		t.Errorf("truncated committed records: %v", err)
	}
}

// restart opens the replica's directory again, as after a crash.
func (l *leader) restart() *leader {
	l.t.Helper()
	return openReplica(l.t, func(o *Options) { o.FS, o.OpenLog = l.r.opt.FS, l.r.opt.OpenLog })
}

// writeSnapshot writes an empty snapshot and returns its bytes.
func (l *leader) writeSnapshot(fsys vfs.FS, dir string, id kafka.OffsetAndEpoch) []byte {
	l.t.Helper()
	w, err := CreateSnapshot(fsys, dir, id, l.now, raft.VoterSet{}, 0)
	if err == nil {
		err = w.Freeze()
	}
	if err != nil {
		l.t.Fatal(err)
	}
	data, err := fsys.ReadFile(dir+"/"+SnapshotName(id), 1<<20)
	if err != nil {
		l.t.Fatal(err)
	}
	return data
}

// sendSnapshot responds to the waiting Fetch with a snapshot, and lets the replica fetch it.
func (l *leader) sendSnapshot(offset kafka.Offset, id kafka.OffsetAndEpoch) {
	l.t.Helper()
	l.answer(offset, func(p *kmsg.FetchResponseTopicPartition) {
		p.SnapshotID.EndOffset, p.SnapshotID.Epoch = id.Offset, int32(id.Epoch)
	})
	s := l.sent[0]
	l.sent = nil
	p := kmsg.NewFetchSnapshotResponseTopicPartition()
	p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = int32(s.To.ID), int32(l.r.Status().Epoch)
	p.SnapshotID.EndOffset, p.SnapshotID.Epoch = id.Offset, int32(id.Epoch)
	p.Bytes = l.writeSnapshot(memfs.New(), "", id)
	p.Size = int64(len(p.Bytes))
	m := kmsg.NewPtrFetchSnapshotResponse()
	m.Topics = []kmsg.FetchSnapshotResponseTopic{{Partitions: []kmsg.FetchSnapshotResponseTopicPartition{p}}}
	if err := l.r.Answered(l.now, s.Corr, m, nil); err != nil {
		l.t.Fatal(err)
	}
}

// TestCrashBeforeReset crashes a replica right after it has stored a snapshot. Its log ends at
// offset 5 in epoch 2. It should keep that log only if the snapshot belongs to it.
func TestCrashBeforeReset(t *testing.T) {
	f := func(offset kafka.Offset, epoch kafka.LeaderEpoch, wantStart, wantEnd kafka.Offset) {
		t.Helper()
		l := openReplica(t, nil)
		l.begin(2, 3)
		l.answer(0, func(p *kmsg.FetchResponseTopicPartition) {
			p.RecordBatches = append(l.batch(0, 2, 1), l.batch(2, 3, 2)...)
		})
		l.writeSnapshot(l.r.opt.FS, l.r.dir, kafka.OffsetAndEpoch{Offset: offset, Epoch: epoch})
		if s := l.restart().r.Status(); s.LogStart != wantStart || s.LogEnd != wantEnd {
			t.Errorf("the log is %d..%d, want %d..%d", s.LogStart, s.LogEnd, wantStart, wantEnd)
		}
	}
	f(2, 1, 0, 5)
	f(5, 2, 0, 5)
	f(9, 3, 9, 9)
	f(4, 3, 4, 4)
	f(5, 3, 5, 5)
	f(5, 1, 5, 5)
}

// TestFetchedSnapshotExpires tests that metadata.max.retention.ms applies to a fetched snapshot.
func TestFetchedSnapshotExpires(t *testing.T) {
	l := openReplica(t, nil)
	l.begin(2, 1)
	l.sendSnapshot(0, kafka.OffsetAndEpoch{Offset: 3, Epoch: 1})
	l.answer(3, func(p *kmsg.FetchResponseTopicPartition) { p.RecordBatches, p.HighWatermark = l.batch(3, 2, 1), 5 })
	l.r.Register(Callbacks{})
	l.deliver()
	id := kafka.OffsetAndEpoch{Offset: 5, Epoch: 1}
	l.writeSnapshot(l.r.opt.FS, l.r.dir, id)
	if err := l.r.SnapshotCreated(l.now.Add(2*l.r.opt.MetadataMaxRetention), id); err != nil {
		t.Fatal(err)
	}
	if start := l.r.Status().LogStart; start != 5 {
		t.Errorf("the log starts at %d, want 5", start)
	}
}

// TestSnapshotInterval commits a batch every 20 minutes. A snapshot should be due when the oldest
// record that no snapshot has is an hour old.
func TestSnapshotInterval(t *testing.T) {
	l := openReplica(t, func(o *Options) { o.MetadataLogMaxSnapshotInterval = time.Hour })
	var due []kafka.Offset
	l.r.Register(Callbacks{SnapshotDue: func(id kafka.OffsetAndEpoch, _ time.Time, _ string) { due = append(due, id.Offset) }})
	var batches []byte
	for offset := range kafka.Offset(9) {
		batches = append(batches, l.batch(offset, 1, 1)...)
		l.now = l.now.Add(20 * time.Minute)
	}
	l.begin(2, 1)
	l.answer(0, func(p *kmsg.FetchResponseTopicPartition) { p.RecordBatches, p.HighWatermark = batches, 9 })
	l.deliver()
	if !slices.Equal(due, []kafka.Offset{4, 8}) {
		t.Errorf("snapshots were due at %v, want 4 and 8", due)
	}
}

func (l *leader) deliver() {
	l.t.Helper()
	for l.r.HasUndelivered() {
		if err := l.r.Deliver(l.now); err != nil {
			l.t.Fatal(err)
		}
	}
}

// TestLeadershipEndsBeforeCommit replaces a leader that has proposed a record but not written it.
// Its successor commits another record at that offset before the next Deliver. The controller must
// lose its leadership first, or it would acknowledge the lost record.
func TestLeadershipEndsBeforeCommit(t *testing.T) {
	l := openReplica(t, func(o *Options) {
		o.QuorumVoters, o.QuorumAppendLinger = raft.NewVoterSet(raft.Voter{Key: raft.ReplicaKey{ID: 1}}), time.Second
	})
	leads, commits := false, 0
	l.r.Register(Callbacks{
		Leader: func(c LeaderChange) { leads = c.Local },
		Commit: func(b Batch) {
			commits++
			if leads && b.Epoch != 1 {
				t.Errorf("the leader of epoch 1 got offset %d of epoch %d", b.LastOffset, b.Epoch)
			}
		},
	})
	l.deliver()
	if _, err := l.r.Propose(l.now, 1, [][]byte{nil}); err != nil || !leads {
		t.Fatal(err, leads)
	}
	l.begin(2, 2)
	l.answer(1, func(p *kmsg.FetchResponseTopicPartition) { p.RecordBatches, p.HighWatermark = l.batch(1, 1, 2), 2 })
	l.deliver()
	if commits != 2 {
		t.Errorf("%d batches were delivered, want 2", commits)
	}
}

// TestShorterRecoveredLog lets a replica join a quorum that was recovered from a shorter copy than
// its own. The high watermark of the old quorum should not prevent truncations in the new one.
func TestShorterRecoveredLog(t *testing.T) {
	const first = raft.RecoveryEpochStep + 2
	l := openReplica(t, nil)
	l.begin(2, 1)
	l.answer(0, func(p *kmsg.FetchResponseTopicPartition) { p.RecordBatches, p.HighWatermark = l.batch(0, 9, 1), 9 })
	l.begin(3, 2)
	l = l.restart()
	l.begin(2, first+1)
	l.sendSnapshot(9, kafka.OffsetAndEpoch{Offset: 3, Epoch: first})
	l.answer(3, func(p *kmsg.FetchResponseTopicPartition) { p.RecordBatches = l.batch(3, 1, first+1) })
	l = l.restart()
	l.begin(3, first+2)
	l.answer(4, func(p *kmsg.FetchResponseTopicPartition) {
		p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = first, 3
	})
	l.answer(3, func(*kmsg.FetchResponseTopicPartition) {})
}

// flushedLog is a log that calls a function before each sync.
type flushedLog struct {
	Log
	before func()
}

func (l flushedLog) Flush() error {
	l.before()
	return l.Log.Flush()
}

// TestAnswerBeforeFlush tests that a leader sends new records to the others before it syncs them
// itself.
func TestAnswerBeforeFlush(t *testing.T) {
	answered, syncs := 0, 0
	l := openReplica(t, func(o *Options) {
		o.QuorumVoters = raft.NewVoterSet(raft.Voter{Key: raft.ReplicaKey{ID: 1}})
		open := o.OpenLog
		o.OpenLog = func(dir string, at kafka.Offset) (Log, error) {
			log, err := open(dir, at)
			return flushedLog{log, func() {
				if answered > 0 {
					syncs++
				}
			}}, err
		}
	})
	epoch := l.r.Status().Epoch
	m := kmsg.NewPtrFetchRequest()
	m.Version, m.ReplicaState.ID, m.MaxWaitMillis = 17, 5, 1000
	p := kmsg.NewFetchRequestTopicPartition()
	p.CurrentLeaderEpoch, p.FetchOffset, p.LastFetchedEpoch = int32(epoch), 1, int32(epoch)
	m.Topics = []kmsg.FetchRequestTopic{{TopicID: kafka.MetadataTopic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	if err := l.r.Handle(l.now, "CONTROLLER", m, func(kmsg.Response) { answered++ }); err != nil || answered > 0 {
		t.Fatal(err, answered)
	}
	if _, err := l.r.Propose(l.now, epoch, [][]byte{nil}); err != nil {
		t.Fatal(err)
	}
	if err := l.r.Step(l.now, raft.Tick{}); err != nil {
		t.Fatal(err)
	}
	if answered != 1 || syncs != 1 {
		t.Errorf("%d answers, %d syncs after the first; want 1 and 1", answered, syncs)
	}
}

// TestSnapshotAfterClockStep lets the leader's clock step back by a year. A snapshot must still be
// due after metadata.log.max.snapshot.interval.ms.
func TestSnapshotAfterClockStep(t *testing.T) {
	l := openReplica(t, func(o *Options) { o.MetadataLogMaxSnapshotInterval = time.Hour })
	due := 0
	l.r.Register(Callbacks{SnapshotDue: func(kafka.OffsetAndEpoch, time.Time, string) { due++ }})
	l.begin(2, 1)
	for i, after := range []time.Duration{365 * 24 * time.Hour, 0, time.Hour} {
		at := kafka.Offset(i)
		b, err := build(nil, &raft.Append{BaseOffset: at, LastOffset: at, Epoch: 1, Timestamp: l.now.Add(after), Records: make([][]byte, 1)})
		must.Succeed(t, err)
		l.answer(at, func(p *kmsg.FetchResponseTopicPartition) { p.RecordBatches, p.HighWatermark = b, at+1 })
	}
	l.deliver()
	if due != 1 {
		t.Errorf("%d snapshots were due, want 1", due)
	}
}

// On a slow disk, the controller proposes a no-op record during each sync.
func TestOnlyVoterDeliversBetweenSyncs(t *testing.T) {
	fsys := memfs.New()
	must.Succeed(t, fsys.MkdirAll("data"))
	n, err := startMetadata(fsys, 1)
	must.Succeed(t, err)
	const records = 5
	proposed := 0
	propose := func() {
		proposed++
		if proposed <= records {
			_, err := n.r.Propose(n.now, n.r.Status().Epoch, [][]byte{{1}})
			must.Succeed(t, err)
		}
	}
	n.r.log = flushedLog{n.r.log, propose}
	propose()
	for step := 1; step <= records; step++ {
		must.Succeed(t, n.r.Step(n.now, raft.Tick{}))
		must.Succeed(t, n.deliver())
		if due := !n.r.Deadline().After(n.now); len(n.seen) != step || due != (step < records) {
			t.Fatalf("after step %d, %d records are delivered; the next step is due: %t", step, len(n.seen), due)
		}
	}
	must.Succeed(t, n.stop())
}
