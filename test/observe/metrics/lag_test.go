//go:build integration

package metrics

// Each consumer here has a name such as java.classic.stuck: its library, how it gets partitions,
// and its case. That is also its group, its topic and its client id. A record's key tells it what
// to do: "stop", "crash" and start again, "hang", or be "slow" for three seconds. It commits the
// offset after its last record, which lies before a marker.

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var healthyFor = flag.Duration("lag", 0, "run the campaign about lag, with healthy groups for so long")

func TestLagAlerts(t *testing.T) {
	if out, err := exec.Command("promtool", "test", "rules", "testdata/lag-alerts.yaml").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// Nobody scrapes here. All groups have one coordinator, so two of the leaders are other brokers.
func TestLossIsLogged(t *testing.T) {
	// The console's history would ask about the lag, and so find the loss too.
	c := startCluster(t, 3, peer.Options{Software: peer.Highwater, Home: t.TempDir(), Properties: []string{"highwater.console.access=none"}}, "")
	cl := c.Client()
	for id := int32(1); id <= 3; id++ {
		topic := fmt.Sprint("t", id)
		c.create(cl, topic, []int32{id})
		must.Succeed(t, produce(t.Context(), cl, topic, 10))
		c.commit(cl, "archiver"+topic, topic, 2)
		var start kadm.Offsets
		start.AddOffset(topic, 0, 7, -1)
		wait.Until(t, "the deletion", func() bool {
			r, err := kadm.NewClient(cl).DeleteRecords(t.Context(), start)
			return err == nil && r.Error() == nil
		})
		wait.Until(t, "the warning about "+topic, func() bool {
			return slices.ContainsFunc(c.Nodes, func(n peer.Node) bool {
				return strings.Contains(n.Output(), fmt.Sprintf("group=archiver%s partition=%[1]s-0 firstOffset=2 lastOffset=6", topic))
			})
		})
	}
}

type lagCampaign struct {
	*cluster
	names   []string
	running sync.WaitGroup
}

func startLagCampaign(t *testing.T, cases ...string) *lagCampaign {
	if *healthyFor == 0 {
		t.Skip("make lag runs this")
	}
	c := &lagCampaign{cluster: startCluster(t, 3, peer.Options{Software: peer.Highwater, Home: t.TempDir(), Properties: []string{
		"share.coordinator.state.topic.num.partitions=1", "log.retention.check.interval.ms=5000",
		"offsets.topic.replication.factor=3", "transaction.state.log.replication.factor=3", "share.coordinator.state.topic.replication.factor=3",
	}}, "")}
	t.Cleanup(c.running.Wait)
	for _, kind := range strings.Fields("java.classic java.consumer java.assign java.share librdkafka.classic librdkafka.consumer franz.classic") {
		for _, x := range cases {
			c.names = append(c.names, kind+"."+x)
		}
	}
	return c
}

func caseOf(name string) string { return strings.Split(name, ".")[2] }

func (c *lagCampaign) named(part string) []string {
	return slices.DeleteFunc(slices.Clone(c.names), func(name string) bool { return !strings.Contains(name, part) })
}

func (c *lagCampaign) configure(entity, name string, change ...string) {
	run(c.t, peer.Tool(peer.Highwater, "configs", append([]string{"--bootstrap-server", c.Servers(), "--alter", "--entity-type", entity, "--entity-name", name}, change...)...))
}

// pause returns false when the test has ended.
func (c *lagCampaign) pause(d time.Duration) bool {
	select {
	case <-c.t.Context().Done():
	case <-time.After(d):
	}
	return c.t.Context().Err() == nil
}

// startConsumers returns when all of them have committed and caught up.
func (c *lagCampaign) startConsumers() {
	for _, name := range c.named(".share.") {
		c.configure("groups", name, "--add-config", "share.isolation.level=read_committed,share.auto.offset.reset=earliest")
	}
	java, err := peer.Java("consumers/Consumers.java", append([]string{c.Servers()}, c.named("java.")...)...)
	must.Succeed(c.t, err)
	python, err := peer.Python()
	must.Succeed(c.t, err)
	for _, cmd := range []*exec.Cmd{java, exec.Command(python, append([]string{"consumers/consumers.py", c.Servers()}, c.named("librdkafka.")...)...)} {
		cmd.Stderr = os.Stderr
		must.Succeed(c.t, cmd.Start())
		c.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	}
	for _, name := range c.named("franz.") {
		c.running.Go(func() {
			for c.consume(name) == "crash" && c.pause(2*time.Second) {
			}
		})
	}
	c.awaitNone(c.names)
}

func (c *lagCampaign) consume(name string) (lastKey string) {
	ctx := c.t.Context()
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...), kgo.WithContext(ctx), kgo.ClientID(name), kgo.ConsumerGroup(name), kgo.ConsumeTopics(name),
		kgo.AutoCommitMarks(), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		c.t.Error(err)
		return ""
	}
	defer cl.Close()
	for ctx.Err() == nil {
		for _, r := range cl.PollFetches(ctx).Records() {
			key := string(r.Key)
			if key == "stop" || key == "crash" {
				return key
			}
			c.pause(map[string]time.Duration{"hang": time.Hour, "slow": 3 * time.Second}[key])
			cl.MarkCommitRecords(r)
		}
	}
	return ""
}

