package sim

import (
	"math/rand/v2"
	"path"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/quorum/raftloop"
)

// TestTornVoters adds power failures that tear the metadata log of one voter to the random faults
// of a quorum. No committed record may be lost, and the quorum must go on.
func TestTornVoters(t *testing.T) {
	sweep(t, 40, func(w *World) (*RaftCluster, error) {
		cfg := DrawRaft(w)
		cfg.Storage, cfg.Voters = true, max(cfg.Voters, 2)
		// A new voter's tear could take the only other copy of a record.
		cfg.AutoJoin, cfg.ReconfigureEvery, cfg.ReplaceEvery = false, 0, 0
		c := NewRaftCluster(w, cfg, nil)
		c.inject("tear", 5*time.Second, w.Now.Add(cfg.Chaos), c.tearVoter)
		return c, c.Run()
	}, "metadata logs torn", "caught up")
}

func (c *RaftCluster) tearVoter(r *rand.Rand) {
	torn := c.victim(r)
	// A log that loses its first batch counts as damaged, so wait until that has left the sector.
	if !torn.up || !c.intact() || (torn.log.StartOffset() == 0 && torn.log.Size() < 8192) {
		return
	}
	all := r.IntN(2) == 0
	for _, n := range c.nodes {
		if n == torn {
			n.tearMetadata(r)
		} else if n.up && all {
			n.crashWith(false, false)
		}
		n.startAfter(upTo(r, longestFault))
	}
}

// tearMetadata cuts a node's power, and tears its metadata log. It reports whether that has
// destroyed synced bytes.
func (n *raftNode) tearMetadata(r *rand.Rand) bool {
	if r.IntN(2) == 0 {
		n.c.inspect(n.logDir.Checkpoints().WriteRecoveryPoints)
	}
	var newest file
	for _, f := range n.backUp(metadataDir) {
		if path.Ext(f.name) == ".log" {
			newest = f
		}
	}
	syncEnd := n.tear(r, newest)
	n.crashWith(true, false)
	if syncEnd == 0 {
		return false
	}
	// With intact batches after the tear, the log would be damaged; see TestLostMetadata.
	n.c.inspect(func() error { return truncateFile(n.disk, newest.name, syncEnd) })
	n.c.Stats["metadata logs torn"]++
	n.c.excuse(n)
	return true
}

// TestTornQuorums has the cases in which a torn voter decides who leads.
func TestTornQuorums(t *testing.T) { sweepScripts(t, 10, tornQuorums) }

var tornQuorums = map[string]simulation{
	// Only the leader and the torn voter had the last records, and the leader returns late.
	"Holder": tornQuorum(3, func(s *scenario, leader *raftNode) {
		holder := s.voterAfter(leader)
		behind := s.voterAfter(holder)
		behind.crashWith(true, true)
		s.progress(leader.bit() | holder.bit())
		leader.crashWith(true, false)
		if !holder.tearMetadata(s.rand) {
			return
		}
		holder.start()
		behind.start()
		s.sleep(5 * time.Second)
		holder.crashWith(false, false) // the doubt must outlast a restart
		holder.start()
		s.sleep(30 * time.Second)
		s.must(s.leader() == nil, "K16", "node %d has helped to elect a leader without the records that it had acknowledged", holder.id)
		leader.start()
		s.progress(s.everyone())
	}),
	"Majority": tornQuorum(3, func(s *scenario, leader *raftNode) {
		whole := s.voterAfter(leader)
		s.await("a follower with all records", func() bool {
			return len(whole.durable) > 0 && whole.durable[len(whole.durable)-1].last+1 == s.logEnd()
		})
		whole.crashWith(true, false)
		leader.tearMetadata(s.rand)
		s.voterAfter(whole).tearMetadata(s.rand)
		s.begin()
		s.await("the end of the doubt", s.intact)
	}),
	// A voter without a log names no end, and has nothing to wait for.
	"BesideLostLog": tornQuorum(3, func(s *scenario, leader *raftNode) {
		torn := s.voterAfter(leader)
		lost := s.voterAfter(torn)
		s.await("a leader with all records", func() bool { return leader.durable[len(leader.durable)-1].last+1 == s.logEnd() })
		leader.crashWith(true, false)
		torn.tearMetadata(s.rand)
		s.removeLog(lost)
		s.begin()
	}),
	"Follower": tornQuorum(3, func(s *scenario, leader *raftNode) {
		torn := s.voterAfter(leader)
		torn.tearMetadata(s.rand)
		torn.start()
		s.progress(s.everyone())
		s.await("the end of the doubt", func() bool { return !torn.role.TornLog })
		leader.crashWith(false, false)
		s.progress(s.except(leader))
	}),
	// After a clean stop, no power failure explains the damage.
	"StoppedVoter": tornQuorum(1, func(s *scenario, n *raftNode) {
		n.stop()
		s.await("the stop", func() bool { return !n.up })
		stopped := &loss{scenario: s, n: n}
		if n.tear(s.rand, stopped.segment()) > 0 {
			s.must(n.stored().IsDamage(stopped.open()), "K16", "the only voter gives up committed records after a clean stop")
		}
	}),
	"OnlyVoter": tornQuorum(1, func(s *scenario, n *raftNode) {
		if s.oneIn(2) { // the sector has the end of the last stop
			n.stop()
			s.await("the stop", func() bool { return !n.up })
			s.begin()
		}
		if !n.tearMetadata(s.rand) {
			return
		}
		for range 2 { // the first start may end before it appends
			l, err := (&loss{scenario: s, n: n}).openLog()
			s.must(err == nil, "K16", "the only voter doesn't start: %v", err)
			s.must(raftloop.EndsAtTear(l), "K16", "the only voter doesn't know of its loss")
		}
	}),
}

func tornQuorum(voters int, script func(*scenario, *raftNode)) simulation {
	return func(w *World) (*RaftCluster, error) {
		c := NewRaftCluster(w, RaftConfig{
			Voters: voters, Dynamic: w.Seed%2 == 0, Storage: true, SegmentBytes: 1 << 20, SnapshotBytes: 1 << 40, Retention: 1 << 40, FetchBytes: 1 << 20,
			ProposeEvery: 100 * time.Millisecond, RecordSize: 50, Net: NetConfig{MinDelay: 200 * time.Microsecond, MaxDelay: 5 * time.Millisecond},
		}, nil)
		c.workload(start.Add(time.Hour))
		return c, play(c, func(s *scenario) {
			s.begin()
			s.sleep(10 * time.Second) // so that the first sector is full
			script(s, s.leader())
		})
	}
}
