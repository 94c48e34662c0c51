package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// copyOf describes a broker that returns. had is the end of an incomplete copy, or -1.
type copyOf struct{ end, had int }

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
			if k.register(id, 2); c.had >= 0 {
				k.reportDir(id, kafka.IncompleteDir(int64(c.had)))
			}
			k.heartbeat(id)
			logs[kafka.BrokerID(id)] = make([]int32, c.end)
		}
	}
	finish := func(res Result) {
		for res = k.apply(res); res.Survey != nil; res = k.apply(res.Then()) {
			answerLogs(k.now, res.Survey, logs)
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
			if p.CleanSince != p.LeaderEpoch || p.Incomplete(p.Leader) {
				t.Errorf("%s, level %d: the others wouldn't save their records, or the leader is offline: %+v", name, level, p)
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
}

// An incomplete replica catches up and joins the ISR while its missing segment is still repaired.
func TestIncompleteMemberOfISR(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1, 2)
	k.create("t", -1, -1, []int32{1, 2})
	k.reportDir(1, kafka.IncompleteDir(0))
	k.alterISR(2, "t", 0, 2, 1)
	k.do(&kmsg.ElectLeadersRequest{Version: 2})
	k.do(&kmsg.AlterPartitionAssignmentsRequest{AllowReplicationFactorChange: true, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1}}},
	}}})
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