type verdict struct {
	Group, Cause, Explanation string
	Seconds, Missed           int
	Topics                    []any
}

func (c *lagCampaign) verdicts() map[string]verdict {
	// While a broker restarts, the tool may fail, or leave groups out. The callers ask again.
	out, _ := peer.Tool(peer.Highwater, "lag", "--bootstrap-server", c.Servers(), "--json").Output()
	var report struct{ Groups []verdict }
	_ = json.Unmarshal(out, &report)
	all := map[string]verdict{}
	for _, v := range report.Groups {
		all[v.Group] = v
	}
	return all
}

func (c *lagCampaign) awaitNone(names []string) {
	wait.For(c.t, "healthy groups", func() error {
		c.pause(time.Second)
		all := c.verdicts()
		for _, name := range names {
			if v := all[name]; v.Cause != "none" || len(v.Topics) == 0 {
				return fmt.Errorf("%s: %+v", name, v)
			}
		}
		return nil
	})
}

func (c *lagCampaign) transact(cl *kgo.Client, topics []string) error {
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	var records []*kgo.Record
	for _, topic := range topics {
		records = append(records, &kgo.Record{Topic: topic, Key: []byte("k")}, &kgo.Record{Topic: topic, Key: []byte("k")})
	}
	return cl.ProduceSync(c.t.Context(), records...).FirstErr()
}

func TestLagCauses(t *testing.T) {
	c := startLagCampaign(t, "none", "no-members", "rebalancing", "transaction", "stuck", "throttled", "offline", "slow")
	// Without a membership there is no rebalance, and a hung consumer is like one that ended.
	c.names = slices.DeleteFunc(c.names, func(name string) bool { return name == "java.assign.rebalancing" || name == "java.assign.stuck" })
	cl := c.Client()
	for _, name := range c.names {
		replicas := []int32{1, 2}
		if caseOf(name) == "offline" {
			replicas = []int32{3}
		}
		c.create(cl, name, replicas)
	}
	var broken atomic.Bool
	c.running.Go(func() {
		keys := map[string]string{"no-members": "stop", "rebalancing": "crash", "stuck": "hang", "slow": "slow"}
		for c.pause(time.Second) {
			for _, name := range c.names {
				r := &kgo.Record{Topic: name, Key: []byte("k"), Value: make([]byte, 2000)}
				if key := keys[caseOf(name)]; key != "" && broken.Load() {
					r.Key = []byte(key)
				}
				cl.TryProduce(t.Context(), r, nil)
			}
		}
	})
	c.startConsumers()

	c.Stop(c.Nodes[2])
	c.awaitNone(c.named(".none"))
	for _, name := range c.named(".throttled") {
		c.configure("clients", name, "--add-config", "consumer_byte_rate=500")
	}
	forgotten := c.Client(kgo.TransactionalID("forgotten"), kgo.TransactionTimeout(15*time.Minute))
	must.Succeed(t, c.transact(forgotten, c.named(".transaction")))
	broken.Store(true)
	began, left := time.Now(), slices.Clone(c.names)
	var all map[string]verdict
	for len(left) > 0 && c.pause(time.Second) && time.Since(began) < time.Minute {
		all = c.verdicts()
		left = slices.DeleteFunc(left, func(name string) bool {
			v := all[name]
			evidence := map[string]string{"transaction": `"forgotten"`, "rebalancing": name, "stuck": name + "-0"}[caseOf(name)]
			named := v.Cause == caseOf(name) && strings.Contains(v.Explanation, evidence)
			if named {
				t.Logf("%s after %.0f s: %s", name, time.Since(began).Seconds(), v.Explanation)
			}
			return named
		})
	}
	for _, name := range left {
		t.Errorf("%s after a minute: %+v", name, all[name])
	}

	t.Log("the remedies that need no change of the application")
	must.Succeed(t, forgotten.EndTransaction(t.Context(), kgo.TryAbort))
	for _, name := range c.named(".throttled") {
		c.configure("clients", name, "--delete-config", "consumer_byte_rate")
	}
	c.Start(c.Nodes[2])
	c.awaitNone(slices.Concat(c.named(".none"), c.named(".transaction"), c.named(".throttled"), c.named(".offline")))
}

