package mirroring

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/testkit/alerttest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// copied starts a mirror, and waits until it has copied ten records of the topic t.
func (b *bed) copied() (stop func()) {
	b.a.Create("t")
	b.a.produce("t", 10, 1)
	stop = b.start()
	b.awaitEnd("A.t", 10)
	return stop
}

func TestGapsAreReported(t *testing.T) {
	b := newBed(t)
	b.copied()()
	b.a.produce("t", 10, 1)
	b.a.deleteBefore("t", 15)
	stop := b.start()
	b.awaitEnd("A.t", 15)
	b.await(b.metrics, `highwater_mirror_gaps_total{source="A",target="B",cause="deleted"} 1`)
	stop()
	b.a.deleteTopic("t")
	b.a.Create("t")
	b.a.produce("t", 30, 1) // the old position is within the new log
	b.start()
	b.awaitEnd("A.t", 45)
	b.b.deleteTopic("A.t")
	b.awaitEnd("A.t", 0)
	b.a.produce("t", 1, 1)
	b.await(b.logged, "partition=t-0 cause=deleted from=10 to=15", "partition=t-0 cause=recreated from=20", "cause=copy-lost from=0 to=45")
	if n := strings.Count(b.logged(), "gap in the"); n != 3 {
		t.Errorf("%d lines about gaps:\n%s", n, b.logged())
	}
}

func TestGapStopsOnePartition(t *testing.T) {
	b := newBed(t, "highwater.on.gap=stop")
	b.copied()()
	b.a.produce("t", 10, 1)
	b.a.deleteBefore("t", 15)
	b.a.Create("u")
	b.start()
	b.await(b.logged, "ERROR gap in the source; the partition stops")
	b.a.produce("u", 3, 1)
	b.awaitEnd("A.u", 3)
	b.await(b.metrics, `highwater_mirror_stopped_partitions{source="A",target="B"} 1`)
	b.await(b.command("status"), "A->B 2 5 ", "A->B t-0 5 ", "t-0 has stopped at a gap")
	b.expect("status --json", `"stopped": true`, "exit 0")
	b.awaitEnd("A.t", 10)
}

func TestRefusedRecordWaits(t *testing.T) {
	b := newBed(t, "sync.topic.configs.enabled=false")
	b.b.Create("A.big", "max.message.bytes=2000")
	b.a.Create("big")
	b.a.produce("big", 50, 100)
	b.a.produce("big", 1, 3000)
	b.a.produce("big", 5, 1)
	b.copied()
	b.await(b.logged, "partition=big-0 offset=50", "raise max.message.bytes")
	b.awaitEnd("A.big", 50)
	_, err := b.b.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "max.message.bytes", Value: new("9000")}}, "A.big")
	must.Succeed(t, err)
	b.awaitEnd("A.big", 56)
}

// TestSkipAdvice follows the remedy that mirror status prints for a refused record.
func TestSkipAdvice(t *testing.T) {
	for _, mode := range []string{"disabled", "enabled"} {
		t.Run(mode, func(t *testing.T) {
			b := newBed(t, "sync.topic.configs.enabled=false", "B.exactly.once.source.support="+mode)
			b.b.Create("A.t", "cleanup.policy=compact")
			b.a.Create("t")
			for i := range 8 {
				b.a.put("t", fmt.Sprint(i), "v")
				if i == 4 {
					b.a.produce("t", 1, 1)
				}
			}
			stop := b.start()
			b.await(b.command("status"), "t-0 has stopped at offset 5", "has no key", "A->B t-0 4 ")
			b.await(b.metrics, `kafka_connect_worker_connector_failed_task_count{connector="\"A->B.MirrorSourceConnector\""} 1`)
			advice := regexp.MustCompile(`write (\S+) with the key (\S+) to (\S+)`).FindStringSubmatch(b.command("status")())
			stop()
			b.b.put(advice[3], advice[2], advice[1])
			b.start()
			b.await(b.metrics, `record_count{source="A",target="B",topic="A.t",partition="0"} 3`)
			b.a.commit("t", 0)
			b.await(b.command(forth+" --dry-run"), "g has not read 1 of the records of t-0 that B doesn't have")
		})
	}
}

func TestLostPositionsDoubleNothing(t *testing.T) {
	b := newBed(t)
	b.copied()()
	b.b.deleteTopic("mm2-offsets.A.internal")
	b.b.Create("mm2-offsets.A.internal")
	b.a.produce("t", 1, 1)
	b.start()
	b.awaitEnd("A.t", 11)
	b.await(b.command("status"), "A->B 1 0 ", "Set cleanup.policy=compact")
}

func TestPositionWithEmptyAlias(t *testing.T) {
	b := newBed(t, "replication.policy.class=IdentityReplicationPolicy")
	b.a.Create("t")
	b.a.produce("t", 10, 1)
	b.b.Create("mm2-offsets.A.internal", "cleanup.policy=compact")
	b.b.put("mm2-offsets.A.internal", `["MirrorSourceConnector",{"cluster":"","partition":0,"topic":"t"}]`, `{"offset":6}`)
	b.start()
	b.awaitEnd("t", 3)
}

