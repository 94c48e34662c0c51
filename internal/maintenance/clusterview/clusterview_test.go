package clusterview

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/quota/admission"
)

// laggingView has three brokers. Broker 3 follows broker 2 in a-1, but lags behind broker 1 in a-0.
func laggingView() *View {
	v := &View{Reports: map[kafka.BrokerID]*Report{}}
	for _, id := range []kafka.BrokerID{1, 2, 3} {
		v.Brokers = append(v.Brokers, safety.Broker{ID: id, Live: true})
		v.Reports[id] = &Report{Addr: fmt.Sprintf("host%d:9092", id), Answered: true, alive: []kafka.BrokerID{1, 2, 3}}
	}
	return v
}

func laggingTopics(*Report) ([]kmsg.MetadataResponseTopic, error) {
	return []kmsg.MetadataResponseTopic{{Topic: new("a"), Partitions: []kmsg.MetadataResponseTopicPartition{
		{Leader: 1, Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2}},
		{Partition: 1, Leader: 2, Replicas: []int32{2, 3}, ISR: []int32{2, 3}},
	}}}, nil
}

// readEdited fills in the partitions of laggingView. edit may change what a broker says.
func (v *View) readEdited(edit func(*Report, *kmsg.MetadataResponseTopic)) {
	v.readTopics(func(r *Report) ([]kmsg.MetadataResponseTopic, error) {
		topics, err := laggingTopics(r)
		edit(r, &topics[0])
		return topics, err
	})
}

// TestViewMerge changes the report of one broker. The others agree, and may have digests.
func TestViewMerge(t *testing.T) {
	type topic = kmsg.MetadataResponseTopic
	f := func(id kafka.BrokerID, edit func(*Report, *topic), want string) {
		t.Helper()
		for _, digest := range []string{"", "same"} {
			v := laggingView()
			for other, r := range v.Reports {
				if other != id {
					r.digest = digest
				}
			}
			v.readEdited(func(r *Report, described *topic) {
				if r == v.Reports[id] {
					edit(r, described)
				}
			})
			if got := fmt.Sprint(v.Partitions[1].ISR, v.Changing, v.Incomplete); !strings.Contains(got, want) {
				t.Errorf("digest %q: got %s, want %s", digest, got, want)
			}
		}
	}
	shrink := func(_ *Report, t *topic) { t.Partitions[1].ISR = []int32{2} }
	f(1, func(*Report, *topic) {}, "[2 3] false <nil>")
	f(1, shrink, "[2 3] true <nil>")
	f(2, shrink, "[2] true <nil>")
	f(3, shrink, "[2 3] true <nil>")
	f(1, func(_ *Report, t *topic) {
		p := &t.Partitions[1]
		p.ISR, p.Leader, p.LeaderEpoch = []int32{3}, 3, 1
	}, "[3] true <nil>")
	f(1, func(_ *Report, t *topic) { t.Partitions = nil }, "[2 3] true <nil>")
	f(3, func(_ *Report, t *topic) { t.Partitions[1].Replicas = []int32{2} }, "disagree about the replicas of a-1")
	f(3, func(r *Report, _ *topic) { r.alive = nil }, "which brokers are alive")
	f(3, func(r *Report, _ *topic) { r.Err = context.DeadlineExceeded }, "doesn't answer")
	f(3, func(r *Report, _ *topic) {
		r.Sizes = map[kafka.TopicPartition]int64{{Topic: "hidden", Partition: 0}: 1}
	}, "needs Describe")
}

func TestBrokersThatAgreeAreReadOnce(t *testing.T) {
	f := func(want string, failing kafka.BrokerID, digests ...string) {
		t.Helper()
		v := laggingView()
		for i, digest := range digests {
			v.Reports[kafka.BrokerID(i+1)].digest = digest
		}
		var asked []string
		v.readTopics(func(r *Report) ([]kmsg.MetadataResponseTopic, error) {
			asked = append(asked, r.Addr[4:5])
			if r == v.Reports[failing] {
				return nil, context.DeadlineExceeded
			}
			return laggingTopics(r)
		})
		if got := fmt.Sprint(asked, len(v.Partitions), v.Incomplete != nil); got != want {
			t.Errorf("digests %q: got %s, want %s", digests, got, want)
		}
	}
	f("[1] 2 false", 0, "x", "x", "x")
	f("[1 2] 2 false", 0, "x", "y", "x")
	f("[1 2 3] 2 false", 0, "", "", "x")
	f("[1 2] 2 true", 1, "x", "x", "x")
}