func TestHealthyGroups(t *testing.T) {
	c := startLagCampaign(t, "transactions", "compacted", "old", "quiet", "quiet-expiring")
	cl := c.Client()
	for i, name := range c.names {
		configs := map[string][]string{"compacted": {"cleanup.policy=compact", "segment.ms=5000", "min.cleanable.dirty.ratio=0.01"}}[caseOf(name)]
		c.create(cl, name, []int32{1, 2, 3, 1, 2}[i%3:i%3+3], configs...)
	}
	transactional := c.Client(kgo.TransactionalID("healthy"))
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} { // the quiet topics end like this
		must.Succeed(t, c.transact(transactional, c.names))
		must.Succeed(t, transactional.EndTransaction(t.Context(), end))
	}
	c.running.Go(func() {
		for i := 0; c.pause(time.Second); i++ {
			for _, name := range slices.Concat(c.named(".compacted"), c.named(".old")) {
				cl.TryProduce(t.Context(), &kgo.Record{Topic: name, Key: []byte("k"), Value: []byte("v"), Timestamp: time.Now().Add(-160 * time.Hour)}, nil)
			}
			commit := c.transact(transactional, c.named(".transactions")) == nil && i%3 > 0
			if err := transactional.EndTransaction(t.Context(), kgo.TransactionEndTry(commit)); err != nil && t.Context().Err() == nil {
				t.Log("a transaction has failed:", err)
			}
		}
	})
	c.startConsumers()
	for _, name := range c.named("-expiring") {
		c.configure("topics", name, "--add-config", "retention.ms=20000")
	}
	p := startPrometheusWith(t, c.http, func(rules string) string { return rules })
	p.awaitData("highwater_group_lag_seconds")

	ctx, cancel := context.WithTimeout(t.Context(), *healthyFor)
	defer cancel()
	for i := 0; ctx.Err() == nil; i++ {
		c.Stop(c.Nodes[i%3])
		c.Start(c.Nodes[i%3])
		c.pause(min(*healthyFor/4, time.Minute))
	}
	c.awaitNone(c.names)
	for _, e := range []string{
		// After a restart, nothing links an idle consumer without membership to its group.
		`count_over_time(ALERTS{alertstate="firing"}[1d]) unless
			count_over_time(ALERTS{alertname="HighwaterUnreadRecordsUncertain", consumergroup="java.assign.quiet-expiring"}[1d])`,
		`max_over_time(highwater_group_lag_seconds{topic=~".*quiet.*"}[1d]) > 0`,
		`max_over_time(highwater_group_lag_seconds[1d]) > 60`, // the alerts allow more than the test lasts
	} {
		var data struct{ Result []any }
		if err := p.get("query?query="+url.QueryEscape(e), &data); err != nil || len(data.Result) > 0 {
			t.Errorf("%s: %v %v", e, data.Result, err)
		}
	}
}