func TestSyncsTopicComesBack(t *testing.T) {
	b := newBed(t)
	b.copied()
	const syncs = "mm2-offset-syncs.B.internal"
	b.await(func() string { return b.a.end(syncs) }, "(2)")
	b.a.deleteTopic(syncs)
	b.await(func() string { return b.a.end(syncs) }, "(0)")
	b.a.produce("t", 1, 1)
	b.await(func() string { return strings.ReplaceAll(b.a.end(syncs), "(0)", "") }, "(")
}

func TestMetrics(t *testing.T) {
	b := newBed(t)
	b.copied()
	const copies, labels = "kafka_connect_mirror_mirrorsourceconnector_", `{source="A",target="B",topic="A.t",partition="0"}`
	b.await(b.metrics, copies+"record_count"+labels+" 10", copies+"record_rate", copies+"byte_rate", copies+"record_age_ms_avg", copies+"replication_latency_ms_max",
		`kafka_consumer_fetch_manager_records_lag{clientid="\"A->B|MirrorSourceConnector-0|replication-consumer\"",topic="t",partition="0"} 0`,
		"kafka_connect_worker_connector_count 2", "kafka_connect_worker_task_count 2", "kafka_connect_worker_rebalance_rebalancing 0",
		"kafka_consumer_incoming_byte_total", "kafka_producer_outgoing_byte_total", "kafka_producer_buffer_available_bytes",
		"kafka_connect_connector_task_offset_commit_avg_time_ms", "kafka_connect_source_task_source_record_active_count",
		"kafka_connect_coordinator_assigned_connectors", "kafka_connect_coordinator_assigned_tasks", `highwater_mirror_source_up{source="A",target="B"} 1`)
	inputs := alerttest.Inputs(t, "mirror-alerts.yaml")
	wait.For(t, "the series of the alerts' tests", func() error { return inputs.FindIn(b.metrics()) })
}

func TestMistakes(t *testing.T) {
	f := func(text string, wantStatus int, want string, args ...string) {
		t.Helper()
		file := tooltest.WriteIn(t, t.TempDir(), "mm2.properties", text)
		if status, _, errs := tooltest.Call(t, RunMaker, append([]string{file}, args...)...); status != wantStatus || !strings.Contains(errs, want) {
			t.Errorf("%q: %d, %s", text, status, errs)
		}
	}
	const two = "clusters=A,B\nA.bootstrap.servers=127.0.0.1:1\nB.bootstrap.servers=127.0.0.1:2\nA->B.enabled=true\n"
	f("tasks.max=1", 2, `ConfigException: Missing required configuration "clusters" which has no default value.`)
	f(two, 255, "unrecognized arguments: 'more'", "more")
	f(two, 2, "--clusters names C", "--clusters", "C")
	f(tooltest.UTF16(two+"A.consumer.isolation.level=committed"), 2, "line 5: A.consumer.isolation.level: Invalid value committed")
	f(two+"B.bootstrap.servers=b", 2, "line 5: The clients of B can't start: Invalid url in bootstrap.servers: b")
	if status, _, errs := tooltest.Call(t, RunMaker); status != 255 || !strings.Contains(errs, "connect-mirror-maker: error: too few arguments") {
		t.Error(status, errs)
	}
	status, out, _ := tooltest.Call(t, serve.RunConfig, "check", tooltest.WriteIn(t, t.TempDir(), "mm2.properties", two+"topic=t"))
	if status != 1 || !strings.Contains(out, ": a mirror, A->B\n") || !strings.Contains(out, "Did you mean topics?") {
		t.Error(status, out)
	}
}

// TestWithoutReadOnTheCopy has the permissions and the position of Kafka's MirrorMaker.
func TestWithoutReadOnTheCopy(t *testing.T) {
	b := newBedWith(t, []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"})
	stop := b.copied()
	stop()
	_, err := b.b.admin.CreateACLs(t.Context(), kadm.NewACLs().Topics("A.t").ResourcePatternType(kadm.ACLPatternLiteral).
		Allow("User:ANONYMOUS").Operations(kadm.OpWrite, kadm.OpAlter, kadm.OpAlterConfigs))
	must.Succeed(t, err)
	b.b.Settle()
	b.b.put("mm2-offsets.A.internal", `["MirrorSourceConnector",{"cluster":"A","partition":0,"topic":"t"}]`, `{"offset":9}`)
	b.a.produce("t", 2, 1)
	b.a.commit("t", 11)
	stop = b.start()
	b.awaitEnd("A.t", 12)
	b.await(b.metrics, `checkpoint_latency_ms{source="A",target="B",group="g",topic="A.t",partition="0"}`)
	b.await(b.logged, "could not compare the copy with its source", "TOPIC_AUTHORIZATION_FAILED")
	stop()

	b.b.deleteTopic("mm2-offsets.A.internal")
	b.start()
	b.await(b.logged, "the partition has no position")
}

func TestStatusWithBadPosition(t *testing.T) {
	b := newBed(t)
	b.copied()()
	b.b.put("mm2-offsets.A.internal", `["MirrorSourceConnector",{"cluster":"A","partition":0,"topic":"t"}]`, "junk")
	b.start()
	b.await(b.command("status"), "t-0 has stopped")
	b.expect("status", "A->B 1 10 ", "exit 1")
}
