//go:build integration

package metrics

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

var ruleDir = flag.String("rules", "", "run TestRuleFiles with the rule files of jmx_exporter in this directory")

// exported is a node with the agents of jmx_exporter and Jolokia. Both brokers get the same
// options. The exporter's file changes while the node runs.
type exported struct {
	*cluster
	file, metrics, jolokia string
}

func startExported(t *testing.T, software peer.Software, jar, javaOptions string) *exported {
	nodes, err := peer.CreateCluster(1, peer.Options{Software: software, Home: t.TempDir(), Properties: []string{"offsets.topic.num.partitions=1", "num.network.threads=1"}})
	must.Succeed(t, err)
	ports, err := freeport.Find(2)
	must.Succeed(t, err)
	n := nodes[0]
	e := &exported{&cluster{t: t}, filepath.Join(n.Home(), "rules.yml"), fmt.Sprint("127.0.0.1:", ports[0]), fmt.Sprint("127.0.0.1:", ports[1])}
	e.use("rules: []")
	port := func(address string) int { return int(netip.MustParseAddrPort(address).Port()) }
	e.adopt(peer.Open(t, peer.Existing{Software: software, ID: n.ID(), Home: n.Home(), Broker: port(n.Addr()), Controller: port(n.Controller()),
		Env: []string{"KAFKA_HEAP_OPTS=-Xms2G -Xmx2G", fmt.Sprintf("KAFKA_OPTS=%s -javaagent:%s=%s:%s -javaagent:%s=host=127.0.0.1,port=%d,discoveryEnabled=false",
			javaOptions, jar, e.metrics, e.file, installAgent(t, "jolokia"), ports[1])}}))
	e.Start()
	return e
}

func (e *exported) use(rules string) { must.Succeed(e.t, os.WriteFile(e.file, []byte(rules), 0o644)) }

func (e *exported) get(url string) []byte {
	resp, err := http.Get("http://" + url)
	must.Succeed(e.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		e.t.Fatalf("%s of %s: %v %.500s", url, e.Nodes[0].Software(), err, body)
	}
	return body
}

// eachAgent runs a test for each version of the agent, with the rule files by name.
func eachAgent(t *testing.T, test func(t *testing.T, jar string, files map[string]string)) {
	entries, err := os.ReadDir(*ruleDir)
	must.Succeed(t, err)
	files := map[string]string{}
	for _, entry := range entries {
		text, err := os.ReadFile(filepath.Join(*ruleDir, entry.Name()))
		must.Succeed(t, err)
		files[entry.Name()] = string(text) + "\nstartDelaySeconds: 0\n"
	}
	for _, version := range []string{"0.20.0", "1.0.1"} {
		t.Run(version, func(t *testing.T) { test(t, installAgent(t, "exporter-"+version), files) })
	}
}

type set = map[string]bool

func without(a, b set) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(a)), func(s string) bool { return b[s] })
}

var (
	label   = regexp.MustCompile(`\w+="(\\.|[^"])*"`)
	notBean = regexp.MustCompile(`^(jvm|jmx|process)_`)
)

// series returns the name, the labels and the type of each sample for a rule file.
func (e *exported) series(rules string) set {
	e.use(rules)
	text := string(e.get(e.metrics + "/metrics"))
	if !strings.Contains(text, "\njmx_config_reload_failure_total 0") || !strings.Contains(text, "\njmx_scrape_error 0") {
		e.t.Fatalf("%s can't use the file:\n%.300s", e.Nodes[0].Software(), rules)
	}
	all, kind := set{}, ""
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, "# TYPE "); ok {
			kind = strings.TrimSpace(rest)
		} else if line[0] != '#' && !notBean.MatchString(line) {
			all[fmt.Sprint(line[:strings.IndexAny(line, "{ ")], slices.Sorted(slices.Values(label.FindAllString(line, -1))), " in ", kind)] = true
		}
	}
	return all
}

// attributes returns each MBean with each of its attributes, separated by a line break.
func (e *exported) attributes() set {
	var list struct {
		Value map[string]map[string]struct{ Attr map[string]any }
	}
	must.Succeed(e.t, json.Unmarshal(e.get(e.jolokia+"/jolokia/list?canonicalNaming=true"), &list))
	all := set{}
	for domain, beans := range list.Value {
		for properties, bean := range beans {
			for attribute := range bean.Attr {
				all[domain+":"+properties+"\n"+attribute] = true
			}
		}
	}
	return all
}

// load makes the node register the MBeans of topics, groups and quotas.
func (e *exported) load() {
	ctx, cl := e.t.Context(), e.Client()
	_, err := kadm.NewClient(cl).AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{Entity: kadm.ClientQuotaEntity{{Type: "client-id"}},
		Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e9}, {Key: "consumer_byte_rate", Value: 1e9}}}})
	must.Succeed(e.t, err)
	for _, topic := range []string{"plain", "Orders.eu-1"} {
		e.create(cl, topic, []int32{1})
		must.Succeed(e.t, produce(ctx, cl, topic, 10))
		must.Succeed(e.t, e.Client(kgo.ConsumeTopics(topic)).PollFetches(ctx).Err())
		e.commit(cl, "g", topic, 1)
	}
}

