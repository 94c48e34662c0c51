package maintain

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/ops/safety"
)

// TestMaintenanceArguments verifies that mistakes are reported before any connection is made.
func TestMaintenanceArguments(t *testing.T) {
	f := func(tool func(*tool.Env) int, args, want string) {
		t.Helper()
		if status, _, errs := tooltest.Call(t, tool, strings.Fields(args)...); status != 2 || !strings.Contains(errs, want) {
			t.Errorf("%s: status %d, %s", args, status, errs)
		}
	}
	f(RunSafe, "stop", "highwater safe stop NODE")
	f(RunSafe, "halt 1", "highwater safe stop NODE")
	f(RunSafe, "stop kafka-1", `"kafka-1" is not a node id`)
	f(RunSafe, "remove-controller 1 2", "remove-controller NODE")
	f(RunSafe, "min-isr orders 2", "min-isr 2 orders")
	f(RunSafe, "reassign missing.json", "missing.json")
	f(RunSafe, "stop 1", "--bootstrap-server")
	f(RunDrain, "--yes", "highwater drain 3")
	f(RunDrain, "1 --throttle 50MB", "such as 50000000")
	f(RunBalance, "--parallel 0", "from 1 to 500")
	f(RunBalance, "orders", "the whole cluster")
	f(RunRoll, "--restart true", "{id} or {host}")
	f(RunRoll, "--restart {id} --timeout 5", "such as 90s")
	f(RunDoctor, "--force", "--help")
}

func TestRestartCommand(t *testing.T) {
	f := func(addr, want string) {
		t.Helper()
		if got, err := restartCommand("restart {host} {id}", 1, addr); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: %q, %v", addr, got, err)
		}
	}
	f("kafka-1.example:9092", "restart kafka-1.example 1")
	f("[::1]:9092", "restart ::1 1")
	f("a;b:9092", "")
	f("-a:9092", "")
	f("", "")
}

// laggingView has three brokers. Broker 3 follows broker 2 in a-1, but lags behind broker 1 in a-0.
func laggingView() *clusterView {
	v := &clusterView{reports: map[kafka.BrokerID]*brokerReport{}}
	for _, id := range []kafka.BrokerID{1, 2, 3} {
		v.Brokers = append(v.Brokers, safety.Broker{ID: id, Live: true})
		v.reports[id] = &brokerReport{metadata: &kmsg.MetadataResponse{
			Brokers: []kmsg.MetadataResponseBroker{{NodeID: 1}, {NodeID: 2}, {NodeID: 3}},
			Topics: []kmsg.MetadataResponseTopic{{Topic: new("a"), Partitions: []kmsg.MetadataResponseTopicPartition{
				{Leader: 1, Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2}},
				{Partition: 1, Leader: 2, Replicas: []int32{2, 3}, ISR: []int32{2, 3}},
			}}},
		}}
	}
	return v
}

