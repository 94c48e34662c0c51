package safety

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// TestSteps checks the texts and the special cases. TestSafety in package sim compares verdicts
// with the decisions of the controller and the leaders.
func TestSteps(t *testing.T) {
	type ids = []kafka.BrokerID
	a := kafka.TopicPartition{Topic: "a"}
	c := &Cluster{
		Brokers:    []Broker{{ID: 1, Live: true}, {ID: 2, Live: true}, {ID: 3}, {ID: 4, Live: true}},
		Voters:     []Voter{{7, true}, {8, true}, {9, false}},
		Partitions: []Partition{{ID: a, Leader: 1, Replicas: ids{1, 2, 3}, ISR: ids{1, 2}, MinISR: 2, Size: 100}},
	}
	f := func(v Verdict, want string) {
		t.Helper()
		if got, err := json.Marshal(v); err != nil || !strings.Contains(string(got), want) {
			t.Errorf("got %s, %v\nwant %s", got, err, want)
		}
	}
	move := func(to ...kafka.BrokerID) Verdict { return Reassign(c, []Move{{Partition: a, Replicas: to}}) }
	const yes = `{"safe":true,"reasons":[],`
	f(Stop(c, 3, 4, 9), yes+`"risks":[{"node":1,"quorum":false,"noWrites":["a-0"]},{"node":2,"quorum":false,"noWrites":["a-0"]},{"node":7,"quorum":true},{"node":8,"quorum":true}]}`)
	f(Stop(c, 1), `{"safe":false,"reasons":[{"kind":"no-writes","partition":"a-0","text":"a-0 would stop accepting writes: in sync [2], min.insync.replicas=2"}]`)
	f(Stop(c, 1, 2), "a-0 would go offline")
	f(Stop(c, 7), "would lose their majority: 1 of 3 in sync, 2 needed")
	f(Stop(c, 5), "node 5 is neither")
	f(Stop(&Cluster{}), "no majority now")
	f(RemoveController(c, 9), yes)
	f(RemoveController(c, 8), "1 of 2 in sync, 2 needed")
	f(RemoveController(c, 1), "not a voter")
	f(RemoveController(&Cluster{Voters: c.Voters, StaticVoters: true}, 9), "kraft.version")
	f(SetMinISR(c, 3), "in sync [1 2], min.insync.replicas=3")
	f(SetMinISR(c, 2, "a", "b"), "topic b does not exist")
	f(Drain(c, 3), yes)
	f(Drain(c, 3), `"unchecked":["broker 4 would receive 100 bytes, and its free space is unknown"]`)
	f(Drain(c, 2, 3), "lower the replication factor")
	f(move(1, 3), "brokers [3] are down or not in sync")
	f(move(1), `"kind":"few-copies"`)
	f(CancelMove(c, a), "a-0 is not moving")
	f(move(1, 1), "twice")
	f(move(5), "not registered")
	f(move(), "at least one replica")
	c.Partitions[0].MinISR, c.Partitions[0].NextMinISR = 1, 3
	f(Stop(c, 2), yes)
	f(Stop(c, 1), "in sync [2], min.insync.replicas=3")
	f(move(1, 3, 4), yes)
	f(move(2, 3, 4), "when its move ends")
	c.Partitions[0].MinISR, c.Partitions[0].NextMinISR = 2, 0
	c.Brokers[3].Disk = balance.Disk{Capacity: 1000, Used: 750}
	if v := Drain(c, 3); !v.Safe || !strings.Contains(fmt.Sprint(v.Unchecked), "broker 4 would be 85 % full") {
		t.Errorf("above the ceiling: %+v", v)
	}
	c.Partitions[0].In, c.CopyRate = 500, 400
	if v := Drain(c, 3); !v.Safe || !strings.Contains(fmt.Sprint(v.Unchecked), "500 bytes a second of new records, so with a throttle of 400") {
		t.Errorf("with a low throttle: %+v", v)
	}
	c.Partitions[0].In, c.CopyRate, c.Brokers[3].Disk.Used = 0, 0, 851
	f(Drain(c, 3), "broker 4 would receive 100 bytes, but has room for 99")
	c.Partitions[0].Size, c.Partitions[0].Skipped = 1000, 900
	f(Drain(c, 3), "broker 4 would receive 100 bytes, but has room for 99")
	c.Partitions[0].Size, c.Partitions[0].Skipped = 100, 0
	c.Brokers[3].Cordoned = true
	f(move(1, 2, 4), "cordoned")
	// With one replica, min.insync.replicas=2 has no effect, until a move adds a second one.
	c.Partitions[0].Replicas, c.Partitions[0].ISR = ids{1}, ids{1}
	f(move(2), "until its new replicas have caught up")
	c.Brokers[1].Disk = balance.Disk{Capacity: 1000, Used: 700, Reserve: 150}
	c.Partitions = append(c.Partitions, Partition{ID: kafka.TopicPartition{Topic: "b"}, Leader: 1, Replicas: ids{1, 2}, ISR: ids{1}, Adding: ids{2}, MinISR: 1, Size: 80})
	f(move(2), "broker 2 would receive 100 bytes, but has room for 70")
	b := &c.Partitions[1]
	f(CancelMove(c, b.ID), yes)
	b.LastCopies = ids{2}
	f(CancelMove(c, b.ID), "b-0 would leave broker 2, which has records that remote storage lacks")
	b.LastCopies = ids{1}
	f(CancelMove(c, b.ID), yes)
	b.Leader, b.ISR = 2, ids{2}
	f(CancelMove(c, b.ID), "b-0 would go offline")
	b.Leader, b.ISR = 1, ids{1}
	c.Partitions[0].Leader, c.Partitions[0].ISR = kafka.NoBroker, nil
	f(SetMinISR(c, 1), "a-0 would stay offline")
	f(SetMinISR(c, 1, "b"), yes)
}

