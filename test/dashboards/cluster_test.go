//go:build integration

package dashboards

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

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
		properties, err := os.ReadFile(f.Config())
		must.Succeed(t, err)
		must.Succeed(t, os.WriteFile(f.Config(), fmt.Appendf(properties, "\nhighwater.http.listener=http://%s\n", c.http[i]), 0o644))
		nodes = append(nodes, peer.Open(t, e))
	}
	c.Cluster = peer.Adopt(t, nodes...)
	c.Start()
	return c
}

func (c *cluster) client(options ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.Nodes[0].Addr()), kgo.MetadataMinAge(50 * time.Millisecond), kgo.ProducerLinger(0), kgo.DisableClientMetrics(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.WithContext(c.t.Context()), // or Close would wait for brokers that the test has killed
	}, options...)...)
	must.Succeed(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

// create creates a topic with one partition on these brokers.
func (c *cluster) create(cl *kgo.Client, name string, replicas []int32, configs ...string) {
	c.t.Helper()
	topic := peer.NewTopic(name, -1, -1, configs...)
	topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}}
	wait.For(c.t, "the creation of "+name, func() error {
		resp, err := peer.CreateTopics(topic).RequestWith(c.t.Context(), cl)
		if err != nil || resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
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
