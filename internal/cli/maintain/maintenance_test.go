package maintain

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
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
	f(RunSafe, "halt 1", "name one of the commands stop, drain")
	f(RunSafe, "stop kafka-1", `"kafka-1" is not a node id`)
	f(RunSafe, "remove-controller 1 2", "remove-controller NODE")
	f(RunSafe, "min-isr orders 2", "min-isr 2 orders")
	f(RunSafe, "reassign missing.json", "missing.json")
	f(RunSafe, "stop 1", "--bootstrap-server")
	f(RunDrain, "--yes", "highwater drain 3")
	f(RunDrain, "1 --throttle 50MB", "such as 50000000")
	f(RunBalance, "--parallel 0", "from 1 to 500")
	f(RunBalance, "orders", "use --topic")
	f(RunBalance, "--replication-factor 3", "needs --topic")
	f(RunBalance, "--topic a --replication-factor 0", "such as 3")
	f(RunBalance, "--exclude-broker b1", "--exclude-broker")
	f(RunDrain, "1 --exclude-broker 1", "both drained and excluded")
	f(RunRoll, "--restart true", "{id} or {host}")
	f(RunRoll, "--restart {id} --timeout 5", "such as 90s")
	f(RunDoctor, "--force", "--help")
	f(RunSafe, "drain 1 --rack a", "--help")
	f(RunSafe, "stop --rack a b", `"b" is not a node id`)
	f(RunBalance, "--accept-outage a", "needs --replication-factor")
	f(RunDrain, "1 --undo --accept-outage a", "leave out --accept-outage")
	f(RunTop, "--by age", "traffic or size")
	f(RunTop, "--limit 0", "positive number")
	f(RunTop, "orders", "--topic")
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

// The command may return early, and the next node would then stop at the same time.
func TestRollNeedsToSeeTheStop(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	m := newMaintenance(&tool.Env{Context: t.Context(), Stdout: io.Discard, Stderr: io.Discard})
	m.addChangeOptions("")
	if err := m.Parse(); err != nil {
		t.Fatal(err)
	}
	v := &clusterView{&clusterview.View{Reports: map[kafka.BrokerID]*clusterview.Report{1: {Addr: l.Addr().String()}}}}
	v.Brokers = []safety.Broker{{ID: 1, Live: true}}
	if err := (&roller{maintenance: m, timeout: time.Minute}).restart(v, 1, "true"); err == nil || !strings.Contains(err.Error(), "was not run") {
		t.Errorf("got %v", err)
	}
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
	f(safety.ElectionSpread, 2, betweenRefreshes)
	f(safety.ElectionSpread, 14, betweenRefreshes)
	f(safety.ElectionSpread, 15, betweenLeaders)
}

// Another finding must not hide that the user can't see all topics.
func TestDoctorMentionsHiddenTopics(t *testing.T) {
	var out strings.Builder
	m := &maintenance{CommandLine: tool.NewCommandLine(&tool.Env{Stdout: &out})}
	x := &clusterview.Diagnosis{View: &clusterview.View{Quorum: &client.QuorumState{DescribeQuorumResponseTopicPartition: &kmsg.DescribeQuorumResponseTopicPartition{}}, Incomplete: client.CodeError(kerr.TopicAuthorizationFailed.Code, nil)}}
	x.Voters = []safety.Voter{{ID: 3}}
	m.printDiagnosis(x)
	m.Env.Flush()
	if got := out.String(); !strings.Contains(got, "Controller 3 is not in sync") || !strings.Contains(got, "Not everything could be examined") {
		t.Error(got)
	}
}

