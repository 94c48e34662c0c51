package controller

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// copyOf describes a broker that returns. had is the end of an incomplete copy, -1 or ranked.
type copyOf struct{ end, had int }

const ranked = -2

// stopAndReturn stops the brokers 3, 2 and 1, so that only 1 is eligible, and starts some again.
func stopAndReturn(t *testing.T, level metadata.Version, copies map[int32]copyOf) (*cluster, func(Result)) {
	k := newCluster(t, bootstrap(level))
	k.c.opt.CompareCopies = true
	k.run(1, 2, 3)
	k.create("t", -1, -1, []int32{1, 2, 3})
	for _, id := range []int32{3, 2, 1} {
		k.gone(id)
	}
	logs := map[kafka.BrokerID][]int32{}
	for _, id := range []int32{1, 2, 3} {
		if c, ok := copies[id]; ok {
			k.register(id, 2)
			if c.had >= 0 {
				k.reportDir(id, extension.IncompleteDir(int64(c.had)))
			}
			if c.had == ranked {
				k.reportDir(id, extension.RankedDir)
			}
			logs[kafka.BrokerID(id)] = make([]int32, c.end)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(copies)) {
		k.heartbeat(id)
	}
	finish := func(res Result) {
		for res = k.apply(res); res.Query != nil; res = k.apply(res.Then()) {
			answerLogs(k.now, res.Query, logs)
		}
		k.checkInvariants(t)
	}
	k.c.periodic.fence, k.c.periodic.noOp = time.Time{}, time.Time{}
	finish(k.c.Tick(k.now))
	return k, finish
}

func TestIncompleteReplica(t *testing.T) {
	type copies = map[int32]copyOf
	const none, whole = kafka.NoBroker, -1
	f := func(name string, c copies, wantByItself, wantUnclean kafka.BrokerID) {
		t.Helper()
		for _, level := range []metadata.Version{21, 33} { // without and with ELR
			k, finish := stopAndReturn(t, level, c)
			before := k.partition("t", 0)
			finish(k.c.ElectLeaders(Context{Now: k.now}, &kmsg.ElectLeadersRequest{Version: 2, ElectionType: 1}))
			p := k.partition("t", 0)
			if before.Leader != wantByItself || p.Leader != wantUnclean {
				t.Errorf("%s, level %d: leader %d, and %d after an unclean election", name, level, before.Leader, p.Leader)
			}
			if p.CleanSince != p.LeaderEpoch {
				t.Errorf("%s, level %d: the others wouldn't save their records: %+v", name, level, p)
			}
		}
	}
	f("alone", copies{1: {5, 10}}, none, 1)
	f("a whole copy", copies{1: {5, 10}, 2: {10, whole}}, 2, 2)
	f("a longer copy that lacks the end too", copies{1: {5, 10}, 2: {7, whole}}, none, 2)
	f("the longest of all", copies{1: {5, 10}, 2: {7, whole}, 3: {8, whole}}, 3, 3)
	f("a missing segment", copies{1: {10, 0}, 2: {10, whole}}, 2, 2)
	f("a missing segment, and a shorter copy", copies{1: {10, 0}, 2: {9, whole}}, none, 1)
	f("a missing segment, and only shorter copies", copies{1: {10, 0}, 2: {9, whole}, 3: {9, whole}}, 1, 1)
	f("two incomplete copies", copies{1: {5, 10}, 2: {10, 0}}, none, 2)
	f("all are incomplete", copies{1: {5, 10}, 2: {7, 10}, 3: {6, 10}}, 2, 2)
	f("alone after the wait", copies{1: {5, ranked}}, 1, 1)
	f("a stale copy after the wait", copies{1: {5, ranked}, 2: {2, whole}}, 1, 1)
	f("a longer copy after the wait", copies{1: {5, ranked}, 2: {7, 10}}, 2, 2)
	f("an equal copy that lacks a segment", copies{1: {5, ranked}, 2: {5, 0}}, 1, 1)
	f("the eligible replica is away", copies{2: {7, ranked}, 3: {6, ranked}}, none, 2)
}

// An incomplete replica catches up and joins the ISR while its missing segment is still repaired.
func TestIncompleteMemberOfISR(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1, 2)
	k.create("t", -1, -1, []int32{1, 2})
	k.reportDir(1, extension.IncompleteDir(0))
	k.alterISR(2, "t", 0, 2, 1)
	k.do(&kmsg.ElectLeadersRequest{Version: 2})
	k.reassign(1)
	expect := func(p metadata.Partition, leader kafka.BrokerID, replicas ...kafka.BrokerID) {
		t.Helper()
		if p.Leader != leader || !slices.Equal(p.Replicas, replicas) {
			t.Fatalf("want leader %d of %v: %+v", leader, replicas, p)
		}
	}
	expect(k.partition("t", 0), 2, 1, 2)
	k.reportDir(1, k.c.registration(1).LogDirs[0])
	expect(k.partition("t", 0), 1, 1)
}

