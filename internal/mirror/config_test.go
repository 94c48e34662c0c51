package mirror

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

// fewClients knows a few properties of clients. The tests of the tools use the real ones.
type fewClients struct{}

func (fewClients) Names(kind string) []string {
	return append(strings.Fields("bootstrap.servers security.protocol sasl.jaas.config ssl.keystore.key request.timeout.ms"),
		map[string][]string{"consumer": {"isolation.level", "auto.offset.reset", "interceptor.classes"}, "producer": {"compression.type", "acks"}}[kind]...)
}

func (fewClients) Value(_, _, value string) error {
	if value == "wrong" {
		return errors.New("it is wrong")
	}
	return nil
}

func (fewClients) Connection(string, Client) error { return nil }

const twoClusters = "clusters = A, B\nA.bootstrap.servers = a:1\nB.bootstrap.servers = b:1\nA->B.enabled = true\n"

func loadText(t testing.TB, text string) (*Config, *config.Report) {
	t.Helper()
	p, err := config.ParseProperties([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return Load("mm2.properties", p, fewClients{})
}

func configOf(t testing.TB, lines ...string) *Config {
	t.Helper()
	c, report := loadText(t, twoClusters+strings.Join(lines, "\n"))
	if c == nil {
		t.Fatal(report.Findings)
	}
	return c
}

func flowOf(t testing.TB, lines ...string) *Flow {
	t.Helper()
	return configOf(t, lines...).Flow("A", "B")
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("- want, + got:\n%s", diff)
	}
}

// TestKeysOfKafka tests that we know every key of Kafka's MirrorMaker, with the same default.
func TestKeysOfKafka(t *testing.T) {
	for _, row := range fixture.Table(t, "tables/configs-mirror.tsv") {
		name, want := row["name"], row["default"]
		k := lookup(name)
		switch {
		case connects(name) || strings.HasSuffix(name, ".plugin.version") || name == "response.http.headers.config":
		case k == nil:
			t.Errorf("%s is unknown", name)
		case k.def != "" && !slices.Equal(splitList(k.def), splitList(want)) && name != "enabled":
			t.Errorf("the default of %s is %q, and in Kafka %q", name, k.def, want)
		}
	}
}

func TestPrecedence(t *testing.T) {
	c := configOf(t, "B->A.enabled=true", "offset.lag.max=5", "A->B.offset.lag.max=7",
		"offset.storage.partitions=3", "B.offset.storage.partitions=4", "B.status.storage.partitions=2", "B.offset.storage.segment.bytes=9",
		"security.protocol=SSL", "B.security.protocol=SASL_SSL", "B.admin.security.protocol=PLAINTEXT",
		"A->B.consumer.isolation.level=read_uncommitted", "A.consumer.isolation.level=read_committed",
		"A.consumer.auto.offset.reset=latest", "A->B.source.consumer.auto.offset.reset=none",
		"B.producer.compression.type=lz4", "A->B.producer.override.compression.type=zstd",
		"B.exactly.once.source.support=enabled", "exactly.once.source.support=enabled", "B.request.timeout.ms=9")
	f, back := c.Flow("A", "B"), c.Flow("B", "A")
	equal(t, []int64{f.OffsetLagMax, back.OffsetLagMax}, []int64{7, 5})
	equal(t, f.Topics.Positions, NewTopic{"mm2-offsets.A.internal", 3, 3, map[string]string{"cleanup.policy": "compact", "segment.bytes": "9"}, "offset.storage.replication.factor"})
	equal(t, []int32{f.Topics.Status.Partitions, back.Topics.Status.Partitions}, []int32{2, 5})
	equal(t, f.Clients.Consumer.Values(), map[string]string{"bootstrap.servers": "a:1", "security.protocol": "SSL", "isolation.level": "read_committed", "auto.offset.reset": "none"})
	equal(t, f.Clients.Producer.Values(), map[string]string{"bootstrap.servers": "b:1", "security.protocol": "SASL_SSL", "compression.type": "zstd"})
	equal(t, f.Clients.TargetAdmin["security.protocol"], Setting{"B.admin.security.protocol", "PLAINTEXT"})
	equal(t, f.Clients.Worker["request.timeout.ms"].Value, "9")
	equal(t, []bool{f.ExactlyOnce, back.ExactlyOnce, f.StopAtGap, back.StopAtGap}, []bool{true, false, true, false})
	equal(t, []time.Duration{f.SaveInterval, back.SaveInterval}, []time.Duration{0, time.Second})
}

func TestJobs(t *testing.T) {
	c := configOf(t, "sync.group.offsets.enabled=TRUE", "sync.topic.acls.interval.seconds=-1")
	f, back := c.Flow("A", "B"), c.Flow("B", "A")
	equal(t, []time.Duration{f.Checkpoints, f.SyncGroupOffsets, f.SyncConfigs, f.SyncACLs}, []time.Duration{time.Minute, time.Minute, 10 * time.Minute, 0})
	equal(t, back.Connectors(), []string{HeartbeatConnector})
	equal(t, configOf(t, "B->A.emit.heartbeats.enabled=false").Flow("B", "A").Runs(), false)
	equal(t, configOf(t, "enabled=true").Flow("B", "A").Enabled, true)
	equal(t, flowOf(t, "emit.offset-syncs.enabled=false").Checkpoints, 0)
}

func TestInternalNames(t *testing.T) {
	f := func(want string, lines ...string) {
		t.Helper()
		flow := flowOf(t, lines...)
		equal(t, strings.Join([]string{flow.Remote("t"), flow.Topics.Syncs.Name, flow.Topics.Checkpoints.Name, flow.Topics.Positions.Name, flow.Group}, " "), want)
	}
	f("A.t mm2-offset-syncs.B.internal A.checkpoints.internal mm2-offsets.A.internal A-mm2")
	f("A.t mm2-offset-syncs.A.internal A.checkpoints.internal mm2-offsets.A.internal A-mm2", "offset-syncs.topic.location=target")
	f("A_t mm2-offset-syncs_B_internal A_checkpoints_internal mm2-offsets.A.internal A-mm2", "replication.policy.separator=_")
	f("A_t mm2-offset-syncs.B.internal A.checkpoints.internal mm2-offsets.A.internal A-mm2", "replication.policy.separator=_", "replication.policy.internal.topic.separator.enabled=false")
	f("p.t mm2-offset-syncs.q.internal p.checkpoints.internal mm2-offsets.A.internal A-mm2", "A->B.source.cluster.alias=p", "A->B.target.cluster.alias=q")
}

func TestFindings(t *testing.T) {
	f := func(line, want string) {
		t.Helper()
		c, report := loadText(t, twoClusters+line)
		var got []string
		for _, x := range report.Findings {
			got = append(got, fmt.Sprintf("%s %d: %s %s", x.Level, x.Line, x.Text, x.Fix))
		}
		if len(got) != min(len(want), 1) || (want != "" && !matches(got[0], want)) || (c == nil) != strings.HasPrefix(want, "error") {
			t.Errorf("%s\ngot  %q\nwant %q", line, got, want)
		}
	}
	f("", "")
	f("B.producer.acks=1\nlisteners=http://:8083\nerrors.tolerance=all", "")
	f("A->B.topic=x", "mistake 5: A->B.topic is unknown…Did you mean A->B.topics?")
	f("topics.blacklist=x", "mistake 5:…Did you mean topics.exclude?")
	f("A.consumer.isolation.levl=x", "mistake 5:…Did you mean A.consumer.isolation.level?")
	f("A->C.enabled=true", "mistake 5: A->C.enabled names no flow…A, B.")
	f("B -> A.enabled=true", "mistake 5:…Write SOURCE->TARGET.KEY without blanks.")
	f("C.bootstrap.servers=c:1", "mistake 5:…Begin it with one of the aliases A, B.")
	f("exactly.once.source.support=enabled", "mistake 5:…Write TARGET.exactly.once.source.support.")
	f("consumer.isolation.level=read_committed", "mistake 5:…Write SOURCE.consumer.isolation.level.")
	f("A->B.consumer.override.isolation.level=read_committed", "mistake 5:…Write SOURCE.consumer.isolation.level.")
	f("A->B.producer.compression.type=lz4", "mistake 5:…Write TARGET.producer.compression.type.")
	f("B.exactly.once.source.support=enabled\nA.consumer.isolation.level=read_uncommitted", "mistake 5:…aborted records…Remove A.consumer.isolation.level.")
	f("A->B.enabled=true", "mistake 5: A->B.enabled is also set in line 4.…")
	f("B->A.enabled=true\nreplication.policy.class=IdentityReplicationPolicy", "mistake 6:…circles.…")
	f("sync.group.offsets.enabled=true\nemit.checkpoints.enabled=false", "mistake 5:…without checkpoints.…")
	f("B->A.connector.class=org.apache.kafka.connect.mirror.MirrorSinkConnector", "advice 5: Kafka has no MirrorSinkConnector; the flow in the other direction does its job.…")
	f("topics.exclude=x # private", "mistake 5: topics.exclude has a pattern that no name matches.…")
	f("topics=", "mistake 5: topics is empty…")
	f("B.producer.bootstrap.servers=a:1", "mistake 5: A->B copies within one cluster.…")
	f("topics=*", "error 5: Invalid value * for configuration topics:….* stands for any text…")
	f("replication.factor=3 # three", "error 5:…Put the comment on a line of its own.")
	f("B->A.enabled=yes", "error 5:…not one of true, false.…")
	f("refresh.topics.interval.seconds=0", "error 5:…can't be 0.…")
	f("A.consumer.isolation.level=wrong", "error 5: A.consumer.isolation.level: it is wrong…")
	f("replication.policy.class=com.example.Policy", "error 5:…can't run the Java class com.example.Policy.…")
	f("A->B.transforms=r\nA->B.transforms.r.type=x.RegexRouter", "error 5:…can't run the Java class x.RegexRouter.…")
	f("A.consumer.interceptor.classes=x.Spy", "error 5:…can't run the Java class x.Spy.…")
	f("topics=plain,A.orders", "mistake 5: A->B leaves out the topic A.orders…")
	f("B.group.id=${env:P}\nconfig.providers=env", "mistake 5: The variable ${env:P} in B.group.id was not resolved…")
	f("replication.policy.separator=", "error 5:…IdentityReplicationPolicy…")
	f("exactly.once.support=required", "error 5:…B.exactly.once.source.support = enabled")
	f("B->A.enabled=true\nreplication.policy.separator=A", "error 1: The alias A contains the separator…")
	f("highwater.http.listener=9404", "error 5:…write http://HOST:PORT…")
}

// matches reports whether text has the parts of want, in which … stands for anything.
func matches(text, want string) bool {
	ok, _ := compilePattern([]string{`\Q` + strings.ReplaceAll(want, "…", `\E.*\Q`) + `\E`})
	return ok(text)
}

func TestBadClusters(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		if c, report := loadText(t, text); c != nil || !matches(report.Findings[0].Text, want) {
			t.Errorf("%q: %v", text, report.Findings)
		}
	}
	f("clusters=A B", "clusters needs at least two aliases.")
	f("clusters=A,A", "clusters has A twice.")
	f("clusters=A,B/C", `…"B/C"…`)
	f("clusters=A,B\nA.bootstrap.servers=a:1", "The cluster B has no address.")
	f("clusters=A,B,C\nbootstrap.servers=a:1\nB.group.id=g", "The flows A->B and C->B would share one group.")
}

