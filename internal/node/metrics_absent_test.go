package node_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/internal/testkit/wait"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the page of absent metrics")

// absence is a reason why a node doesn't serve some of Kafka's metrics.
type absence struct {
	title, reason string
	metrics       []string // patterns for a part of "MBEAN ATTRIBUTE"
}

// The first match counts.
var absences = []absence{
	{"Served only with a feature", "These appear with [tiered storage](../operations/tiered-storage/set-up.md), or with an endpoint for the [metrics of clients](../operations/monitoring/client-metrics.md).",
		[]string{`=DelayedRemoteListOffsetsMetrics,`, `=client-metrics `}},
	{"Served only after the first request", "The broker's total is always there. As in Kafka, a topic gets its series when a share group uses it.",
		[]string{`=TotalShare\w+,topic=`}},
	{"Thread pools and selectors", "Goroutines do this work, so there is no such thread that could be idle or die. `RequestHandlerAvgIdlePercent` shows the unused CPU time.",
		[]string{`=Processor,`, `=ResponseQueueSize,processor=`, `=(Broker|Controller)RequestHandlerAvgIdlePercent`, `=DeadThreadCount,clientId=`,
			` (background-|thread-idle-)`, `=socket-server-metrics,.* (io|select|network-io)-`}},
	{"Parts of Kafka's implementation", "Highwater has no such buffers, queues or registries. Coordinators don't linger, and moves between directories don't fetch.",
		[]string{` batch-(buffer|linger)-`, `=TransactionMarkerChannelManager,`, `=(yammer|kafka)-metrics-count`,
			`=BrokerMetadataListener,`, `=ReplicaAlterLogDirsManager,name=MinFetchRate`, `=app-info,client-id=`, ` number-unknown-voter-connections`}},
	{"Java's build and plug-ins", "`highwater version` prints the commit, and `kafka-configs` lists the loggers. No plug-in for descriptions of topologies can be loaded.",
		[]string{` (commit-id|CommitId)$`, `Log4jController`, ` streams-group-topology-description-`}},
	{"States that don't last", "A deleted group is gone at once. A node that can't load or apply metadata exits, so alert on its `up`.",
		[]string{`,state=Dead `, ` metadata-(load|apply)-error-count`}},
	{"Connections to other nodes", "Kafka has these for each of its internal clients. Use `RequestMetrics` and `socket-server-metrics` of the node that receives the requests, and `FetcherStats`.",
		[]string{`-channel-metrics `, `-metrics,BrokerId=`, `=replica-fetcher-metrics,`}},
	{"Part of another metric", "These are not measured separately. `RequestMetrics` has the number, size, local time, remote time and throttle time of each kind of request. " +
		"`connection-creation-rate` and `AcceptorBlockedPercent` cover the accepting of connections. A remote fetch waits as a `Fetch`.",
		[]string{`=ForwardingManager `, `delayedOperation=(AlterAcls|RemoteFetch) `, `=MessageConversionsTimeMs,`, ` (event-purgatory|batch-flush)-`,
			`=share-coordinator-metrics write-`, `=socket-server-metrics,.* (request|response)-`, `connection-accept-`, ` queue-size$`, ` exempt-request-time`}},
	{"Not measured", "These would have a meaning, but Highwater doesn't measure them. None of them counts errors.",
		[]string{`=TemporaryMemoryBytes,`, ` MemoryPool\w*Depleted`, ` reauthentication-latency-`, ` successful-authentication-no-reauth-`, ` last-pruned-offset`,
			`=ShareGroupMetrics,name=(PartitionLoadTimeMs|RequestTopicPartitionsFetchRatio|TopicPartitionsAcquireTimeMs)`}},
}

// metric is an attribute of an MBean in the table of Kafka's metrics.
type metric struct {
	bean, attribute string
	named           bool // the attribute is the metric's name, rather than a statistic such as Count
}

// absence returns an index of absences, or -1.
func (m metric) absence() int {
	return slices.IndexFunc(absences, func(a absence) bool {
		return regexp.MustCompile(strings.Join(a.metrics, "|")).MatchString(m.bean + " " + m.attribute)
	})
}

// servedBeans returns the names of the nodes' MBeans for each attribute.
func servedBeans(t *testing.T, nodes ...*node.Node) map[string][]string {
	t.Helper()
	served := map[string][]string{}
	for _, n := range nodes {
		var listed struct {
			Value map[string]map[string]struct{ Attr map[string]any }
		}
		if err := json.Unmarshal([]byte(get(n.HTTPAddr(), "/jolokia/list?canonicalNaming=false")[4:]), &listed); err != nil {
			t.Fatal(err)
		}
		for domain, beans := range listed.Value {
			for properties, bean := range beans {
				for attribute := range bean.Attr {
					served[attribute] = append(served[attribute], domain+":"+properties)
				}
			}
		}
	}
	return served
}