func TestDoctorAdvisesOnAVotersNewDisk(t *testing.T) {
	voter := client.QuorumReplica{ReplicaID: 3, ReplicaDirectoryID: [16]byte{1}, LastFetchTimestamp: 1000}
	remove := "remove-controller --controller-id 3 --controller-directory-id " + kafka.UUID(voter.ReplicaDirectoryID).String()
	f := func(name string, want bool, change func(v *clusterview.View, observer *client.QuorumReplica)) {
		t.Helper()
		var out strings.Builder
		m := &maintenance{CommandLine: tool.NewCommandLine(&tool.Env{Stdout: &out})}
		q := &kmsg.DescribeQuorumResponseTopicPartition{
			CurrentVoters: []client.QuorumReplica{voter},
			Observers:     []client.QuorumReplica{{ReplicaID: 3, ReplicaDirectoryID: [16]byte{2}, LastFetchTimestamp: 9000}},
		}
		v := &clusterview.View{Quorum: &client.QuorumState{DescribeQuorumResponseTopicPartition: q}}
		v.Voters = []safety.Voter{{ID: 3}}
		change(v, &q.Observers[0])
		m.printDiagnosis(&clusterview.Diagnosis{View: v})
		m.Env.Flush()
		if got := out.String(); strings.Contains(got, remove) != want {
			t.Errorf("%s:\n%s", name, got)
		}
	}
	f("a new disk", true, func(*clusterview.View, *client.QuorumReplica) {})
	f("another node", false, func(_ *clusterview.View, o *client.QuorumReplica) { o.ReplicaID = 4 })
	f("the same disk", false, func(_ *clusterview.View, o *client.QuorumReplica) { o.ReplicaDirectoryID = voter.ReplicaDirectoryID })
	f("the disk before", false, func(_ *clusterview.View, o *client.QuorumReplica) { o.LastFetchTimestamp = 500 })
	f("a static quorum", false, func(v *clusterview.View, _ *client.QuorumReplica) { v.StaticVoters = true })
}

func TestDoctorAdvisesOnlyOnOfflinePartitions(t *testing.T) {
	f := func(leader kafka.BrokerID, want bool) {
		t.Helper()
		var out strings.Builder
		m := &maintenance{CommandLine: tool.NewCommandLine(&tool.Env{Stdout: &out})}
		v := &clusterview.View{Reports: map[kafka.BrokerID]*clusterview.Report{1: {}}}
		v.Partitions = []safety.Partition{{ID: kafka.TopicPartition{Topic: "a"}, Leader: leader, Replicas: []kafka.BrokerID{2}, ISR: []kafka.BrokerID{2}}}
		if !want {
			v.Partitions = nil
		}
		m.printDiagnosis(&clusterview.Diagnosis{View: v})
		if got := out.String(); strings.Contains(got, "Offline: a-0\n"+clusterview.OfflineAdvice) != want || (!want && strings.Contains(got, clusterview.OfflineAdvice)) {
			t.Error(got)
		}
	}
	f(kafka.NoBroker, true)
	f(2, false)
}

func TestMetadataBackupOfUnknownNode(t *testing.T) {
	v := clitest.Start(t)
	if status, out := v.Run(t.Context(), RunMetadataBackup, nil, "7"); status == 0 || !strings.Contains(out, "the cluster has no broker 7") {
		t.Errorf("status %d: %s", status, out)
	}
}

func TestConnectOptions(t *testing.T) {
	f := func(variable, want string, args ...string) {
		t.Helper()
		t.Setenv(tool.ServersVariable, variable)
		m := newMaintenance(&tool.Env{Args: args})
		if err := m.Parse(); err != nil || m.connectOptions() != want {
			t.Errorf("%q: %s, %v", args, m.connectOptions(), err)
		}
	}
	f("", "$CONNECT", "--bootstrap-server", "west:1")
	f("east:1", "--bootstrap-server west:1,west:2", "--bootstrap-server", "west:1,west:2")
	f("east:1", `--bootstrap-server east:1 --command-config '/my files/it'\''s'`, "--bootstrap-server", "east:1", "--command-config=/my files/it's")
}

func (m *maintenance) printDiagnosis(x *clusterview.Diagnosis) {
	var c checkup
	m.addDiagnosis(&c, x, false, func() {})
	m.printCheckup(&c)
}
