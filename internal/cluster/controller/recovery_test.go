package controller

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// recovering is a cluster whose quorum was recovered. Partition t-0 has the replicas 1, 2 and 3.
type recovering struct {
	*cluster
	logs  map[kafka.BrokerID][]int32 // the leader epoch of each record; others don't answer
	state RecoveryState              // the last one reported
}

// eachRecovery runs a test before directories had IDs, without ELR, and with it.
func eachRecovery(t *testing.T, lost []kafka.BrokerID, test func(*recovering)) {
	for _, version := range []metadata.Version{14, 21, 33} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			k := newCluster(t, bootstrap(version), "unclean.leader.election.enable", "true")
			k.c.opt.CompareCopies = true
			k.run(1, 2, 3)
			k.create("t", -1, -1, []int32{1, 2, 3})
			k.alterISR(1, "t", 0, 1)
			plan, err := Recover(k.c.Image(), lost, time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			img, err := HoldDeletions(plan.Image)
			if err != nil {
				t.Fatal(err)
			}
			k.c = New(k.c.opt, img, 2, k.c.NextOffset(), k.now)
			test(&recovering{cluster: k, logs: map[kafka.BrokerID][]int32{}})
		})
	}
}

// start starts a broker with a log, or with one that can't be read if log is nil.
func (k *recovering) start(id int32, log []int32, edit ...func(*kmsg.BrokerRegistrationRequest)) {
	k.logs[kafka.BrokerID(id)] = log
	k.register(id, 2, edit...)
	k.heartbeat(id)
}

func newDisk(q *kmsg.BrokerRegistrationRequest) { q.LogDirs = [][16]byte{dir(q.BrokerID, 7)} }

// pass lets time pass, in steps of five seconds.
func (k *recovering) pass(steps int) {
	for range steps {
		k.now = k.now.Add(5 * time.Second)
		for id := range k.logs {
			k.c.HeartbeatArrived(id, k.c.registration(id).Epoch, k.now)
		}
		for at := k.c.Deadline(); !at.After(k.now); at = k.c.Deadline() {
			res := k.apply(k.c.Tick(k.now))
			for ; res.Query != nil; res = k.apply(res.Then()) {
				answerLogs(k.now, res.Query, k.logs)
			}
			if res.Recovery != nil {
				k.state = *res.Recovery
			}
		}
	}
}

// expect lets ten minutes pass, and checks the leader and the brokers that are awaited.
func (k *recovering) expect(leader kafka.BrokerID, waiting string) {
	k.t.Helper()
	k.pass(120)
	got, _ := k.c.Image().ConfigValue(clusterDefaults, recoveryWaitingKey)
	if p := k.partition("t", 0); p.Leader != leader || got != waiting {
		k.t.Fatalf("leader %d, waiting for %q; want %d and %q; %+v", p.Leader, got, leader, waiting, k.state)
	}
}

func (k *recovering) reassign(target []int32) {
	k.do(&kmsg.AlterPartitionAssignmentsRequest{AllowReplicationFactorChange: true, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: target}},
	}}})
}

func (k *recovering) setDefault(name string, value *string) int16 {
	op := kmsg.IncrementalAlterConfigOpSet
	if value == nil {
		op = kmsg.IncrementalAlterConfigOpDelete
	}
	code, _ := alterOne(k.cluster, kmsg.ConfigResourceTypeBroker, "", name, op, value)
	return code
}

func TestRecoveryWaitsForAllReports(t *testing.T) {
	eachRecovery(t, nil, func(k *recovering) {
		k.expect(-1, "1,2,3")
		k.start(1, []int32{0, 0, 0, 0}) // the old leader and whole ISR
		k.start(2, []int32{0, 7})
		k.expect(-1, "3")
		k.c = New(k.c.opt, k.c.Image(), 3, k.c.NextOffset(), k.now)
		k.expect(-1, "3")
		k.start(3, nil)
		k.expect(-1, "3")
		k.logs[3] = []int32{0, 7, 7}
		k.expect(3, "")
		if !HoldsDeletions(k.c.Image()) || k.setDefault(recoveryHoldKey, nil) != 0 {
			k.t.Error("deletions are not held until the operator confirms")
		}
		if c := entries(k.c.Image().Config(clusterDefaults)); strings.Contains(fmt.Sprint(c), "recovery") || k.state.Partitions != 0 {
			k.t.Errorf("the recovery has not ended: %v, %+v", c, k.state)
		}
		k.checkInvariants(k.t)
	})
}

func TestRecoveryNeverElectsEmptyBroker(t *testing.T) {
	eachRecovery(t, []kafka.BrokerID{1, 2, 3}, func(k *recovering) {
		k.start(1, []int32{}, newDisk)
		k.start(2, []int32{})
		k.expect(-1, "")
		if k.state.Orphans != 1 {
			k.t.Errorf("%+v", k.state)
		}
		k.start(3, []int32{0}) // it was called lost by mistake
		k.expect(3, "")
	})
}

func TestRecoveryOfReassignedOrphan(t *testing.T) {
	eachRecovery(t, []kafka.BrokerID{1, 2, 3}, func(k *recovering) {
		k.start(4, []int32{})
		k.expect(-1, "")
		k.reassign([]int32{4})
		k.expect(4, "")
	})
}

