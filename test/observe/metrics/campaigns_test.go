//go:build integration

package metrics

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var (
	withKafka  = flag.Bool("kafka", false, "run TestCounters, which starts two JVMs")
	partitions = flag.Int("partitions", 0, "run TestScrapeTime with this many partitions")
)

// compared lists the MBeans whose values depend only on the load. Others depend on timing: how
// often followers fetch, brokers send heartbeats and clients refresh their metadata.
var compared = []string{
	"kafka.server:type=BrokerTopicMetrics,name=Bytes??PerSec,*", "kafka.server:type=BrokerTopicMetrics,name=BytesOutPerSec,*",
	"kafka.server:type=BrokerTopicMetrics,name=MessagesInPerSec,*", "kafka.server:type=BrokerTopicMetrics,name=Replication*",
	"kafka.server:type=BrokerTopicMetrics,name=*ProduceRequestsPerSec,*", "kafka.server:type=BrokerTopicMetrics,name=ProduceMessageConversionsPerSec",
	"kafka.server:type=BrokerTopicMetrics,name=TotalFetchRequestsPerSec,topic=single",
	"kafka.network:type=RequestMetrics,name=RequestsPerSec,request=Produce,*", "kafka.network:type=RequestMetrics,name=RequestsPerSec,request=FetchConsumer,*",
	"kafka.network:type=RequestMetrics,name=RequestsPerSec,request=OffsetCommit,*", "kafka.network:type=RequestMetrics,name=RequestsPerSec,request=EndTxn,*",
	"kafka.network:type=RequestMetrics,name=ErrorsPerSec,request=Produce,error=NONE", "kafka.network:type=RequestMetrics,name=ErrorsPerSec,error=MESSAGE_TOO_LARGE,*",
	"kafka.network:type=RequestMetrics,name=ErrorsPerSec,request=OffsetCommit,error=NONE", "kafka.network:type=RequestMetrics,name=*TimeMs,request=Produce",
	"kafka.log:type=Log,name=LogEndOffset,*", "kafka.log:type=Log,name=Size,*", "kafka.server:type=ReplicaManager,name=*Count",
	"kafka.controller:type=KafkaController,name=Global*", "kafka.coordinator.group:type=GroupMetadataManager,name=NumOffsets",
}

// counters returns the sums over all nodes, by MBean.
func (c *cluster) counters() map[string]float64 {
	sums := map[string]float64{}
	for _, address := range c.http {
		args := []string{"--jmx-url", "http://" + address, "--one-time", "--report-format", "tsv", "--attributes", "Count,Value"}
		for _, name := range compared {
			args = append(args, "--object-name", name)
		}
		for line := range strings.Lines(run(c.t, peer.Tool(peer.Highwater, "jmx", args...))) {
			name, text, _ := strings.Cut(strings.TrimSpace(line), "\t")
			value, err := strconv.ParseFloat(text, 64)
			must.Succeed(c.t, err)
			// Java's gzip and Go's write different bytes.
			if name != "time" && !strings.Contains(name, "__cluster_metadata") && !strings.Contains(name, "Size,topic=zipped") {
				sums[name] += value
			}
		}
	}
	return sums
}

// measure returns the counters of two nodes after a fixed load.
func measure(t *testing.T, software peer.Software, agent string) map[string]float64 {
	c := startCluster(t, 2, peer.Options{Software: software, Home: t.TempDir()}, agent)
	ctx, cl := t.Context(), c.Client()
	c.create(cl, "copied", []int32{1, 2})
	c.create(cl, "single", []int32{2})
	c.create(cl, "zipped", []int32{1}, "compression.type=gzip")
	c.create(cl, "small", []int32{1}, "max.message.bytes=150")
	transactional, plain := c.Client(kgo.TransactionalID("t")), c.Client(kgo.DisableIdempotentWrite())
	var id kadm.TopicID
	wait.For(t, "the topic's ID", func() error {
		topics, err := kadm.NewClient(cl).ListTopics(ctx, "single")
		id = topics["single"].ID
		return cmp.Or(err, topics["single"].Err)
	})
	for i := range int64(1000) {
		must.Succeed(t, produce(ctx, cl, "copied", 1))
		must.Succeed(t, produce(ctx, cl, "single", 1))
		must.Succeed(t, produce(ctx, cl, "zipped", 1))
		if produce(ctx, plain, "small", 1) == nil {
			t.Fatal("a batch above max.message.bytes was accepted")
		}
		fetch, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		p.FetchOffset, p.PartitionMaxBytes = max(i-10, 0), 1<<20
		fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "single", TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		resp, err := fetch.RequestWith(ctx, cl.Broker(2))
		if err != nil || len(resp.Topics) == 0 || len(resp.Topics[0].Partitions[0].RecordBatches) == 0 {
			t.Fatalf("fetch from %s: %+v, %v", software, resp, err)
		}
		c.commit(cl, "g", "single", i)
		if i%5 == 0 {
			must.Succeed(t, transactional.BeginTransaction())
			must.Succeed(t, produce(ctx, transactional, "copied", 1))
			must.Succeed(t, transactional.EndTransaction(ctx, i%10 == 0))
		}
	}
	<-time.After(2 * time.Second) // for the last markers
	defer func() { must.Succeed(t, errors.Join(c.Nodes[0].Kill(), c.Nodes[1].Kill())) }()
	return c.counters()
}

