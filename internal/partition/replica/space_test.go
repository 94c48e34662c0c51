package replica

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// fill makes the directory of a leader full with a failed append. The disk then has no free byte.
func fill(t *testing.T, fsys *memfs.FS, r *Replica) {
	t.Helper()
	fsys.SetCapacity(1)
	wantErr(t, "append", appendTo(t, r, 1, batch(t, 1, t0.UnixMilli(), -1, 0)).err, kerr.KafkaStorageError)
	if !r.Log().Dir().Space().Full() || r.role.Load().offline != nil {
		t.Fatalf("full %v, offline %v", r.Log().Dir().Space().Full(), r.role.Load().offline)
	}
}

func TestFullFollowerCopiesOnlyForMarkers(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	appendTo(t, r, 1, batch(t, 2, t0.UnixMilli(), -1, 0))
	fill(t, w.fsys, r)
	w.fsys.SetCapacity(0) // the directory doesn't know yet
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = 2 }))
	at, _ := r.Position()
	data := func(base kafka.Offset) []byte {
		o := record.DefaultBatchOptions(base)
		o.LeaderEpoch = at.LeaderEpoch
		return recordtest.Batch(t, o, t0.UnixMilli(), "v")
	}
	marked := slices.Concat(data(2), record.MarkerBatch(3, at.LeaderEpoch, t0.UnixMilli(), 9, 0, record.Marker{Type: record.Commit}), data(4))
	f := func(fetched Fetched, want error, end, highWatermark, start kafka.Offset) {
		t.Helper()
		at, _ := r.Position()
		if err := r.AppendFetched(t0, at, fetched); !errors.Is(err, want) || r.Log().EndOffset() != end || r.HighWatermark() != highWatermark || r.Log().LogStartOffset() != start {
			t.Errorf("%v; offsets %d to %d, high watermark %d", err, r.Log().LogStartOffset(), r.Log().EndOffset(), r.HighWatermark())
		}
	}
	f(Fetched{Records: data(2), HighWatermark: 2, LogStart: 1}, storage.ErrFull, 2, 2, 1)
	f(Fetched{Records: marked, HighWatermark: 4, LogStart: 1}, storage.ErrFull, 2, 2, 1) // nobody waits for this replica
	f(Fetched{Records: marked, HighWatermark: 2, LogStart: 1}, nil, 4, 2, 1)
	w.dir.Space().Check()
	f(Fetched{Records: data(4), HighWatermark: 5, LogStart: 1}, nil, 5, 5, 1)
}

func TestRefusedReplicaIsCreatedLater(t *testing.T) {
	w := newWorld(t)
	fill(t, w.fsys, w.led())
	w.apply(topicRecord(2, "b"), partitionRecord(2, 0, self))
	_, err := w.set.Lookup("b", 0)
	wantErr(t, "lookup", err, kerr.KafkaStorageError)
	w.fsys.SetCapacity(0)
	w.dir.Space().Check()
	w.set.SpaceFreed(t0)
	wantState(t, "append", appendTo(t, w.get("b", 0), -1, batch(t, 1, t0.UnixMilli(), -1, 0)), "ok")
}

// A replica that is reported as lost is only created again as a copy of a leader. If all disks are
// full, a new partition could be left without one for good.
func TestRefusedLeaderIsNotLost(t *testing.T) {
	w := newWorld(t)
	fill(t, w.fsys, w.led())
	w.assigned = nil
	w.apply(topicRecord(2, "b"), partitionRecord(2, 0, self, 2))
	if len(w.assigned) > 0 {
		t.Errorf("reported a directory for %v", w.assigned)
	}
}

func TestFullDirectoryGetsNoReplicas(t *testing.T) {
	m := newMover(t)
	if err := errors.Join(m.open(), m.writes(30)); err != nil {
		t.Fatal(err)
	}
	m.commit(m.partition(1, "/b"), m.partition(2, "/a"), m.partition(3, "/c"), m.partition(4, "/c"), m.partition(5, "/c"))
	if err := m.set.AlterDir(t0, kafka.TopicPartition{Topic: "t"}, "/b"); err != nil {
		t.Fatal(err)
	}
	m.step()
	fill(t, m.fsys, m.replica(1))
	m.fsys.SetCapacity(0)
	m.finish()
	if r := m.replica(0); r.movesTo() != nil || r.Log().Dir().Path() != "/a" || !strings.Contains(strings.Join(m.notes, "\n"), "lacks room") {
		t.Errorf("the move was not cancelled: %q, %q", m.names(), m.notes)
	}
	wantErr(t, "move", m.set.AlterDir(t0, kafka.TopicPartition{Topic: "t"}, "/b"), kerr.KafkaStorageError)
	p := partitionRecord(1, 6, self)
	p.Directories = []kafka.UUID{kafka.DirUnassigned}
	m.commit(p)
	if err := m.check(true); err != nil || m.replica(6).Log().Dir().Path() != "/a" {
		t.Errorf("%v: %q", err, m.names())
	}
}

func TestRefusedReplicaIsForgottenWithItsTopic(t *testing.T) {
	w := newWorld(t)
	fill(t, w.fsys, w.led())
	w.apply(topicRecord(2, "b"), partitionRecord(2, 0, self), partitionRecord(2, 1, self), topicRecord(3, "c"), partitionRecord(3, 0, self))
	w.apply(&schema.RemoveTopicRecord{TopicID: w.set.Image().Topic("b").ID})
	if got := w.set.dirs.OfflinePartitions(); len(got) != 1 || got[0] != (kafka.TopicPartition{Topic: "c"}) {
		t.Errorf("offline: %v", got)
	}
}
