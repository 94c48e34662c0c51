package mirror

import (
	"cmp"
	"math/rand/v2"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

var groupKey = CheckpointKey{"g", kafka.TopicPartition{Topic: "A.t"}}

// progressOf translates in a copy that has only the mirror's records, and ends with its syncs.
func progressOf(flow *Flow, published Checkpoints, s *Syncs, g Group, change ...func(*Ledger)) Progress {
	p, end := NoPosition, max(s.of(partition).end(Downstream), 0)
	p.Copy, g.Name, g.Here.Epoch = Ledger{Valid: true, Epoch: -1, End: end, Adopted: end}, "g", -1
	for _, f := range change {
		f(&p.Copy)
	}
	l, _ := flow.Link(partition, p, s, logOf(oldTopic, 1e6), logOf(oldTopic, end))
	progress, _ := l.Checkpoint(published, g)
	return progress
}

func TestCheckpoint(t *testing.T) {
	flow := flowOf(t)
	published := Checkpoints{groupKey: {CheckpointKey: groupKey, Upstream: 1000, Downstream: 1000, CopyLog: CopyLog{true, oldTopic, -1}}}
	f := func(s *Syncs, offset, want kafka.Offset, wantNew bool) {
		t.Helper()
		p := progressOf(flow, published, s, Group{Here: Commit{Offset: offset, Metadata: "m"}})
		cp, isNew, ok := cmp.Or(p.Checkpoint, &Checkpoint{Downstream: -1}), p.New, p.Checkpoint != nil
		if cp.Downstream != want || isNew != wantNew || (ok && cp.CheckpointKey != groupKey) || (isNew && cp.Metadata != "m") {
			t.Errorf("%d: %+v, new %v", offset, cp, isNew)
		}
	}
	whole := syncsOf(pairAt(2999, 2999, 3000))
	f(whole, 1000, 1000, false)
	f(whole, 1100, 1100, true)
	f(whole, 200, 200, true)                                              // the group was reset
	f(syncsOf(pairAt(5, 5, 1), pairAt(2000, 2000, 1)), 1100, 1000, false) // syncs are missing
	f(syncsOf(pairAt(2000, 2000, 1)), 1100, 1000, false)
	f(syncsOf(pairAt(1004, 4, 5)), 1100, 5, true) // the copy was created again
	f(syncsOf(pairAt(2999, 1999, 2000)), 1100, 100, true)
	f(syncsOf(pairAt(2999, 999, 1000)), 1100, 0, true)
	f(syncsOf(), 1100, 0, true) // the copy is empty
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
			if p := progressOf(flow, published, &m.syncs, Group{Here: Commit{Offset: offset}}); p.New {
				published[groupKey], all = *p.Checkpoint, append(all, *p.Checkpoint)
			}
		})
		for i, cp := range all {
			if record, missed := m.missed(cp.Upstream, cp.Downstream, false); missed || (i > 0 && cp.Downstream <= all[i-1].Downstream) {
				t.Fatalf("seed %d: checkpoint %d of %v goes back, or skips %d", seed, i, all, record)
			}
		}
		if len(all) < 20 {
			t.Fatalf("seed %d: only %d checkpoints", seed, len(all))
		}
	}
}

func TestAdvances(t *testing.T) {
	f := func(there, want *Commit) {
		t.Helper()
		equal(t, progressOf(flowOf(t), nil, syncsOf(pairAt(9, 9, 10)), Group{Here: Commit{5, -1, "m"}, There: there}).Commit, want)
	}
	five := &Commit{5, -1, "m"}
	f(nil, five)
	f(&Commit{4, -1, ""}, five)
	f(&Commit{5, -1, ""}, nil)
	f(&Commit{6, -1, ""}, nil)
	f(&Commit{100, -1, ""}, five) // beyond the end
}

func TestCommitWithoutEpochInReusedOffsets(t *testing.T) {
	for offset, want := range map[int64]int64{40: 40, 70: 50, 100: 50, 101: 151} {
		p := progressOf(flowOf(t), nil, syncsOf(pairAt(49, 49, 50), pairAt(129, 179, 79)), Group{Here: Commit{Offset: offset}},
			func(l *Ledger) { l.ReusedFrom, l.ReusedTo = 50, 100 })
		equal(t, p.Checkpoint.Downstream, want)
	}
}

func TestCommitStaysAheadOfReset(t *testing.T) {
	published := Checkpoints{groupKey: {CheckpointKey: groupKey, Upstream: 50, Downstream: 50, CopyLog: CopyLog{true, oldTopic, -1}}}
	for offset, want := range map[int64]string{10: "g stays at offset 60 of A.t-0 on B", 50: ""} {
		g := Group{Here: Commit{Offset: offset}, There: &Commit{60, -1, ""}}
		says(t, progressOf(flowOf(t, "sync.group.offsets.enabled=true"), published, syncsOf(pairAt(99, 99, 100)), g).Warnings, want)
	}
}