func TestSecretsStayHidden(t *testing.T) {
	text := twoClusters + "A.sasl.jaas.config=x password=\"hush\";\nB.ssl.keystore.key=hush\nA.sasl.jaas.confg=hush\n" +
		"hush+hush/hush\nhighwater.http.users=me:hush\nA->B.producer.override.sasl.jaas.config=hush\n"
	c, report := loadText(t, text)
	shown := fmt.Sprint(report.Keys, report.Findings)
	for _, r := range c.Flow("A", "B").ConfigRecords() {
		shown += string(r.Value)
	}
	if strings.Contains(shown, "hush") || !strings.Contains(shown, `"source.cluster.bootstrap.servers":"a:1"`) {
		t.Error(shown)
	}
}

func FuzzLoad(f *testing.F) {
	f.Add(twoClusters + "topics=(?!a).*\nA->B.transforms=,\nB.offset.storage.x=1\n")
	f.Fuzz(func(t *testing.T, text string) {
		if p, err := config.ParseProperties([]byte(text)); err == nil && strings.Count(text, ",") < 20 {
			c, report := Load("f", p, fewClients{})
			if failed := slices.ContainsFunc(report.Findings, func(x config.Finding) bool { return x.Level == config.LevelError }); failed != (c == nil) {
				t.Error(c, report.Findings)
			}
		}
	})
}