// Broker 2 led epoch 0, and has an uncommitted tail. Then 1 and 3 committed up to 10 in epoch 1.
func TestStaleTailIsNotWhole(t *testing.T) {
	for _, left := range []int{0, 5} {
		k := newCluster(t, bootstrap(33))
		k.c.opt.CompareCopies = true
		k.run(1, 2, 3)
		k.create("t", -1, -1, []int32{2, 1, 3})
		for _, id := range []int32{2, 3, 1} {
			k.gone(id)
		}
		k.register(1, 2)
		k.reportDir(1, extension.IncompleteDir(10))
		k.heartbeat(1)
		k.register(2, 2)
		k.heartbeat(2)
		k.c.periodic.fence, k.c.periodic.noOp = time.Time{}, time.Time{}
		for res := k.apply(k.c.Tick(k.now)); res.Query != nil; res = k.apply(res.Then()) {
			answerLogs(k.now, res.Query, map[kafka.BrokerID][]int32{1: make([]int32, left), 2: make([]int32, 12)})
		}
		if p := k.partition("t", 0); p.Leader != kafka.NoBroker {
			t.Errorf("with %d records left, it doesn't wait for broker 3: %+v", left, p)
		}
	}
}

// answerEmpty answers for brokers whose logs are all empty.
func answerEmpty(now time.Time, s *unclean.LogEndQuery) {
	for s.Start(now, time.Minute); !s.Done(); now = now.Add(time.Millisecond) {
		for _, q := range s.Step(now) {
			switch req := q.Request.(type) {
			case *kmsg.ListOffsetsRequest:
				resp := &kmsg.ListOffsetsResponse{}
				for _, t := range req.Topics {
					out := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
					for _, p := range t.Partitions {
						out.Partitions = append(out.Partitions, kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition})
					}
					resp.Topics = append(resp.Topics, out)
				}
				q.Answer(now, resp, nil)
			case *kmsg.FetchRequest:
				resp := &kmsg.FetchResponse{}
				for _, t := range req.Topics {
					out := kmsg.FetchResponseTopic{TopicID: t.TopicID}
					for _, p := range t.Partitions {
						out.Partitions = append(out.Partitions, kmsg.FetchResponseTopicPartition{Partition: p.Partition, ErrorCode: kerr.OffsetOutOfRange.Code})
					}
					resp.Topics = append(resp.Topics, out)
				}
				q.Answer(now, resp, nil)
			}
		}
	}
}

// Two partitions wait for broker 4. Broker 3 is unfenced while the first query runs.
func TestQueriesOfWaitingPartitionsEnd(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.c.opt.CompareCopies = true
	k.run(1, 2, 3, 4)
	id := k.create("t", -1, -1, []int32{1, 2, 4}, []int32{1, 3, 4}).TopicID
	for _, id := range []int32{4, 3, 2, 1} {
		k.gone(id)
	}
	k.register(1, 2)
	k.do(&kmsg.AssignReplicasToDirsRequest{BrokerID: 1, BrokerEpoch: int64(k.c.registration(1).Epoch), Directories: []kmsg.AssignReplicasToDirsRequestDirectory{{
		ID: extension.IncompleteDir(10), Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{TopicID: id,
			Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{Partition: 0}, {Partition: 1}}}}}}})
	k.heartbeat(1)
	k.register(2, 2)
	k.heartbeat(2)
	k.c.periodic.fence, k.c.periodic.noOp = time.Time{}, time.Time{}
	res := k.apply(k.c.Tick(k.now))
	k.register(3, 2)
	k.heartbeat(3)
	n := 0
	for ; res.Query != nil && n < 1000; res = k.apply(res.Then()) {
		answerEmpty(k.now, res.Query)
		n++
	}
	if n > 5 {
		t.Errorf("%d surveys in a row, although every broker has answered each", n)
	}
}