func TestUnreachableVoters(t *testing.T) {
	c := &Cluster{
		Voters: []Voter{{7, true}, {8, true}, {9, true}},
		Reach:  Reach{Leader: 7, Unreached: []extension.UnreachedVoter{{ID: 9, Host: "h", Port: 1}}},
	}
	f := func(v Verdict, want string) {
		t.Helper()
		if got, err := json.Marshal(v); err != nil || !strings.Contains(string(got), want) {
			t.Errorf("got %s, %v\nwant %s", got, err, want)
		}
	}
	f(Stop(c, 7), "can't reach [9 at h:1]")
	f(RemoveController(c, 7), "can't reach")
	f(Stop(c, 9), `"safe":true`) // the restart that corrects the address
	f(Stop(c), `"risks":[{"node":7,"quorum":true}]`)
	c.Voters = append(c.Voters, Voter{10, true}, Voter{11, true})
	f(Stop(c, 7), `"safe":true`)
	f(Stop(c, 7, 8), "can't reach")
}

// drain chooses the directory. With a plain reassignment, the broker may take its small disk.
func TestDrainNeedsOnlyOneLargeDisk(t *testing.T) {
	one := []kafka.BrokerID{1}
	disk := balance.DiskOf(&kmsg.DescribeLogDirsResponse{Dirs: []kmsg.DescribeLogDirsResponseDir{
		{Dir: "/small", TotalBytes: 600, UsableBytes: 600}, {Dir: "/large", TotalBytes: 6000, UsableBytes: 6000},
	}})
	c := &Cluster{
		Brokers:    []Broker{{ID: 1, Live: true}, {ID: 2, Live: true, Disk: disk}},
		Voters:     []Voter{{ID: 1, Live: true}},
		Partitions: []Partition{{Leader: 1, Replicas: one, ISR: one, Size: 5700}},
	}
	if v := Drain(c, 1); !v.Safe {
		t.Error(v.Reasons)
	}
	if v := Reassign(c, []Move{{Replicas: []kafka.BrokerID{2}}}); !v.Has(NoSpace) {
		t.Error(v.Reasons)
	}
	c.Partitions[0].Size++
	if v := Drain(c, 1); !v.Has(NoSpace) {
		t.Error(v.Reasons)
	}
}