// TestLongestTimes gives each time the largest value of its type in Kafka.
func TestLongestTimes(t *testing.T) {
	for _, k := range keys {
		if k.kind.name != "LONG" || (!strings.HasSuffix(k.name, ".ms") && !strings.HasSuffix(k.name, ".seconds")) {
			continue
		}
		value := "9223372036854775807"
		if k.name == "session.timeout.ms" {
			value = "2147483647"
		}
		prefix := map[bool]string{true: "A->B.", false: "B."}[k.where&inFlow != 0]
		lines := []string{prefix + k.name + "=" + value, "sync.group.offsets.enabled=true"}
		if strings.HasPrefix(k.name, "transaction.") {
			lines = append(lines, "B.exactly.once.source.support=enabled", "A->B.transaction.boundary=interval")
		}
		var longest time.Duration
		for _, f := range configOf(t, lines...).Flows {
			longest = max(longest, f.RefreshTopics, f.RefreshGroups, f.Heartbeats, f.SyncConfigs, f.SyncACLs, f.Checkpoints, f.SyncGroupOffsets,
				f.AdminTimeout, f.SessionTimeout, f.SaveInterval)
		}
		if longest < 24*24*time.Hour {
			t.Errorf("%s: the longest time is %v", k.name, longest)
		}
	}
}
