package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/salvage"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestSalvage kills and wipes two of three controllers, during other faults and 50 metadata changes
// per second. Package salvage then starts a new quorum from the remaining disks.
//
//   - R1: All nodes apply a new change within ten seconds of their start.
//   - R2: They have every change that any survivor had, unless a later leader had overwritten it.
//   - R3: A copy that is called complete has every committed change.
func TestSalvage(t *testing.T) {
	sweep(t, 50, lostQuorum(nil), "static quorums salvaged", "dynamic quorums salvaged", "best copy on an observer", "salvages that lost commits",
		"called complete", "rightly called incomplete", "forgetful voters")
}

// lostQuorum simulates the loss and the recovery of a quorum. change may be nil.
func lostQuorum(change func(*RaftConfig)) simulation {
	return func(w *World) (*RaftCluster, error) {
		cfg := DrawRaft(w)
		cfg.Voters, cfg.Storage, cfg.Topics, cfg.ChunkBytes = 3, true, true, 4096
		cfg.ProposeEvery = 19 * time.Millisecond // the workload adds one millisecond
		cfg.OldNodes, cfg.AutoJoin = false, false
		cfg.ReconfigureEvery, cfg.ReplaceEvery, cfg.UpgradeEvery, cfg.RotEvery, cfg.RestoreEvery, cfg.DiskErrorEvery = 0, 0, 0, 0, 0, 0
		if change != nil {
			change(&cfg)
		}
		if cfg.ForgetEvery > 0 {
			cfg.Observers = max(cfg.Observers, 1) // otherwise no copy might be left
		}
		c := NewRaftCluster(w, cfg, nil)
		c.workload(w.Now.Add(time.Hour))
		return c, play(c, (*scenario).loseQuorum)
	}
}

func (s *scenario) loseQuorum() {
	s.begin()
	chaos := upTo(s.rand, 8*time.Second)
	s.faults(s.w.Now.Add(chaos))
	s.sleep(chaos)
	first := s.nodes[s.rand.IntN(3)]
	wiped := []*raftNode{first, s.voterAfter(first)}
	survivors := slices.DeleteFunc(slices.Clone(s.nodes), func(n *raftNode) bool { return slices.Contains(wiped, n) })
	s.kill(wiped)
	s.sleep(upTo(s.rand, 3*time.Second))
	s.kill(survivors)
	s.net.Heal()
	s.sleep(time.Minute) // the operator is slower than any packet

	copies := s.readCopies()
	s.checkClaims(copies)
	copies = slices.DeleteFunc(copies, func(c *salvage.Copy) bool { return slices.Contains(wiped, s.node(c.Meta.NodeID)) })
	want := s.heldBy(survivors)
	for _, n := range wiped {
		n.disk, n.log, n.durable, n.forgot, n.emptied = memfs.New(), nil, nil, false, false
		n.dir[1]++
		s.format(n)
	}
	s.newQuorum(copies)

	began, old := s.w.Now, len(s.created)
	s.startAll()
	s.await("a new topic on every node", func() bool {
		i := slices.IndexFunc(s.created[old:], s.committed)
		return i >= 0 && !slices.ContainsFunc(s.nodes, func(n *raftNode) bool { return !n.up || n.state.next <= s.created[old+i].at.Offset })
	})
	took := s.w.Now.Sub(began)
	s.Stats[fmt.Sprintf("served within %d s", took/time.Second+1)]++
	s.must(took <= 10*time.Second, "R1", "the new quorum took %v to serve", took)
	for _, n := range s.nodes {
		image := n.image()
		for _, t := range want {
			s.must(image.Topic(t.name) != nil, "R2", "node %d lacks topic %s from %v, which a survivor had", n.id, t.name, t.at)
		}
	}
}

// kill ends processes, and cancels the restarts that earlier faults have planned.
func (s *scenario) kill(nodes []*raftNode) {
	for _, n := range nodes {
		if n.up {
			n.crash()
		}
		n.life++
	}
}