func (k *cluster) reassign(to ...int32) {
	k.do(&kmsg.AlterPartitionAssignmentsRequest{AllowReplicationFactorChange: true, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: to}},
	}}})
}

func TestCancellationKeepsWholeCopy(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1, 2, 3)
	k.create("t", -1, -1, []int32{1})
	k.reassign(1, 2, 3)
	k.alterISR(1, "t", 0, 1, 2)
	k.reportDir(1, extension.IncompleteDir(0))
	k.alterISR(2, "t", 0, 2, 1)
	k.reassign()
	if !slices.Contains(k.partition("t", 0).Replicas, 2) {
		t.Errorf("the only whole replica was removed: %+v", k.partition("t", 0))
	}
}

// Broker 1 lacks an old segment, but has the longest log and leads. The others must stay until it
// has that segment or has given it up, also while they restart.
func TestReassignmentToIncompleteLeader(t *testing.T) {
	k, _ := stopAndReturn(t, 33, map[int32]copyOf{1: {10, 0}, 2: {9, -1}, 3: {9, -1}})
	k.reassign(1)
	if p := k.partition("t", 0); p.Leader != 1 || len(p.Replicas) != 3 {
		t.Fatalf("the replicas with the segment were removed: %+v", p)
	}
	k.gone(2)
	k.gone(3)
	k.reassign(1)
	if len(k.partition("t", 0).Replicas) != 3 {
		t.Fatalf("stopped replicas with the segment were removed: %+v", k.partition("t", 0))
	}
	k.reportDir(1, k.c.registration(1).LogDirs[0])
	if len(k.partition("t", 0).Replicas) != 1 {
		t.Errorf("the reassignment doesn't end: %+v", k.partition("t", 0))
	}
}

// The last leader knows of no loss, so the partition must not wait for broker 3.
func TestWholeLastLeaderBesideLongerIncompleteCopy(t *testing.T) {
	if k, _ := stopAndReturn(t, 33, map[int32]copyOf{1: {5, -1}, 2: {7, 10}}); k.partition("t", 0).Leader != 2 {
		t.Errorf("%+v", k.partition("t", 0))
	}
}

// Brokers 1 and 2 have waived the same segment. A failover must keep the rest of the ISR.
func TestFailoverBetweenRankedReplicas(t *testing.T) {
	k, finish := stopAndReturn(t, 33, map[int32]copyOf{1: {10, ranked}, 2: {10, 0}, 3: {10, 0}})
	k.alterISR(1, "t", 0, 1, 2, 3)
	k.reportDir(2, extension.RankedDir)
	k.gone(1)
	finish(k.c.Tick(k.now))
	if p := k.partition("t", 0); p.Leader != 2 || !slices.Equal(p.ISR, []kafka.BrokerID{2, 3}) {
		t.Errorf("%+v", p)
	}
}

// The last member of the ISR finds that it lacks records, which leaves it in the ELR.
func TestRankedMemberOfELRJoinsISR(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.c.opt.CompareCopies = true
	k.run(1, 2, 3)
	k.create("t", -1, -1, []int32{1, 2, 3})
	k.gone(3)
	k.gone(2)
	k.reportDir(1, extension.IncompleteDir(10))
	if p := k.partition("t", 0); p.Leader != kafka.NoBroker || !slices.Equal(p.ELR, []kafka.BrokerID{1}) {
		t.Fatalf("before the wait has ended: %+v", p)
	}
	k.reportDir(1, extension.RankedDir)
	k.apply(k.c.Tick(k.now))
	if p := k.partition("t", 0); p.Leader != 1 || !slices.Equal(p.ISR, []kafka.BrokerID{1}) {
		t.Errorf("after the wait: %+v", p)
	}
}

