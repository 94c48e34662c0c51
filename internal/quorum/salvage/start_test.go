package salvage

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestStartCanBeRepeated interrupts Start at every change it makes to the disk. The directory
// should contain a complete copy each time, and repeating the call should succeed.
func TestStartCanBeRepeated(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	delta := metadata.NewDelta(metadata.Empty())
	for i, r := range []schema.Record{
		&schema.FeatureLevelRecord{Name: "metadata.version", FeatureLevel: 20},
		&schema.TopicRecord{Name: "a", TopicID: kafka.UUID{1}},
	} {
		if err := delta.Replay(metadata.Provenance{Offset: kafka.Offset(i), Epoch: 1}, r); err != nil {
			t.Fatal(err)
		}
	}
	first := &Copy{End: 2, Epoch: 1, Written: now, KRaft: 1}
	first.Image, _ = delta.Apply()
	directory := kafka.UUID{2}
	target := Target{Dir: "/d", Aside: "__cluster_metadata-0.1-stray", Voters: raft.VoterSet{}.With(raft.Voter{
		Key: raft.ReplicaKey{ID: 1, Directory: directory}, MaxKRaft: 1, Endpoints: []raft.Endpoint{{Listener: "CONTROLLER", Host: "a", Port: 1}},
	})}
	read := func(fsys vfs.FS, changes int) *Copy {
		t.Helper()
		c, err := Read(fsys, target.Dir, now)
		if err != nil || c.Image.NumTopics() != 1 {
			t.Fatalf("interrupted after %d changes: %+v, %v", changes, c, err)
		}
		return c
	}
	for changes, done := 0, false; !done; changes++ {
		fsys := memfs.New()
		if err := fsys.MkdirAll(target.Dir); err != nil {
			t.Fatal(err)
		}
		if err := logfile.WriteMeta(fsys, target.Dir, logfile.Meta{Version: 1, ClusterID: "c", NodeID: 1, DirectoryID: directory}); err != nil {
			t.Fatal(err)
		}
		if err := Start(fsys, first, 10, target); err != nil {
			t.Fatal(err)
		}
		old := read(fsys, 0)
		fsys.FailPowerAfter(changes)
		done = Start(fsys, old, 20, target) == nil
		fsys.SetFault(nil)
		left := read(fsys, changes)
		target := target
		target.Aside = strings.Replace(target.Aside, ".1-", ".2-", 1)
		if err := Start(fsys, left, 30, target); err != nil {
			t.Fatalf("repeated after %d changes: %v", changes, err)
		}
		if c := read(fsys, changes); c.Epoch != 30 || c.End != left.End+1 {
			t.Fatalf("repeated after %d changes: the copy ends at %d in epoch %d", changes, c.End, c.Epoch)
		}
		if done && changes < 10 {
			t.Errorf("Start made only %d changes", changes)
		}
	}
}

// TestReadElection reads copies of a voter that was catching up, and of one without quorum-state.
// Reading must not hide either.
func TestReadElection(t *testing.T) {
	fsys := memfs.New()
	if err := fsys.MkdirAll("/d"); err != nil {
		t.Fatal(err)
	}
	if err := logfile.WriteMeta(fsys, "/d", logfile.Meta{Version: 1, ClusterID: "c", NodeID: 1, DirectoryID: kafka.UUID{2}}); err != nil {
		t.Fatal(err)
	}
	delta := metadata.NewDelta(metadata.Empty())
	for i, r := range []schema.Record{&schema.FeatureLevelRecord{Name: "metadata.version", FeatureLevel: 20}, &schema.TopicRecord{Name: "a", TopicID: kafka.UUID{1}}} {
		if err := delta.Replay(metadata.Provenance{Offset: kafka.Offset(i), Epoch: 1}, r); err != nil {
			t.Fatal(err)
		}
	}
	first := &Copy{End: 2, Epoch: 1, Written: time.UnixMilli(1), KRaft: 1}
	first.Image, _ = delta.Apply()
	voters := raft.VoterSet{}.With(raft.Voter{Key: raft.ReplicaKey{ID: 1, Directory: kafka.UUID{2}}, MaxKRaft: 1, Endpoints: []raft.Endpoint{{Listener: "CONTROLLER", Host: "a", Port: 1}}})
	if err := Start(fsys, first, 10, Target{Dir: "/d", Aside: "aside", Voters: voters}); err != nil {
		t.Fatal(err)
	}
	state := raftloop.AppendQuorumState(nil, raft.Election{Epoch: 10, Leader: kafka.NoBroker, Voted: raft.ReplicaKey{ID: kafka.NoBroker}, KRaftVersion: 1, CatchingUp: true})
	if err := vfs.WriteFileAtomic(fsys, "/d/"+metadataDir, raftloop.QuorumStateFile, state); err != nil {
		t.Fatal(err)
	}
	if c, err := Read(fsys, "/d", time.UnixMilli(1)); err != nil || !c.Election.CatchingUp || c.votes() {
		t.Errorf("a voter that was catching up: %+v, %v", c, err)
	}
	if err := fsys.Remove("/d/" + metadataDir + "/" + raftloop.QuorumStateFile); err != nil {
		t.Fatal(err)
	}
	if c, err := Read(fsys, "/d", time.UnixMilli(1)); err != nil || c.Election.Epoch >= 0 || !c.forgetful() {
		t.Errorf("without quorum-state: %+v, %v", c, err)
	}
}

