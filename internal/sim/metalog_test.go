package sim

import (
	"errors"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/maintenance/metalog"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/record"
)

// TestLostMetadata takes parts of a node's metadata log, and checks what its start decides (K14).
func TestLostMetadata(t *testing.T) {
	sweepScripts(t, 3, metadataLosses)
}

var metadataLosses = map[string]simulation{
	"Removed": bereaved(3, func(s *loss) { s.remove(metadataDir + "/*.log"); s.catchesUp() }),
	"Wiped":   bereaved(3, func(s *loss) { s.removeLog(s.n); s.catchesUp() }),
	"Short":   bereaved(3, func(s *loss) { s.shorten(); s.catchesUp() }),

	"OnlyCopyRemoved": bereaved(1, func(s *loss) { s.remove(metadataDir + "/*.log"); s.refuses() }),
	"OnlyCopyShort":   bereaved(1, func(s *loss) { s.shorten(); s.refuses() }),
	// No torn sector explains a file that is shorter than its synced records.
	"OnlyCopyCut": bereaved(1, func(s *loss) {
		f := s.segment()
		size, _, _ := record.PeekSize(f.data)
		s.inspect(func() error { return truncateFile(s.n.disk, f.name, size+record.HeaderSize) })
		s.must(s.n.stored().IsDamage(s.open()), "K14", "the only controller starts without its metadata")
	}),
	"OnlyCopyWiped": bereaved(1, func(s *loss) { s.removeLog(s.n); s.addPartition(); s.refuses() }),
	// These records name no topic, like the rest of a damaged log that Kafka has written.
	"OnlyCopyWithoutTopics": bereaved(1, func(s *loss) { s.remove("data/recovery-*"); s.addPartition(); s.refuses() }),

	"Damaged": bereaved(3, func(s *loss) {
		s.refetches(s.damage(), true)
		s.inspect(func() error {
			_, err := s.n.stored().SetAside(true, [16]byte{})
			return err
		})
		s.remove("data/recovery-*") // Kafka writes none for this log
		s.catchesUp()
	}),
	"DamagedBroker": bereaved(3, func(s *loss) {
		s.refetch.Controller, s.refetch.Others = false, nil
		s.refetches(s.damage(), true)
	}),
	"DamagedWithoutMajority": bereaved(3, func(s *loss) {
		s.voterAfter(s.n).crash()
		s.refetches(s.damage(), false)
	}),
	"DamagedWithTwoListed": bereaved(3, func(s *loss) {
		s.refetch.Voters = []kafka.BrokerID{s.n.id, s.leader().id}
		s.refetches(s.damage(), false)
	}),
	"DamagedWithoutEpoch": bereaved(3, func(s *loss) {
		s.remove(metadataDir + "/" + raftloop.QuorumStateFile)
		s.refetches(s.damage(), false)
	}),
	"DamagedThroughout": bereaved(3, func(s *loss) {
		err := s.damage()
		s.inspect(func() error { return truncateFile(s.n.disk, s.segment().name, 20) })
		s.refetches(err, false)
	}),
	"DamagedWithOtherHistory": bereaved(3, func(s *loss) {
		s.others = &scenario{newScript(NewRaftCluster(s.w, s.cfg, nil), s.rand)}
		s.others.workload(start.Add(time.Hour))
		s.others.begin()
		s.refetches(s.damage(), false)
	}),
	// The saved high watermark lags, and the others have replaced their logs with newer snapshots.
	"DamagedBeforeOthersBegin": bereavedWithSnapshots(3, 1000, func(s *loss) {
		s.n.start()
		for other := s.voterAfter(s.n); other != s.n; other = s.voterAfter(other) {
			s.replaceLog(other)
		}
		s.inspect(s.n.logDir.Checkpoints().WriteRecoveryPoints)
		s.n.crashWith(true, true)
		s.refetch.Files = earlierCommitted{s.n.stored(), 10}
		s.refetches(s.damage(), true)
	}),
	"Unreadable": bereaved(3, func(s *loss) { s.refetches(errDisk, false) }),
}

// loss is a quorum in which the voter n has been killed. If there are three, it was a follower.
type loss struct {
	*scenario
	n       *raftNode
	refetch metalog.Refetch
	others  *scenario // the quorum that answers n's questions
}

func bereaved(voters int, script func(*loss)) simulation {
	return bereavedWithSnapshots(voters, 1<<40, script)
}