// readCopies reads the disks of all nodes that have metadata.
func (s *scenario) readCopies() (copies []*salvage.Copy) {
	for _, n := range s.nodes {
		must(logfile.WriteMetaDated(n.disk, "data", logfile.Meta{Version: 1, ClusterID: clusterID, NodeID: n.id, DirectoryID: n.dir}, s.w.Now))
		c, err := salvage.Read(n.disk, "data", n.clock())
		if !errors.Is(err, salvage.ErrNone) {
			must(err)
			copies = append(copies, c)
		}
	}
	return copies
}

// checkClaims checks R3. One voter of three can never prove anything, so checkClaims tries every
// combination of disks that could have survived.
func (s *scenario) checkClaims(all []*salvage.Copy) {
	for set := 1; set < 1<<len(all); set++ {
		var copies []*salvage.Copy
		for i, c := range all {
			if set&(1<<i) != 0 {
				copies = append(copies, c)
			}
		}
		best, survey := salvage.Best(copies), salvage.Compare(copies)
		s.Stats["forgetful voters"] += len(survey.MayLackRecords)
		switch lacks := s.lacksCommit(best); {
		case survey.Complete && lacks:
			s.w.Fail("R3", "the copy of node %d is called complete with %d voters, but lacks a committed topic", best.Meta.NodeID, len(survey.Found))
		case survey.Complete:
			s.Stats["called complete"]++
		case lacks:
			s.Stats["rightly called incomplete"]++
		}
	}
}

func (s *scenario) lacksCommit(c *salvage.Copy) bool {
	return slices.ContainsFunc(s.created, func(t creation) bool { return s.committed(t) && c.Image.Topic(t.name) == nil })
}

// heldBy returns the topics that are on the disk of at least one of the nodes. It leaves out those
// that were never committed, if one of the nodes has records of a later leader.
func (s *scenario) heldBy(nodes []*raftNode) (held []creation) {
	for _, t := range s.created {
		has, outdated := false, false
		for _, n := range nodes {
			if n.log == nil {
				continue
			}
			e, inLog := entryAt(n.durable, t.at.Offset)
			has = has || (inLog && e.epoch == t.at.Epoch) || (t.at.Offset < n.log.StartOffset() && s.committed(t))
			last := s.commit.of[n.log.StartOffset()-1].epoch
			if k := len(n.durable); k > 0 {
				last = n.durable[k-1].epoch
			}
			outdated = outdated || (last > t.at.Epoch && !s.committed(t))
		}
		if has && !outdated {
			held = append(held, t)
		}
	}
	return held
}

// newQuorum prepares new controllers as quorum-recover does: one of a dynamic quorum, or a majority
// of a static one. The surviving controller may be among them.
func (s *scenario) newQuorum(copies []*salvage.Copy) {
	best, epoch := salvage.Best(copies), salvage.NextEpoch(copies)
	s.w.Log("the best copy is on n%d and ends at %d in epoch %d", best.Meta.NodeID, best.End, best.Epoch)
	if int(best.Meta.NodeID) > s.cfg.Voters {
		s.Stats["best copy on an observer"]++
	}
	if s.lacksCommit(best) {
		s.Stats["salvages that lost commits"]++
	}
	kind, count := "static", 2+s.rand.IntN(2)
	if s.cfg.Dynamic {
		kind, count = "dynamic", 1
	}
	s.Stats[kind+" quorums salvaged"]++
	for _, i := range s.rand.Perm(3)[:count] {
		n := s.nodes[i]
		n.log, n.durable, n.forgot, n.emptied = nil, nil, false, false
		n.dir[1]++
		target := salvage.Target{Dir: "data", Voters: s.static, Aside: kafka.ClusterMetadataTopic + "-0." + strings.Repeat("0", 32) + "-stray"}
		if s.cfg.Dynamic {
			target.Voters = raft.VoterSet{}.With(n.voter())
		}
		must(salvage.Start(n.disk, best, epoch, target))
		n.disk = n.disk.Crash(s.rand) // the result must be durable
	}
	// For the checks, history continues at the end of the copy.
	for offset := range s.commit.of {
		if offset > best.End {
			delete(s.commit.of, offset)
		}
	}
	s.commit.of[best.End] = committed{epoch: epoch, in: epoch}
}