func TestRecoveryGoesOnWithoutLostBroker(t *testing.T) {
	eachRecovery(t, []kafka.BrokerID{1}, func(k *recovering) {
		k.start(2, []int32{0})
		k.start(3, nil, newDisk)
		k.expect(-1, "3")
		for name, value := range map[string]*string{recoveryEpochKey: nil, recoveryWaitingKey: nil, recoveryLostKey: new("three")} {
			if code := k.setDefault(name, value); code != kerr.InvalidConfig.Code {
				k.t.Errorf("%s: error %d", name, code)
			}
		}
		k.setDefault(recoveryLostKey, new("1,3"))
		k.expect(2, "")
	})
}

func TestRecoveryAndOperator(t *testing.T) {
	eachRecovery(t, nil, func(k *recovering) {
		k.start(2, []int32{0})
		for _, target := range [][]int32{{2}, nil} { // neither may end the wait
			k.reassign(target)
			k.expect(-1, "1,3")
			if !k.c.awaitsReports(new(k.partition("t", 0))) || len(k.partition("t", 0).ISR) > 0 {
				k.t.Fatal(k.cluster.state("t", 0))
			}
		}
		k.do(&kmsg.ElectLeadersRequest{Version: 2})
		k.expect(-1, "1,3")
		k.do(&kmsg.ElectLeadersRequest{Version: 2, ElectionType: 1})
		k.expect(2, "")
	})
}

func TestRecoveryRefusesLogFromTheFuture(t *testing.T) {
	eachRecovery(t, []kafka.BrokerID{3}, func(k *recovering) {
		k.start(1, []int32{0})
		k.start(2, []int32{0, int32(k.partition("t", 0).LeaderEpoch) + 1})
		k.expect(-1, "2")
	})
}

func TestRecoverOvertakesEarlierRecovery(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1)
	k.create("t", 1, 1)
	var last [3]int64
	for _, age := range []time.Duration{-time.Hour, time.Minute, 50_000 * time.Hour} {
		plan, err := Recover(k.c.Image(), nil, age)
		if err != nil {
			t.Fatal(err)
		}
		p, _ := plan.Image.Topic("t").Partition(0)
		for i, n := range []int64{int64(p.LeaderEpoch), plan.Image.NextProducerID(), plan.Skip} {
			if n < last[i]+60 {
				t.Errorf("age %v: counter %d goes from %d to %d", age, i, last[i], n)
			}
			last[i] = n
		}
	}
	if _, err := Recover(k.c.Image(), []kafka.BrokerID{5}, 0); err == nil {
		t.Error("an unknown broker can be lost")
	}
}

// The recovery ends without a partition whose replicas are all lost, once the operator has
// confirmed the metadata. An empty broker must not lead it afterwards either.
func TestRecoveryEndsWithoutOrphan(t *testing.T) {
	eachRecovery(t, []kafka.BrokerID{1, 2, 3}, func(k *recovering) {
		k.start(1, []int32{})
		k.setDefault(recoveryHoldKey, nil)
		k.expect(-1, "")
		knowsDirs := k.c.Image().MetadataVersion().Facts().DirectoryAssignmentSupported
		if _, open := recoveryEpoch(k.c.Image()); open == knowsDirs || k.state.Orphans != 1 {
			k.t.Errorf("open: %v, %+v", open, k.state)
		}
		k.start(2, []int32{})
		k.expect(-1, "")
		k.start(4, []int32{})
		k.reassign([]int32{4})
		k.do(&kmsg.ElectLeadersRequest{Version: 2, ElectionType: 1})
		k.expect(4, "")
		k.checkInvariants(k.t)
	})
}

// All replicas have moved to the brokers 4 and 5 since the copy.
func TestRecoveryOfMovedPartition(t *testing.T) {
	eachRecovery(t, []kafka.BrokerID{3}, func(k *recovering) {
		if !k.c.Image().MetadataVersion().Facts().DirectoryAssignmentSupported {
			return
		}
		for _, id := range []int32{1, 2} {
			k.start(id, []int32{})
			k.reportDir(id, kafka.DirLost)
		}
		k.expect(-1, "")
		k.register(5, 2)
		k.start(4, []int32{0, 1})
		k.reportDir(4, dir(4, 0))
		k.expect(-1, "5")
		k.reportDir(5, dir(5, 0))
		k.start(5, []int32{0, 1, 1})
		k.expect(5, "")
		if p := k.partition("t", 0); fmt.Sprint(p.Replicas, p.Adding, p.Removing) != "[1 2 3 4 5] [4 5] [1 2]" {
			k.t.Error(k.cluster.state("t", 0))
		}
		k.checkInvariants(k.t)
	})
}

// The replica of broker 3 has moved to broker 4 since the copy. Broker 3 was down, and still has
// its old log.
func TestRecoveryWaitsForBrokerWithoutReplica(t *testing.T) {
	eachRecovery(t, []kafka.BrokerID{1, 2}, func(k *recovering) {
		k.register(4, 2)
		if plan, err := Recover(k.c.Image(), []kafka.BrokerID{1, 2}, 0); err != nil || fmt.Sprint(plan.Awaited) != "[3 4]" {
			k.t.Errorf("%+v, %v", plan, err)
		}
		k.start(3, []int32{0})
		k.expect(-1, "4")
		if k.c.Image().MetadataVersion().Facts().DirectoryAssignmentSupported {
			k.reportDir(4, dir(4, 0))
			k.start(4, []int32{0, 1})
			k.expect(4, "")
		}
	})
}