// installAgent returns the path of an agent's jar.
func installAgent(t *testing.T, part string) string {
	dir := strings.TrimSpace(run(t, exec.Command(tree.Path("test/peer/install"), "4.4.0/"+part)))
	agents, _ := filepath.Glob(filepath.Join(dir, "*javaagent*.jar"))
	if len(agents) != 1 {
		t.Fatalf("%s has the agents %v", dir, agents)
	}
	return agents[0]
}

// TestCounters reads both brokers with Highwater's kafka-jmx. Kafka runs Jolokia's agent for that.
func TestCounters(t *testing.T) {
	if !*withKafka {
		return
	}
	ours, kafkas := measure(t, peer.Highwater, ""), measure(t, peer.Kafka, installAgent(t, "jolokia"))
	var both, equal int
	var worst float64
	for _, name := range slices.Sorted(maps.Keys(kafkas)) {
		got, ok := ours[name]
		if !ok {
			t.Logf("only Kafka has %s: %v", name, kafkas[name])
			continue
		}
		difference := math.Abs(got-kafkas[name]) / max(kafkas[name], 1)
		both, worst = both+1, max(worst, difference)
		switch {
		case difference > 0.05:
			t.Errorf("%s: Highwater %v, Kafka %v", name, got, kafkas[name])
		case difference > 0:
			t.Logf("%s: Highwater %v, Kafka %v", name, got, kafkas[name])
		default:
			equal++
		}
	}
	for name, got := range ours {
		if _, ok := kafkas[name]; !ok && got != 0 { // Kafka registers a meter with its first event
			t.Errorf("only Highwater has %s: %v", name, got)
		}
	}
	t.Logf("%d values: %d are equal, and the largest difference is %.1f %%", both, equal, 100*worst)
	if both < len(compared) {
		t.Error("too few values")
	}
}

// TestScrapeTime scrapes one node that leads all partitions, and then again with a group that has
// committed an offset in each.
func TestScrapeTime(t *testing.T) {
	if *partitions == 0 {
		return
	}
	c := startCluster(t, 1, peer.Options{Software: peer.Highwater, Home: t.TempDir()}, "")
	admin := kadm.NewClient(c.Client())
	var offsets kadm.Offsets
	for i := range *partitions / 100 {
		name := fmt.Sprintf("orders.region-%03d", i)
		_, err := admin.CreateTopic(t.Context(), 100, 1, nil, name)
		must.Succeed(t, err)
		for p := range int32(100) {
			offsets.AddOffset(name, p, 0, -1)
		}
	}
	client := http.Client{Transport: &http.Transport{DisableCompression: true}}
	get := func(path, encoding string, to io.Writer) int64 {
		req, err := http.NewRequest(http.MethodGet, "http://"+c.http[0]+path, nil)
		must.Succeed(t, err)
		req.Header.Set("Accept-Encoding", encoding)
		resp, err := client.Do(req)
		must.Succeed(t, err)
		defer resp.Body.Close()
		size, err := io.Copy(to, resp.Body)
		must.Succeed(t, err)
		return size
	}
	value := func(name string) float64 {
		var text strings.Builder
		get("/metrics", "identity", &text)
		_, rest, _ := strings.Cut(text.String(), "\n"+name+" ")
		number, _, _ := strings.Cut(rest, "\n")
		v, _ := strconv.ParseFloat(number, 64)
		return v
	}
	report := func(what, encoding string) {
		const scrapes = 50
		var size int64
		times, before := make([]time.Duration, scrapes), value("process_cpu_seconds_total")
		for i := range times {
			start := time.Now()
			size = get("/metrics", encoding, io.Discard)
			times[i] = time.Since(start).Round(time.Millisecond)
		}
		slices.Sort(times)
		cpu := (value("process_cpu_seconds_total") - before) / (scrapes + 1) // value scrapes, too
		t.Logf("%s, %s: %.1f MB; fastest %v, median %v, slowest %v; %.0f ms of CPU", what, encoding, float64(size)/1e6, times[0], times[scrapes/2], times[scrapes-1], 1000*cpu)
	}
	wait.For(t, "the leaders", func() error {
		if n := value("kafka_server_replicamanager_leadercount"); int(n) < len(offsets)*100 {
			return fmt.Errorf("the node leads %v partitions", n)
		}
		return nil
	})
	report("no group", "identity")
	report("no group", "gzip")
	wait.For(t, "a commit", func() error { return admin.CommitAllOffsets(t.Context(), "readers", offsets) })
	report("one group", "identity")
	report("one group", "gzip")
}