// TestDoctor verifies that each piece of evidence leads to its finding and to no other.
func TestDoctor(t *testing.T) {
	f := func(edit func(*Diagnosis), want ...string) {
		t.Helper()
		x := &Diagnosis{View: laggingView(), interval: time.Second, probes: map[kafka.BrokerID]*brokerProbe{1: {}, 2: {}, 3: {}}}
		x.readTopics(laggingTopics)
		edit(x)
		got := x.explain(3, x.Partitions[:1], FirstFew)
		for i := range want {
			if len(got) != len(want) || !strings.Contains(got[i], want[i]) {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	}
	type dirs = []kmsg.DescribeLogDirsResponseDir
	const link = "only behind broker 1"
	f(func(*Diagnosis) {}, link)
	f(func(x *Diagnosis) { x.Reports[3].Addr = "host2:9092" }, "advertises host2:9092, and so does broker 2")
	f(func(x *Diagnosis) { // it has replaced broker 4
		x.Brokers, x.Reports[4] = append(x.Brokers, safety.Broker{ID: 4}), x.Reports[3]
	}, link)
	f(func(x *Diagnosis) { x.Partitions = x.Partitions[:1] }, "no evidence")
	f(func(x *Diagnosis) { x.Brokers = x.Brokers[:2] }, "highwater drain 3")
	f(func(x *Diagnosis) { x.Brokers[2].Live = false }, "network path to the active controller")
	f(func(x *Diagnosis) { x.Brokers[2].Live, x.Reports[3].Addr = false, "host2:9092" }, "broker 2 now has its address host2:9092")
	f(func(x *Diagnosis) { x.probes[3].answer = context.DeadlineExceeded }, "paused")
	f(func(x *Diagnosis) { x.probes[1].slowest = 2 * time.Second }, "Its leader, broker 1, took 2s")
	f(func(x *Diagnosis) {
		x.Reports[1].overloads = []admission.Overload{{Resource: admission.DiskWrites, Dir: "/d", Waiting: 3, OldestMs: 2500}}
	}, "Its leader, broker 1, is overloaded: writes wait for the disk of /d (3 now, the oldest for 2.5s)")
	f(func(x *Diagnosis) {
		x.Reports[1].memory = admission.MemoryShortage{LimitBytes: 256e6, Waiting: 3, OldestMs: 2500}
	}, "has requests that wait for memory (3 now, the oldest for 2.5s). Other requests hold all 256.0 MB.")
	f(func(x *Diagnosis) { x.Reports[1].memory.Closed = 7 }, "has closed stalled connections (7 lately)")
	f(func(x *Diagnosis) {
		x.Reports[1].converting = admission.MemoryShortage{Waiting: 2, Closed: 1}
	}, "has old consumers that wait for memory (2 now", "has closed stalled old consumers")
	f(func(x *Diagnosis) {
		x.Reports[1].overloads = []admission.Overload{{Resource: admission.CPU}}
		x.probes[1].busiest = []activity.Client{{Key: activity.Key{ClientID: "a\nb"}, PerSecond: activity.Traffic{Requests: 9}}, {}}
	}, "is overloaded", "The busiest clients of broker 1", `"a\nb"`)
	f(func(x *Diagnosis) { x.Reports[3].Dirs = dirs{{ErrorCode: kerr.KafkaStorageError.Code}} }, "failed log directory")
	f(func(x *Diagnosis) { x.Reports[3].Dirs = dirs{{TotalBytes: 1e12, UsableBytes: 5e6}} }, "only 5.0 MB of 1.0 TB")
	full := func(free int64) func(*Diagnosis) {
		d := kmsg.DescribeLogDirsResponseDir{Dir: "/d", TotalBytes: 1e12, UsableBytes: free}
		repair.SetFull(&d, 15e8)
		return func(x *Diagnosis) { x.Reports[3].Dirs = dirs{d} }
	}
	f(full(5e6), "refuses records: /d. It has 5.0 MB free, and needs 1.5 GB")
	f(full(5e9), "check its quota")
	offline := func(sizes map[kafka.TopicPartition]int64) func(*Diagnosis) {
		return func(x *Diagnosis) { x.Partitions[0].Leader, x.Reports[3].Sizes = kafka.NoBroker, sizes }
	}
	f(offline(map[kafka.TopicPartition]int64{{Topic: "a", Partition: 0}: 0}), "no leader")
	f(func(x *Diagnosis) { x.Reports[3].Sizes = map[kafka.TopicPartition]int64{} }, "no usable copy of a-0.")
	f(offline(map[kafka.TopicPartition]int64{}), "no leader", "no usable copy of a-0. A log may be damaged")
	leads := func(ends map[kafka.TopicPartition]int64) func(*Diagnosis) {
		return func(x *Diagnosis) {
			x.Partitions[1].Leader, x.probes[3].ends[1] = 3, ends
			x.Reports[3].Dirs, x.Reports[3].Sizes = dirs{{}}, map[kafka.TopicPartition]int64{{Topic: "a"}: 0}
		}
	}
	f(leads(nil), "no usable copy of a-1.")
	f(leads(map[kafka.TopicPartition]int64{{Topic: "a", Partition: 1}: 0}), "no evidence") // it was being created
	throttle := func(replicas string) func(*Diagnosis) {
		return func(x *Diagnosis) {
			x.Configs, x.probes[3].rates = map[string]map[string]string{"a": {client.FollowerReplicas: replicas}}, map[string]int64{client.FollowerRate: 1000}
		}
	}
	f(throttle("1:3,0:3"), "1.0 kB/s")
	f(throttle("1:3"), link)
	copied := func(n int64) func(*Diagnosis) {
		return func(x *Diagnosis) {
			k := kafka.TopicPartition{Topic: "a", Partition: 0}
			x.probes[1].ends, x.probes[3].ends = [2]map[kafka.TopicPartition]int64{{k: 100}, {k: 110}}, [2]map[kafka.TopicPartition]int64{{k: 0}, {k: n}}
		}
	}
	f(copied(0), link, "110 offsets behind and has copied nothing")
	f(func(x *Diagnosis) { copied(0)(x); throttle("0:3")(x) }, "1.0 kB/s", "too short to see whether it advances")
	f(copied(5), link, "no faster")
	f(copied(30), link, "catching up, about 4s left")
}

// A move adds replicas that are out of sync at first. That alone is no loss of redundancy.
func TestDoctorRecognizesMoves(t *testing.T) {
	f := func(isr, adding []int32, minISR int, want string) {
		t.Helper()
		x := &Diagnosis{View: laggingView(), interval: time.Second, probes: map[kafka.BrokerID]*brokerProbe{1: {}, 2: {}, 3: {}}}
		x.Ongoing = map[kafka.TopicPartition]client.Reassignment{{Topic: "a", Partition: 0}: {Adding: adding}}
		x.readEdited(func(_ *Report, t *kmsg.MetadataResponseTopic) { t.Partitions[0].ISR = isr })
		x.Partitions[0].MinISR = minISR
		if got := x.State(x.Partitions[0]); string(got) != want || len(x.Findings(FirstFew)) == 0 {
			t.Errorf("ISR %v, adding %v: %q, want %q and a finding", isr, adding, got, want)
		}
	}
	f([]int32{1, 2}, []int32{3}, 1, "Copying to new replicas")
	f([]int32{1}, []int32{2, 3}, 1, "Copying to new replicas")
	f([]int32{1, 2}, nil, 1, "Under-replicated, but writable")
	f([]int32{1}, []int32{3}, 1, "Under-replicated, but writable")
	f([]int32{1}, []int32{2, 3}, 2, "Refusing writes with acks=all")
	f(nil, nil, 1, "Offline")
}

func TestStateWithoutAnswers(t *testing.T) {
	f := func(noQuorum error, silent kafka.BrokerID, isr []int32, want State) {
		t.Helper()
		x := &Diagnosis{View: laggingView(), NoQuorum: noQuorum}
		x.readEdited(func(_ *Report, t *kmsg.MetadataResponseTopic) { t.Partitions[0].ISR = isr })
		if r := x.Reports[silent]; r != nil {
			r.Err = context.DeadlineExceeded
		}
		if got := x.State(x.Partitions[0]); got != want {
			t.Errorf("%v, broker %d silent, ISR %v: %q, want %q", noQuorum, silent, isr, got, want)
		}
	}
	all, lost := []int32{1, 2, 3}, context.DeadlineExceeded
	f(nil, 0, all, Healthy)
	f(nil, 3, all, Unknown)
	f(nil, 3, []int32{1, 2}, UnderReplicated)
	f(nil, 1, all, Unknown)
	f(lost, 0, all, Unknown)
	f(lost, 0, []int32{1, 2}, Unknown)
	f(lost, 3, all, RefusingWrites)
	f(lost, 1, all, Offline)
	f(client.CodeError(kerr.ClusterAuthorizationFailed.Code, nil), 0, all, Healthy)
}

func TestReplacedBrokerIsNamed(t *testing.T) {
	v := laggingView()
	v.readTopics(laggingTopics)
	v.Brokers[2].Live = false
	v.Brokers = append(v.Brokers, safety.Broker{ID: 4})
	if got := v.SafeguardNotices(); got != nil {
		t.Errorf("with the setting off, got %v", got)
	}
	v.Safeguards.On = map[string]string{safeguard.ReplaceAfterKey: "1"}
	if got := fmt.Sprint(v.SafeguardNotices()); !strings.Contains(got, "[4] If one is gone for good") {
		t.Errorf("got %s", got)
	}
}

// A follower that lacks old records is listed as offline, but confirms writes in the ISR.
func TestIncompleteFollowerConfirmsWrites(t *testing.T) {
	v := laggingView()
	v.readEdited(func(_ *Report, t *kmsg.MetadataResponseTopic) { t.Partitions[0].OfflineReplicas = []int32{2} })
	for minISR, want := range map[int]State{2: UnderReplicated, 3: RefusingWrites} {
		v.Partitions[0].MinISR = minISR
		if got := v.ListedState(v.Partitions[0]); got != want {
			t.Errorf("min.insync.replicas=%d: got %q, want %q", minISR, got, want)
		}
	}
}