// TestViewMerge changes the report of one broker.
func TestViewMerge(t *testing.T) {
	type partition = kmsg.MetadataResponseTopicPartition
	f := func(id kafka.BrokerID, edit func(*brokerReport, *partition), want string) {
		t.Helper()
		v := laggingView()
		edit(v.reports[id], &v.reports[id].metadata.Topics[0].Partitions[1])
		v.merge()
		if got := fmt.Sprint(v.Partitions[1].ISR, v.changing, v.doubt); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(1, func(*brokerReport, *partition) {}, "[2 3] false <nil>")
	f(1, func(_ *brokerReport, p *partition) { p.ISR = []int32{2} }, "[2 3] true <nil>")
	f(2, func(_ *brokerReport, p *partition) { p.ISR = []int32{2} }, "[2] true <nil>")
	f(1, func(_ *brokerReport, p *partition) { p.ISR, p.Leader, p.LeaderEpoch = []int32{3}, 3, 1 }, "[3] true <nil>")
	f(1, func(r *brokerReport, _ *partition) { r.metadata.Topics = nil }, "[2 3] true <nil>")
	f(3, func(_ *brokerReport, p *partition) { p.Replicas = []int32{2} }, "disagree about the replicas of a-1")
	f(3, func(r *brokerReport, _ *partition) { r.metadata.Brokers = nil }, "which brokers are alive")
	f(3, func(r *brokerReport, _ *partition) { r.err = context.DeadlineExceeded }, "doesn't answer")
	f(3, func(r *brokerReport, _ *partition) {
		r.sizes = map[kafka.TopicPartition]int64{{Topic: "hidden", Partition: 0}: 1}
	}, "needs Describe")
}

// TestDoctor verifies that each piece of evidence leads to its finding and to no other.
func TestDoctor(t *testing.T) {
	f := func(edit func(*examination), want ...string) {
		t.Helper()
		x := &examination{laggingView(), time.Second, map[kafka.BrokerID]*brokerProbe{1: {}, 2: {}, 3: {}}}
		x.merge()
		edit(x)
		got := x.explain(3, x.Partitions[:1], firstFew)
		for i := range want {
			if len(got) != len(want) || !strings.Contains(got[i], want[i]) {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	}
	type dirs = []kmsg.DescribeLogDirsResponseDir
	const link = "only behind broker 1"
	f(func(*examination) {}, link)
	f(func(x *examination) { x.Partitions = x.Partitions[:1] }, "no evidence")
	f(func(x *examination) { x.Brokers = x.Brokers[:2] }, "highwater drain 3")
	f(func(x *examination) { x.Brokers[2].Live = false }, "network path to the active controller")
	f(func(x *examination) { x.probes[3].answer = context.DeadlineExceeded }, "paused")
	f(func(x *examination) { x.probes[1].slowest = 2 * time.Second }, "Its leader, broker 1, took 2s")
	f(func(x *examination) { x.reports[3].dirs = dirs{{ErrorCode: kerr.KafkaStorageError.Code}} }, "failed log directory")
	f(func(x *examination) { x.reports[3].dirs = dirs{{TotalBytes: 1e12, UsableBytes: 5e6}} }, "only 5.0 MB of 1.0 TB")
	offline := func(sizes map[kafka.TopicPartition]int64) func(*examination) {
		return func(x *examination) { x.Partitions[0].Leader, x.reports[3].sizes = kafka.NoBroker, sizes }
	}
	f(offline(map[kafka.TopicPartition]int64{{Topic: "a", Partition: 0}: 0}), "no leader")
	f(func(x *examination) { x.reports[3].sizes = map[kafka.TopicPartition]int64{} }, "no usable copy of a-0.")
	f(offline(map[kafka.TopicPartition]int64{}), "no leader", "no usable copy of a-0. A log may be damaged")
	throttle := func(replicas string) func(*examination) {
		return func(x *examination) {
			x.configs, x.probes[3].rates = map[string]map[string]string{"a": {admin.FollowerReplicas: replicas}}, map[string]int64{admin.FollowerRate: 1000}
		}
	}
	f(throttle("1:3,0:3"), "1.0 kB/s")
	f(throttle("1:3"), link)
	copied := func(n int64) func(*examination) {
		return func(x *examination) {
			k := kafka.TopicPartition{Topic: "a", Partition: 0}
			x.probes[1].ends, x.probes[3].ends = [2]map[kafka.TopicPartition]int64{{k: 100}, {k: 110}}, [2]map[kafka.TopicPartition]int64{{k: 0}, {k: n}}
		}
	}
	f(copied(0), link, "110 offsets behind and has copied nothing")
	f(copied(5), link, "no faster")
	f(copied(30), link, "catching up, about 4s left")
}

// A move adds replicas that are out of sync at first. That alone is no loss of redundancy.
func TestDoctorRecognizesMoves(t *testing.T) {
	f := func(isr, adding []int32, minISR int, want string) {
		t.Helper()
		x := &examination{laggingView(), time.Second, map[kafka.BrokerID]*brokerProbe{1: {}, 2: {}, 3: {}}}
		x.ongoing = map[kafka.TopicPartition]admin.Reassignment{{Topic: "a", Partition: 0}: {Adding: adding}}
		for _, r := range x.reports {
			r.metadata.Topics[0].Partitions[0].ISR = isr
		}
		x.merge()
		x.Partitions[0].MinISR = minISR
		var out strings.Builder
		m := &maintenance{CommandLine: tool.NewCommandLine(&tool.Env{Stdout: &out})}
		if !m.printDiagnosis(x) || !strings.Contains(out.String(), "\n"+want+": a-0\n") {
			t.Errorf("ISR %v, adding %v: want %q in:\n%s", isr, adding, want, &out)
		}
		if strings.Contains(out.String(), offlineAdvice) != (want == "Offline") {
			t.Errorf("only an offline partition needs advice on elections:\n%s", &out)
		}
	}
	f([]int32{1, 2}, []int32{3}, 1, "Copying to new replicas")
	f([]int32{1}, []int32{2, 3}, 1, "Copying to new replicas")
	f([]int32{1, 2}, nil, 1, "Under-replicated, but writable")
	f([]int32{1}, []int32{3}, 1, "Under-replicated, but writable")
	f([]int32{1}, []int32{2, 3}, 2, "Refusing writes with acks=all")
	f(nil, nil, 1, "Offline")
}

// Elections leave Java producers time between their refreshes, unless that would take too long.
func TestElectionGap(t *testing.T) {
	f := func(spread time.Duration, leaders int, want time.Duration) {
		t.Helper()
		if got := electionGap(spread, leaders); got != want {
			t.Errorf("%d leaders in %v: %v, want %v", leaders, spread, got, want)
		}
	}
	f(0, 2, betweenLeaders)
	f(electionSpread, 2, betweenRefreshes)
	f(electionSpread, 14, betweenRefreshes)
	f(electionSpread, 15, betweenLeaders)
}

// Another finding must not hide that the user can't see all topics.
func TestDoctorMentionsHiddenTopics(t *testing.T) {
	var out strings.Builder
	m := &maintenance{CommandLine: tool.NewCommandLine(&tool.Env{Stdout: &out})}
	x := &examination{clusterView: &clusterView{quorum: &client.QuorumState{DescribeQuorumResponseTopicPartition: &kmsg.DescribeQuorumResponseTopicPartition{}}, doubt: client.CodeError(kerr.TopicAuthorizationFailed.Code, nil)}}
	x.Voters = []safety.Voter{{ID: 3}}
	m.printDiagnosis(x)
	m.Env.Flush()
	if got := out.String(); !strings.Contains(got, "Controller 3 is not in sync") || !strings.Contains(got, "The picture is incomplete") {
		t.Error(got)
	}
}