// excludeUnshared returns a line for rule files that hides the attributes that only one node has.
func excludeUnshared(ours, kafka *exported) string {
	a, b, excluded := ours.attributes(), kafka.attributes(), map[string][]string{}
	for _, name := range slices.Concat(without(a, b), without(b, a)) {
		bean, attribute, _ := strings.Cut(name, "\n")
		excluded[bean] = append(excluded[bean], attribute)
	}
	ours.t.Logf("Highwater has %d attributes, Kafka %d, and both %d", len(a), len(b), len(a)-len(without(a, b)))
	text, err := json.Marshal(excluded)
	must.Succeed(ours.t, err)
	return "excludeObjectNameAttributes: " + string(text) + "\n"
}

// TestRuleFiles expects equal series for the attributes that both brokers have. Those series must
// also exist without the exclusion, because other MBeans can change a family's type and labels.
//
// It fails for 0.x if a file gives one name two types: that agent picks one by hash order.
func TestRuleFiles(t *testing.T) {
	if *ruleDir == "" {
		return
	}
	eachAgent(t, func(t *testing.T, jar string, files map[string]string) {
		ours, kafka := startExported(t, peer.Highwater, jar, ""), startExported(t, peer.Kafka, jar, "-XX:TieredStopAtLevel=1")
		ours.load()
		kafka.load()
		exclusion := excludeUnshared(ours, kafka)
		for _, name := range slices.Sorted(maps.Keys(files)) {
			rules := files[name]
			got, want := ours.series(rules+exclusion), kafka.series(rules+exclusion)
			for try := 0; try < 2 && !maps.Equal(got, want); try++ { // MBeans come and go
				exclusion = excludeUnshared(ours, kafka)
				got, want = ours.series(rules+exclusion), kafka.series(rules+exclusion)
			}
			report := func(what string, series []string) {
				if len(series) > 0 {
					t.Errorf("%s: %d series %s, such as\n%s", name, len(series), what, strings.Join(series[:min(len(series), 8)], "\n"))
				}
			}
			report("only in Highwater", without(got, want))
			report("only in Kafka", without(want, got))
			allOurs, allKafkas := ours.series(rules), kafka.series(rules)
			report("differ without the exclusion", slices.DeleteFunc(without(want, nil), func(s string) bool { return allOurs[s] == allKafkas[s] }))
			t.Logf("%s: %d shared series; Highwater has %d, and Kafka %d", name, len(want), len(allOurs), len(allKafkas))
			if len(want) == 0 {
				t.Errorf("%s matches nothing", name)
			}
		}
	})
}

// cpu returns the CPU time of the node's process.
func (e *exported) cpu() time.Duration {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", e.Nodes[0].PID()))
	must.Succeed(e.t, err)
	var user, system time.Duration
	_, err = fmt.Sscan(strings.Join(strings.Fields(string(stat))[13:15], " "), &user, &system)
	must.Succeed(e.t, err)
	return (user + system) * 10 * time.Millisecond
}

// scrapeTimes returns the median time and CPU time for each file, after two scrapes that warm up.
// Every partition gets a record before each scrape, so that its values change.
func scrapeTimes(t *testing.T, software peer.Software, jar string, files map[string]string) map[string][2]time.Duration {
	e := startExported(t, software, jar, "-XX:TieredStopAtLevel=4")
	defer func() { must.Succeed(t, e.Nodes[0].Kill()) }()
	cl, medians := e.Client(kgo.DisableIdempotentWrite(), kgo.ProducerLinger(50*time.Millisecond)), map[string][2]time.Duration{}
	for i := range *partitions / 100 {
		_, err := kadm.NewClient(cl).CreateTopic(t.Context(), 100, 1, nil, fmt.Sprint("orders.region-", i))
		must.Succeed(t, err)
	}
	write := func() error {
		var records []*kgo.Record
		for i := range *partitions / 100 * 100 {
			records = append(records, &kgo.Record{Topic: fmt.Sprint("orders.region-", i/100), Partition: int32(i % 100)})
		}
		return cl.ProduceSync(t.Context(), records...).FirstErr()
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		e.use(files[name])
		var times, cpus []time.Duration
		var body []byte
		for range 5 {
			wait.For(t, "a record in each partition", write)
			before, start := e.cpu(), time.Now()
			body = e.get(e.metrics + "/metrics")
			times, cpus = append(times, time.Since(start).Round(time.Millisecond)), append(cpus, e.cpu()-before)
		}
		t.Logf("%s, %s: %d lines; times %v; CPU times %v", software, name, strings.Count(string(body), "\n"), times, cpus)
		if !strings.Contains(string(body), "\njmx_scrape_error 0") {
			t.Error("the scrape is incomplete")
		}
		medians[name] = [2]time.Duration{slices.Sorted(slices.Values(times[2:]))[1], slices.Sorted(slices.Values(cpus[2:]))[1]}
	}
	return medians
}

// TestRuleFileTime reports Highwater's share of the agent's time for a scrape.
func TestRuleFileTime(t *testing.T) {
	if *ruleDir == "" || *partitions == 0 {
		return
	}
	eachAgent(t, func(t *testing.T, jar string, files map[string]string) {
		ours, kafkas := scrapeTimes(t, peer.Highwater, jar, files), scrapeTimes(t, peer.Kafka, jar, files)
		for name, k := range kafkas {
			t.Logf("%s: %d %% of the time, and %d %% of the CPU time", name, 100*ours[name][0]/k[0], 100*ours[name][1]/max(k[1], 1))
		}
	})
}