// TestInterruptedStartIsNotUsed verifies that no node starts in an incomplete directory, because it
// could create an empty cluster.
func TestInterruptedStartIsNotUsed(t *testing.T) {
	fsys := memfs.New()
	if err := fsys.MkdirAll("/d/" + partDir); err != nil {
		t.Fatal(err)
	}
	_, err := raftloop.OpenReplica(raftloop.Options{FS: fsys, MetadataLogDir: "/d"}, time.UnixMilli(0), nil)
	if err == nil || !strings.Contains(err.Error(), "/d/__cluster_metadata-0.new exists") {
		t.Errorf("the replica was opened with %v", err)
	}
}

// TestReadQuorumState checks that a copy has the node's own quorum-state, and not what a start
// would make of it. A leader that starts again is no leader, and a backup has no such file.
func TestReadQuorumState(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	delta := metadata.NewDelta(metadata.Empty())
	if err := delta.Replay(metadata.Provenance{Epoch: 1}, &schema.FeatureLevelRecord{Name: "metadata.version", FeatureLevel: 20}); err != nil {
		t.Fatal(err)
	}
	first := &Copy{End: 2, Epoch: 1, Written: now}
	first.Image, _ = delta.Apply()
	fsys := memfs.New()
	if err := fsys.MkdirAll("/d"); err != nil {
		t.Fatal(err)
	}
	if err := logfile.WriteMeta(fsys, "/d", logfile.Meta{Version: 1, ClusterID: "c", NodeID: 1}); err != nil {
		t.Fatal(err)
	}
	if err := Start(fsys, first, 10, Target{Dir: "/d"}); err != nil {
		t.Fatal(err)
	}
	led := raft.Election{Epoch: 12, Leader: 1, Voted: raft.ReplicaKey{ID: kafka.NoBroker}, Voters: []kafka.BrokerID{1, 2, 3}}
	if err := vfs.WriteFileAtomic(fsys, "/d/"+metadataDir, raftloop.QuorumStateFile, raftloop.AppendQuorumState(nil, led)); err != nil {
		t.Fatal(err)
	}
	if c, err := Read(fsys, "/d", now); err != nil || !reflect.DeepEqual(c.Election, led) {
		t.Errorf("read %+v, %v", c, err)
	}
	// The copy ends at offset 3. It has lost records if the node had committed or synced more.
	f := func(committed, synced kafka.Offset, want bool) {
		t.Helper()
		led.Committed = committed
		if err := errors.Join(
			vfs.WriteFileAtomic(fsys, "/d/"+metadataDir, raftloop.QuorumStateFile, raftloop.AppendQuorumState(nil, led)),
			vfs.WriteFileAtomic(fsys, "/d", "recovery-point-offset-checkpoint", fmt.Appendf(nil, "0\n1\n__cluster_metadata 0 %d\n", synced)),
		); err != nil {
			t.Fatal(err)
		}
		if c, err := Read(fsys, "/d", now); err != nil || c.forgetful() != want {
			t.Errorf("committed %d, synced %d: read %+v, %v", committed, synced, c, err)
		}
	}
	f(4, 3, true)
	f(3, 4, true)
	f(3, 3, false)
	if err := fsys.Remove("/d/" + metadataDir + "/" + raftloop.QuorumStateFile); err != nil {
		t.Fatal(err)
	}
	if c, err := Read(fsys, "/d", now); err != nil || !c.forgetful() {
		t.Errorf("without quorum-state, read %+v, %v", c, err)
	}
}
