package raft_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// TestOldVotersReturn recovers a quorum of three from node 1 alone. Broker 4 follows it. Nodes 2
// and 3, a majority of the old quorum, then return, and exchange some messages with node 1 before
// they are left to themselves. Whatever they have learned, they must never lead node 1 or 4.
func TestOldVotersReturn(t *testing.T) {
	for _, dynamic := range []bool{false, true} {
		for messages := range 16 {
			t.Run(fmt.Sprintf("dynamic=%v/messages=%d", dynamic, messages), func(t *testing.T) {
				if err := oldVotersReturn(t, dynamic, messages); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

func oldVotersReturn(t *testing.T, dynamic bool, messages int) (err error) {
	defer invariant.Recover(&err)
	q := &quorum{now: time.UnixMilli(1_000_000), dynamic: dynamic}
	do := func(commands ...string) {
		for _, c := range commands {
			if err := q.do(strings.Fields(c)); err != nil {
				t.Fatalf("%s: %v", c, err)
			}
		}
	}
	run := func() {
		for range 100 {
			do("advance 100ms", "deliver")
		}
	}
	do("nodes 3 observers=1")
	run()
	do("crash 1", "crash 2", "crash 3", "crash 4")

	// Do to node 1 what package salvage does.
	q.voters = 1
	controller, broker := q.nodes[0], q.nodes[3]
	id := kafka.OffsetAndEpoch{Offset: controller.end() + 1, Epoch: controller.election.Epoch + raft.RecoveryEpochStep}
	controller.log, controller.start, controller.snaps = nil, id.Offset, []kafka.OffsetAndEpoch{id}
	controller.election = raft.NoElection
	controller.election.Epoch = id.Epoch
	if dynamic {
		controller.snapCtl = []raft.ControlRecord{raft.KRaftVersion(1), raft.Voters{Set: q.set()}}
	}
	do("start 1", "start 4")
	run()

	q.out.Reset()
	q.voters = 3
	do("isolate 1", "start 2", "start 3")
	run()
	do("join 1", "propose 2 9", "propose 3 9")
	for !slices.ContainsFunc(q.waiting, func(w waiting) bool { return w.to == 1 && w.from != 4 }) {
		do("advance 10ms")
	}
	for i := 0; i < messages && len(q.waiting) > 0; i++ {
		w := q.waiting[0]
		q.waiting = q.waiting[1:]
		q.pass(w)
	}
	do("isolate 1", "propose 1 3")
	run()
	do("join 1")
	run()

	for line := range strings.Lines(q.out.String()) {
		node, event, _ := strings.Cut(line, ": ")
		follows := strings.HasPrefix(event, "follower") && !strings.Contains(event, "leader=1")
		if (node == "1" || node == "4") && (follows || strings.HasPrefix(event, "truncate")) {
			t.Error(line)
		}
	}
	// The new quorum has written a LeaderChange and three records.
	for _, m := range []*member{controller, broker} {
		if s := m.r.Status(); s.Leader != 1 || s.HighWatermark < id.Offset+4 {
			t.Errorf("node %d has leader %d and high watermark %d", m.id, s.Leader, s.HighWatermark)
		}
	}
	return nil
}

// TestCurrent restarts a node with a snapshot. Its metadata must not count as current before it has
// heard from a leader, or its old ACLs would be enforced.
func TestCurrent(t *testing.T) {
	q := &quorum{now: time.UnixMilli(1_000_000)}
	do := func(commands ...string) { q.settle(t, commands...) }
	do("nodes 3 observers=1")
	do("crash 4")
	n := q.nodes[3]
	n.snaps = []kafka.OffsetAndEpoch{{Offset: n.end(), Epoch: n.election.Epoch}}
	do("isolate 4", "start 4")
	if s := n.r.Status(); s.HighWatermark <= 0 || s.Current != 0 {
		t.Errorf("alone: high watermark %d, current at %d", s.HighWatermark, s.Current)
	}
	do("join 4")
	for _, m := range q.nodes {
		if s := m.r.Status(); s.Current <= 0 || s.Current > s.HighWatermark {
			t.Errorf("node %d: high watermark %d, current at %d", m.id, s.HighWatermark, s.Current)
		}
	}
}

// TestVoteFarAhead checks that a candidate with an absurd epoch doesn't stop the quorum.
func TestVoteFarAhead(t *testing.T) {
	q := &quorum{now: time.UnixMilli(1_000_000)}
	q.settle(t, "nodes 3")
	before := q.nodes[0].r.Status()
	n := q.nodes[0]
	n.lastID++
	var answer *kmsg.VoteResponseTopicPartition
	n.asked[n.lastID] = func(r kmsg.Response) { answer = &r.(*kmsg.VoteResponse).Topics[0].Partitions[0] }
	n.step(raft.Request{ID: n.lastID, Listener: "CONTROLLER", Msg: &kmsg.VoteRequest{VoterID: -1, Topics: []kmsg.VoteRequestTopic{{
		Topic:      kafka.ClusterMetadataTopic,
		Partitions: []kmsg.VoteRequestTopicPartition{{CandidateID: 2, CandidateEpoch: raft.RecoveryEpochStep}},
	}}}})
	q.settle(t)
	if answer == nil || answer.VoteGranted || answer.ErrorCode != 0 {
		t.Errorf("K12: got %+v, want a rejection without an error", answer)
	}
	if s := q.nodes[0].r.Status(); s.Leader != before.Leader || s.Epoch != before.Epoch {
		t.Errorf("leader %d in epoch %d, want %d in %d", s.Leader, s.Epoch, before.Leader, before.Epoch)
	}
}

// settle runs the commands, and then the quorum for ten seconds.
func (q *quorum) settle(t *testing.T, commands ...string) {
	for _, c := range append(commands, slices.Repeat([]string{"advance 100ms", "deliver"}, 100)...) {
		if err := q.do(strings.Fields(c)); err != nil {
			t.Fatalf("%s: %v", c, err)
		}
	}
}