func bereavedWithSnapshots(voters int, snapshotBytes int64, script func(*loss)) simulation {
	return func(w *World) (*RaftCluster, error) {
		c := NewRaftCluster(w, RaftConfig{
			Voters: voters, Dynamic: w.Seed%2 == 0, Storage: true, SegmentBytes: 1 << 20, SnapshotBytes: snapshotBytes, Retention: 1 << 40, FetchBytes: 1 << 20,
			ProposeEvery: 100 * time.Millisecond, RecordSize: 50, Net: NetConfig{MinDelay: 200 * time.Microsecond, MaxDelay: 5 * time.Millisecond},
		}, nil)
		c.workload(start.Add(time.Hour))
		return c, play(c, func(s *scenario) {
			n := s.voterAfter(s.begin())
			s.inspect(n.logDir.Checkpoints().WriteRecoveryPoints)
			n.crashWith(true, true)
			s.excuse(n)
			script(&loss{s, n, metalog.Refetch{Start: n.metadataRules(), Directory: n.dir, Wait: 5 * time.Second}, s})
		})
	}
}

// earlierCommitted is a metadata log whose quorum-state has an old high watermark.
type earlierCommitted struct {
	metalog.Files
	committed kafka.Offset
}

func (f earlierCommitted) QuorumState() (raft.Election, error) {
	e, err := f.Files.QuorumState()
	e.Committed = f.committed
	return e, err
}

// replaceLog lets a running voter fetch its metadata again, so that its log begins at a snapshot.
func (s *loss) replaceLog(n *raftNode) {
	s.progress(s.everyone())
	s.progress(s.everyone())
	n.crashWith(true, true)
	s.excuse(n)
	s.removeLog(n)
	n.start()
	s.await("the end of catching up", s.intact)
	s.progress(s.everyone())
	s.must(n.role.LogStart > 0, "K14", "node %d has fetched no snapshot", n.id)
}

func (s *loss) files(pattern string) []file {
	return slices.DeleteFunc(s.n.backUp("data"), func(f file) bool {
		matches, _ := path.Match(pattern, f.name)
		return !matches
	})
}

func (s *loss) segment() file { return s.files(metadataDir + "/*.log")[0] }

func (s *loss) remove(pattern string) {
	for _, f := range s.files(pattern) {
		s.inspect(func() error { return s.n.disk.Remove(f.name) })
	}
}

func (s *loss) addPartition() { s.inspect(func() error { return s.n.disk.Mkdir("data/t-0") }) }

// shorten leaves only the first batch.
func (s *loss) shorten() {
	f := s.segment()
	size, _, _ := record.PeekSize(f.data)
	s.inspect(func() error { return truncateFile(s.n.disk, f.name, size) })
}

// damage flips a bit in the first batch, and returns the error of the next start.
func (s *loss) damage() error {
	s.inspect(func() error { return s.n.disk.FlipBit(s.segment().name, 8*record.HeaderSize) })
	return s.open()
}

// open does the first step of a start.
func (s *loss) open() error {
	_, err := s.openLog()
	return err
}

func (s *loss) openLog() (raftloop.Log, error) {
	s.n.files = storage.NewFiles(s.n.disk, 10)
	l, err := s.n.openLog(metadataDir, 0)
	s.inspect(s.n.logDir.Abandon)
	return l, err
}

func (s *loss) refuses() {
	before := len(s.files(metadataDir + "/*.log"))
	err := s.open()
	s.must(errors.As(err, new(metalog.OnlyCopyError)), "K14", "the only controller starts without its metadata (%v)", err)
	s.must(len(s.files(metadataDir+"/*.log")) == before, "K14", "a refused start has created a segment")
}

func (s *loss) catchesUp() {
	s.n.start()
	s.must(s.n.role.CatchingUp, "K14", "node %d has lost records, and may vote at once", s.n.id)
	s.progress(s.everyone())
	s.await("the end of catching up", s.intact)
}

func (s *loss) refetches(opening error, want bool) {
	r, o := &s.refetch, s.others
	r.Now, r.Address = func() time.Time { return o.w.Now }, func(to raft.Node) string { return to.Host }
	r.Sleep = func(d time.Duration) error {
		o.sleep(d)
		return nil
	}
	r.Ask = func(to raft.Node, req kmsg.Request, _ time.Time) (kmsg.Response, error) {
		i := slices.IndexFunc(o.nodes, func(n *raftNode) bool { return n.endpoint().Host == to.Host })
		return o.requestOnce(o.administrator(o.nodes[i].id), req, time.Second)
	}
	got := r.Allowed(opening)
	s.must(got == want && opening != nil, "K14", "node %d gives up its log: %v, after the error %v", s.n.id, got, opening)
}