// The election leaves the ISR as it is, but the new leader may have lost markers.
func TestIncompleteMemberOfISRNeedsTxnRepair(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1, 2, 3)
	k.create("t", -1, -1, []int32{1, 2, 3})
	k.reportDir(1, extension.IncompleteDir(0))
	k.alterISR(2, "t", 0, 2, 3, 1)
	for leader, want := range map[int32][]kafka.TopicPartition{1: {{Topic: "t"}}, 3: nil} {
		election := schema.NewPartitionChangeRecord()
		election.TopicID, election.PartitionID, election.Leader = k.c.Image().Topic("t").ID, 0, leader
		if got, _ := k.c.UncleanElections([]Record{{Message: election}}); !slices.Equal(got, want) {
			t.Errorf("leader %d: got %v, want %v", leader, got, want)
		}
	}
}

// A broker reports its replica as whole if no election follows its rank. It has still lost records.
func TestUnreportedLastLeaderNeedsTxnRepair(t *testing.T) {
	k, _ := stopAndReturn(t, 33, map[int32]copyOf{1: {5, 10}})
	p, id := k.partition("t", 0), k.c.Image().Topic("t").ID
	if !slices.Contains(p.LastKnownELR, 1) || !p.Incomplete(1) {
		t.Fatalf("%+v", p)
	}
	for _, dir := range []kafka.DirectoryID{extension.RankedDir, k.c.registration(1).LogDirs[0]} {
		report := schema.NewPartitionChangeRecord()
		report.TopicID, report.PartitionID = id, 0
		report.Directories = append(report.Directories, dir, p.Directory(2), p.Directory(3))
		k.apply(Result{Records: []Record{{Message: report, Version: 2}}})
	}
	election := schema.NewPartitionChangeRecord()
	election.TopicID, election.PartitionID, election.Leader = id, 0, 1
	if got, _ := k.c.UncleanElections([]Record{{Message: election}}); len(got) != 1 {
		t.Errorf("got %v for %+v", got, k.partition("t", 0))
	}
}

// The only replica crashes during a move, and returns. Its next request both ends the recovery and
// adds the new replica to the ISR. That hands the partition over, and loses nothing.
func TestEndOfMoveAfterCrashIsNoLoss(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1, 2)
	k.create("t", -1, -1, []int32{1})
	k.reassign(2)
	k.gone(1)
	k.register(1, 2)
	k.heartbeat(1)
	p, id := k.partition("t", 0), k.c.Image().Topic("t").ID
	if p.Leader != 1 || p.Recovery != metadata.Recovering {
		t.Fatalf("after the restart: %+v", p)
	}

	// An election of the same replica that its leader hasn't asked for may lose records.
	forced := schema.NewPartitionChangeRecord()
	forced.TopicID, forced.PartitionID, forced.Leader, forced.ISR = id, 0, 2, []int32{2}
	if elected, _ := k.c.UncleanElections([]Record{{Message: forced}}); len(elected) != 1 {
		t.Errorf("a forced election: got %v", elected)
	}

	res := k.c.AlterPartition(Context{Now: k.now}, &kmsg.AlterPartitionRequest{
		Version: 2, BrokerID: 1, BrokerEpoch: k.epoch(1),
		Topics: []kmsg.AlterPartitionRequestTopic{{TopicID: id, Partitions: []kmsg.AlterPartitionRequestTopicPartition{{
			LeaderEpoch: int32(p.LeaderEpoch), PartitionEpoch: int32(p.PartitionEpoch), NewISR: []int32{1, 2},
		}}}},
	})
	if elected, returned := k.c.UncleanElections(res.Records); len(elected)+len(returned) != 0 {
		t.Errorf("the end of the move: elected %v, returned %v", elected, returned)
	}
	k.apply(res)
	if after := k.partition("t", 0); after.Leader != 2 || len(after.Replicas) != 1 || after.CleanSince != p.CleanSince {
		t.Errorf("after the move: %+v", after)
	}
}
