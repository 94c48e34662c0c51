package mirror

import (
	"math/rand/v2"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

var groupKey = CheckpointKey{"g", kafka.TopicPartition{Topic: "A.t"}}

func TestCheckpoint(t *testing.T) {
	flow := flowOf(t)
	published := Checkpoints{groupKey: {CheckpointKey: groupKey, Upstream: 1000, Downstream: 1000}}
	f := func(s *Syncs, offset, want kafka.Offset, wantNew bool) {
		t.Helper()
		cp, isNew, ok := flow.Checkpoint(published, s, "g", partition, Commit{offset, "m"})
		if !ok {
			cp.Downstream = -1
		}
		if cp.Downstream != want || isNew != wantNew || ok && cp.CheckpointKey != groupKey || isNew && cp.Metadata != "m" {
			t.Errorf("%d: %+v, new %v", offset, cp, isNew)
		}
	}
	whole := syncsOf(pairAt(2999, 2999, 3000))
	f(whole, 1000, 1000, false)
	f(whole, 1100, 1100, true)
	f(whole, 200, 200, true)                                              // the group was reset
	f(syncsOf(pairAt(5, 5, 1), pairAt(2000, 2000, 1)), 1100, 1000, false) // syncs are missing
	f(syncsOf(pairAt(2000, 2000, 1)), 1100, -1, false)
	f(syncsOf(pairAt(1004, 4, 5)), 1100, 5, true) // the copy was created again
	f(syncsOf(pairAt(2999, 1999, 2000)), 1100, 100, true)
	f(syncsOf(pairAt(2999, 999, 1000)), 1100, 0, true)
	f(syncsOf(), 1100, -1, false)
	flow = flowOf(t, "topics=u")
	f(whole, 1100, -1, false)
}

func TestCheckpointsOnlyAdvance(t *testing.T) {
	flow := flowOf(t)
	for seed := range uint64(50) {
		r, m, published := rand.New(rand.NewPCG(seed, 0)), new(copyModel), make(Checkpoints)
		var offset kafka.Offset
		var all []Checkpoint
		m.run(r, true, func() {
			offset += r.Int64N(8)
			if cp, isNew, _ := flow.Checkpoint(published, &m.syncs, "g", partition, Commit{Offset: offset}); isNew {
				published[groupKey], all = cp, append(all, cp)
			}
		})
		for i, cp := range all {
			if record, missed := m.missed(cp.Upstream, cp.Downstream, false); missed || i > 0 && cp.Downstream <= all[i-1].Downstream {
				t.Fatalf("seed %d: checkpoint %d of %v goes back, or skips %d", seed, i, all, record)
			}
		}
		if len(all) < 20 {
			t.Fatalf("seed %d: only %d checkpoints", seed, len(all))
		}
	}
}

func TestAdvances(t *testing.T) {
	at := func(p int32) kafka.TopicPartition { return kafka.TopicPartition{Topic: "A.t", Partition: p} }
	var checkpoints []Checkpoint
	for p := range int32(4) {
		checkpoints = append(checkpoints, Checkpoint{CheckpointKey: CheckpointKey{"g", at(p)}, Downstream: 5, Metadata: "m"})
	}
	equal(t, Advances(checkpoints, map[kafka.TopicPartition]Commit{at(0): {Offset: 4}, at(1): {Offset: 5}, at(2): {Offset: 6}}),
		map[kafka.TopicPartition]Commit{at(0): {5, "m"}, at(3): {5, "m"}})
}
