package replica

import (
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestProbation revives a directory under a controller that leaves its replica in the ELR, as
// Kafka's does.
func TestProbation(t *testing.T) {
	type state struct {
		leader   int32
		isr, elr []int32
		reports  bool
	}
	f := func(name string, keepsLog bool, states ...state) {
		t.Run(name, func(t *testing.T) {
			m := newMover(t)
			p := partitionRecord(1, 1, self, 8, 9)
			p.Directories = []kafka.UUID{dirID("/b"), dirID("/y"), dirID("/z")}
			m.replay(p)
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			check(m.open())
			check(m.dirs[1].Close(1))
			set := func(s state, dir kafka.DirectoryID) {
				m.commit(change(1, 1, func(c *schema.PartitionChangeRecord) {
					c.Leader, c.ISR, c.EligibleLeaderReplicas = s.leader, append([]int32{}, s.isr...), append([]int32{}, s.elr...)
					c.Directories = []kafka.UUID{dir, dirID("/y"), dirID("/z")}
				}))
			}
			check(errors.Join(m.dirs[0].Close(1), m.dirs[2].Close(1)))
			m.lost = []string{"/b"}
			set(states[0], dirID("/b"))
			check(m.open())
			if !keepsLog {
				check(m.fsys.RemoveAll("/b/t-1"))
			}
			opened, err := storage.OpenDir("/b", storage.Options{FS: m.fsys, Files: storage.NewFiles(m.fsys, 5)})
			check(err)
			logs, err := opened.Partitions()
			check(err)
			for _, l := range logs {
				_, _, err := opened.Open(l, m.config.Log, t0)
				check(err)
			}
			d := &Dir{Dir: opened, ID: dirID("/b"), Name: "/b"}
			withoutDir := m.set.WithoutDir(d)
			if len(withoutDir) != 1 || withoutDir[0].Partition != 1 {
				t.Fatalf("withoutDir: %v", withoutDir)
			}
			for i, s := range states {
				set(s, kafka.DirLost)
				if i == 0 {
					m.set.Revive(t0, d, nil, withoutDir)
				}
				if keepsLog { // it may have reported a missing segment, which is repaired now
					set(s, extension.IncompleteDir(0))
				}
				if got := slices.ContainsFunc(m.asked, func(a asked) bool { return a.dir == d.ID }); got != s.reports {
					t.Fatalf("%+v: reported %v", s, got)
				}
				if got, want := m.set.HasUnprovenELR(), !s.reports && slices.Contains(s.elr, self); got != want {
					t.Errorf("%+v: overrated %v", s, got)
				}
				if !s.reports && s.leader >= 0 && !errors.Is(m.set.AlterDir(t0, kafka.TopicPartition{Topic: "t", Partition: 1}, "/c"), kerr.ReplicaNotAvailable) {
					t.Errorf("%+v: it may move", s)
				}
			}
			last := states[len(states)-1]
			m.asked = nil
			set(last, d.ID)
			if (len(m.asked) == 1) != (last.leader < 0) || m.replica(1).Log().Dir() != opened {
				t.Errorf("reports after the first: %v; the log is %s", m.asked, m.replica(1).Log().Path())
			}
		})
	}
	both := []int32{self, 8}
	f("not eligible", true, state{8, []int32{8, 9}, nil, true})
	f("catches up", true, state{-1, nil, both, false}, state{8, []int32{8}, []int32{self}, false}, state{8, both, nil, true})
	f("leaves the ELR", true, state{-1, nil, []int32{self}, false}, state{-1, nil, nil, true})
	f("last of the ISR", true, state{-1, []int32{self}, nil, true})
	f("empty, from the ELR", false, state{-1, nil, both, false}, state{8, []int32{8}, []int32{self}, false}, state{-1, []int32{self}, []int32{8}, true})
	f("empty", false, state{-1, []int32{self}, nil, false}, state{8, []int32{8}, nil, false}, state{-1, nil, []int32{8}, false}, state{8, both, nil, true})
}

// TestTwoFailedDirectories replaces two disks, one after the other. Each should take only its own
// replica out of the ELR, and get it back.
func TestTwoFailedDirectories(t *testing.T) {
	m := newMover(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for id, path := range moverPaths[1:] {
		p := partitionRecord(1, int32(id+1), self, 8)
		p.Leader, p.ISR, p.Directories = 8, []int32{8}, []kafka.UUID{dirID(path), dirID("/y")}
		m.replay(p)
	}
	check(m.open())
	for _, d := range m.dirs[1:] {
		m.fsys.SetFault(func(memfs.Op) error { return syscall.EIO })
		if d.Checkpoints().WriteHighWatermarks() == nil || d.Online() {
			t.Fatal("the directory has not failed")
		}
		m.fsys.SetFault(nil)
		m.set.DirFailed(d.Dir, d.Err())
		_ = d.Abandon()
	}
	for i, path := range moverPaths[1:] {
		check(errors.Join(m.fsys.RemoveAll(path), m.fsys.MkdirAll(path)))
		opened, err := storage.OpenDir(path, storage.Options{FS: m.fsys, Files: storage.NewFiles(m.fsys, 5)})
		check(err)
		d := &Dir{Dir: opened, ID: kafka.DirectoryID{0: path[1], 15: 101}, Name: path}
		withoutDir := m.set.WithoutDir(d)
		if len(withoutDir) != i+1 || withoutDir[0].Partition != 1 {
			t.Errorf("withoutDir for %s: %v", path, withoutDir)
		}
		for _, key := range withoutDir {
			m.commit(change(1, key.Partition, func(c *schema.PartitionChangeRecord) { c.Directories = []kafka.UUID{kafka.DirLost, dirID("/y")} }))
		}
		m.set.Revive(t0, d, nil, withoutDir)
	}
	for i, path := range moverPaths[1:] {
		if got := m.replica(int32(i + 1)).Log().Dir().Path(); got != path {
			t.Errorf("the replica of %s is in %s", path, got)
		}
	}
}
