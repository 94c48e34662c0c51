//go:build integration

package metrics

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// cluster is a running cluster whose nodes all serve /jolokia.
type cluster struct {
	*peer.Cluster
	t    *testing.T
	http []string // host:port of each node
}

// startCluster starts n nodes. agent is the path of Jolokia's jar, which only Kafka needs.
func startCluster(t *testing.T, n int, o peer.Options, agent string) *cluster {
	t.Helper()
	o.Properties = append(o.Properties, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
	formatted, err := peer.CreateCluster(n, o)
	must.Succeed(t, err)
	ports, err := freeport.Find(n)
	must.Succeed(t, err)
	c := &cluster{t: t}
	var nodes []peer.Node
	port := func(address string) int { return int(netip.MustParseAddrPort(address).Port()) }
	for i, f := range formatted {
		c.http = append(c.http, fmt.Sprint("127.0.0.1:", ports[i]))
		e := peer.Existing{Software: o.Software, ID: f.ID(), Home: f.Home(), Broker: port(f.Addr()), Controller: port(f.Controller())}
		if o.Software == peer.Kafka {
			e.Env = []string{fmt.Sprintf("KAFKA_OPTS=-javaagent:%s=host=127.0.0.1,port=%d,discoveryEnabled=false", agent, ports[i])}
		}
		nodes = append(nodes, peer.Open(t, e))
	}
	c.adopt(nodes...)
	for i, n := range c.Nodes {
		c.Configure(n, "highwater.http.listener=http://"+c.http[i])
	}
	c.Start()
	return c
}

// adopt makes these the nodes of the cluster.
func (c *cluster) adopt(nodes ...peer.Node) {
	c.Cluster = peer.Adopt(c.t, nodes...)
	c.ClientOptions = []kgo.Opt{
		kgo.SeedBrokers(c.Nodes[0].Addr()), kgo.MetadataMinAge(50 * time.Millisecond), kgo.ProducerLinger(0), kgo.DisableClientMetrics(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.WithContext(c.t.Context()), // or Close would wait for brokers that the test has killed
	}
}

// create creates a topic with one partition on these brokers.
func (c *cluster) create(cl *kgo.Client, name string, replicas []int32, configs ...string) {
	c.t.Helper()
	must.Succeed(c.t, peer.EnsureTopics(c.t.Context(), cl, peer.NewTopicOn(name, replicas, configs...)))
}

// produce writes a batch of records with 100 bytes each.
func produce(ctx context.Context, cl *kgo.Client, topic string, records int) error {
	batch := make([]*kgo.Record, records)
	for i := range batch {
		batch[i] = &kgo.Record{Topic: topic, Value: make([]byte, 100)}
	}
	return cl.ProduceSync(ctx, batch...).FirstErr()
}

// commit commits an offset for the first partition of a topic.
func (c *cluster) commit(cl *kgo.Client, group, topic string, offset int64) {
	c.t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	wait.For(c.t, "a commit of "+group, func() error { return kadm.NewClient(cl).CommitAllOffsets(c.t.Context(), group, offsets) })
}