// absentMetrics returns the metrics of Kafka that none of the nodes serves, by their absence.
func absentMetrics(t *testing.T, nodes []*node.Node) map[int][]metric {
	served, absent := servedBeans(t, nodes...), map[int][]metric{}
	_, noProc := os.Stat("/proc/self/io")
	placeholder := regexp.MustCompile(`\{[\w-]+\}`)
	for _, row := range fixture.Table(t, "tables/metrics.tsv") {
		if noProc != nil && strings.Contains(row["pattern"], "=linux-disk-") {
			continue // Kafka lacks them too on such a system
		}
		ours := strings.TrimSuffix(row["pattern"], ",networkProcessor={networkProcessor}")
		bean := regexp.MustCompile("^" + placeholder.ReplaceAllString(ours, "[^,]+") + "$")
		for attribute := range strings.FieldsSeq(row["attributes"]) {
			attribute, _, _ = strings.Cut(attribute, ":")
			if !slices.ContainsFunc(served[attribute], bean.MatchString) {
				m := metric{row["pattern"], attribute, !strings.Contains(ours, ",name=")}
				i := m.absence()
				absent[i] = append(absent[i], m)
			}
		}
	}
	return absent
}

// absentTable returns a table in which MBeans that lack the same attributes share a row.
func absentTable(metrics []metric) string {
	attributes, beans := map[string][]string{}, map[string][]string{}
	for _, m := range metrics {
		if m.named {
			attributes[m.bean] = append(attributes[m.bean], "`"+m.attribute+"`")
		} else {
			attributes[m.bean] = []string{"all"}
		}
	}
	for _, bean := range slices.Sorted(maps.Keys(attributes)) {
		list := strings.Join(attributes[bean], ", ")
		beans[list] = append(beans[list], "`"+bean+"`")
	}
	var rows []string
	for list, names := range beans {
		rows = append(rows, fmt.Sprintf("| %s | %s |\n", strings.Join(names, "<br>"), list))
	}
	slices.Sort(rows)
	return "| MBeans | attributes |\n|---|---|\n" + strings.Join(rows, "")
}

const absentIntroduction = `# Kafka's metrics that are absent

<!-- Generated by: go test ./internal/node -run TestEveryMetricIsServedOrListed -rewrite -->

An alert on an absent metric never fires. Before you keep an alert from Kafka, search this page for its metric.

The page compares a running cluster with the MBeans that were recorded from Kafka 4.4 under load. Highwater [serves](metrics.md) all the others in that recording. It has no metrics of the JVM.
`

func TestEveryMetricIsServedOrListed(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	nodes := startAll(t, formatCluster(t, 2, withHTTP, "broker.session.timeout.ms=120000", "log.retention.bytes=1000000000",
		"queued.max.request.bytes=200000000", "log.cleaner.backoff.ms=100"))
	for _, n := range nodes {
		defer stop(t, n)
	}
	reaches(t, nodes, "_activebrokercount", "2 2")
	cl := client(t, nodes[0], kgo.UnknownTopicRetries(-1))
	defer cl.Close()
	adm := kadm.NewClient(cl)
	quotas := kadm.AlterClientQuotaEntry{Entity: kadm.ClientQuotaEntity{{Type: "user"}}}
	for _, key := range []string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"} {
		quotas.Ops = append(quotas.Ops, kadm.AlterClientQuotaOp{Key: key, Value: 1e9})
	}
	if _, err := adm.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{quotas}); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		wait.Until(t, "quotas", func() bool { return len(slices.Collect(n.Image().ClientQuotas())) > 0 })
	}
	if _, err := adm.CreateTopic(ctx, 1, 2, nil, "t"); err != nil {
		t.Fatal(err)
	}
	reaches(t, nodes, `_logendoffset{topic="t"`, "0 0")
	if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	cl.AddConsumeTopics("t")

	var absent map[int][]metric
	wait.For(t, "all metrics", func() error {
		absent = absentMetrics(t, nodes)
		if len(absent[-1]) > 0 {
			return fmt.Errorf("serve these, or add them to absences:\n%s", absentTable(absent[-1]))
		}
		return nil
	})
	for _, n := range nodes {
		checkNames(t, scrape(n))
		checkBeans(t, n)
	}
	page := []byte(absentIntroduction)
	for i, a := range absences {
		page = fmt.Appendf(page, "\n## %s\n\n%s\n\n%s", a.title, a.reason, absentTable(absent[i]))
	}
	path := tree.Path("docs/reference/metrics-absent.md")
	if *rewrite {
		if err := os.WriteFile(path, page, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if old, err := os.ReadFile(path); err != nil || !slices.Equal(old, page) {
		t.Errorf("%s is out of date; run this test with -rewrite, and check the reasons (%v)", path, err)
	}
}

// checkTieredMetrics checks that a node has all MBeans that Kafka adds for tiered storage.
func checkTieredMetrics(t *testing.T, n *node.Node) {
	t.Helper()
	served := servedBeans(t, n)
	names := strings.Join(slices.Concat(served["Value"], served["Count"]), ",") + ","
	for _, row := range fixture.Table(t, "tables/metrics-remote.tsv") {
		if !strings.Contains(names, row["name"]+",") {
			t.Errorf("%s is not served", row["name"])
		}
	}
}
