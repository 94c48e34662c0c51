package raftloop

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// idle commits no-ops for so long that all nodes save their high watermarks.
func (s *site) idle() {
	l := s.leader()
	value, err := schema.AppendFrame(nil, &schema.NoOpRecord{}, 0)
	must.Succeed(s.t, err)
	for range 20 {
		_, err = l.r.Propose(s.now, l.r.Status().Epoch, [][]byte{value})
		must.Succeed(s.t, err)
		s.run(500 * time.Millisecond)
	}
}

// copyDisk returns a snapshot of a node's volume.
func (s *site) copyDisk(id int) *memfs.FS {
	const dir = "data/__cluster_metadata-0"
	from, to := s.nodes[id].disk, memfs.New()
	entries, err := from.List(dir)
	must.Succeed(s.t, errors.Join(err, to.MkdirAll(dir)))
	for _, e := range entries {
		data, err := from.ReadFile(dir+"/"+e.Name(), 1<<20)
		must.Succeed(s.t, errors.Join(err, vfs.WriteFileAtomic(to, dir, e.Name(), data)))
	}
	return to
}

// TestRestoredFromOlderCopies takes a majority back in time. The newer node is a broker or a voter.
func TestRestoredFromOlderCopies(t *testing.T) {
	f := func(name string, voters, newer int, wantChanges string, between func(*site)) {
		t.Run(fmt.Sprintf("%s/node %d", name, newer), func(t *testing.T) {
			s, older := newSite(t, voters, 1), span(1, voters/2+1)
			s.start(append(older, newer)...)
			s.create(3)
			s.idle()
			copies := make(map[int]*memfs.FS)
			for _, id := range older {
				copies[id] = s.copyDisk(id)
			}
			forkAt := s.leader().r.Status().LogEnd
			s.idle()
			between(s)
			s.idle()
			s.kill(append(older, newer)...)
			for id, disk := range copies {
				s.nodes[id].disk = disk
			}
			s.start(older...)
			s.create(1)
			s.start(newer)
			s.run(10 * time.Second)

			n := &s.nodes[newer]
			e, ok := errors.AsType[*ForkError](n.err)
			if !ok || e.Rewind.To != forkAt || e.Changes != wantChanges || (HarmlessRewind(e) != nil) != (wantChanges == "") {
				t.Fatalf("the logs part at %d, and the node ends with: %v", forkAt, n.err)
			}
			n.rewind = &e.Rewind
			s.start(newer)
			want := s.create(1)
			s.run(5 * time.Second)
			s.have(want, newer)
			if _, err := n.r.rewind(s.now, e.Rewind); err == nil || !strings.Contains(err.Error(), "ends at offset") {
				t.Errorf("the same rewind once more: %v", err)
			}
		})
	}
	for voters, newer := range map[int]int{1: 9, 3: 3} {
		f("no-ops", voters, newer, "", func(*site) {})
		f("registration", voters, newer, "", func(s *site) { s.create(0) })
		f("snapshot", voters, newer, "", func(s *site) { s.snapshot(&s.nodes[newer]) })
		f("topic", voters, newer, "new partitions of topic t", func(s *site) { s.create(1) })
	}
	f("epoch used twice", 1, 9, "", func(s *site) {
		s.kill(1)
		s.start(1)
	})
}

// The first segment begins below the only snapshot. No start could use a log that ends there.
func TestRewindBelowOldestSnapshot(t *testing.T) {
	fsys := memfs.New()
	must.Succeed(t, fsys.MkdirAll("data"))
	n, err := startMetadata(fsys, 1)
	must.Succeed(t, err)
	must.Succeed(t, errors.Join(n.propose(0, 10), n.snapshot(), n.propose(10, 22), n.snapshot(), n.propose(22, 30)))
	n.now = n.now.Add(time.Hour)
	must.Succeed(t, n.r.Step(n.now, raft.Tick{}))
	oldest := n.r.snapshots[0].id.Offset
	f := func(to kafka.Offset, wantRefused bool, wantRecords int) {
		t.Helper()
		if err := rewindTo(to)(n); (err != nil) != wantRefused {
			t.Fatalf("rewind to %d: %v", to, err)
		}
		n, err = startMetadata(fsys, 1)
		must.Succeed(t, err)
		if len(n.seen) != wantRecords {
			t.Errorf("rewind to %d: the records are %q", to, n.seen)
		}
	}
	f(oldest-1, true, 30)
	f(oldest, false, 22)
	must.Succeed(t, n.stop())
}
