//go:build integration

package millions

import (
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

const (
	firstBroker = 100 // the ID
	perTopic    = 100 // partitions
	// perRequest is the number of topics whose records fit into one batch of the metadata log.
	perRequest = 10_000 / (perTopic + 1)
)

// cluster has real controllers and imitated brokers.
type cluster struct {
	*peer.Cluster
	t       *testing.T
	clients []*kgo.Client // one for each node
	active  int           // in Nodes; the last one that has answered as the active controller
	brokers []broker
	port    uint16 // where all brokers claim to listen
}

type broker struct {
	id       int32
	epoch    int64
	replicas int
}

func start(t *testing.T, software peer.Software, controllers int) *cluster {
	ports, err := freeport.Find(controllers)
	must.Succeed(t, err)
	var voters []string
	for i, port := range ports {
		voters = append(voters, fmt.Sprintf("%d@127.0.0.1:%d", i+1, port))
	}
	c := &cluster{t: t, port: hangingUp(t)}
	var nodes []peer.Node
	for i, port := range ports {
		n := peer.Open(t, peer.Existing{
			Software: software, ID: i + 1, Home: t.TempDir(), Controller: port,
			Env: []string{"KAFKA_PRODUCTION=1", "KAFKA_HEAP_OPTS=-Xmx" + *kafkaHeap},
		})
		must.Succeed(t, os.WriteFile(n.Config(), []byte(strings.Join([]string{
			"process.roles=controller", fmt.Sprint("node.id=", n.ID()), "log.dirs=" + filepath.Join(n.Home(), "data"),
			"listeners=CONTROLLER://" + n.Controller(), "controller.listener.names=CONTROLLER",
			"controller.quorum.voters=" + strings.Join(voters, ","),
			// Nothing happens by itself, so all work belongs to the measured event.
			"broker.session.timeout.ms=36000000", "metadata.max.idle.interval.ms=0", "auto.leader.rebalance.enable=false",
		}, "\n")), 0o644))
		_, err := peer.Check(peer.Tool(software, "storage", "format", "-t", peer.DefaultClusterID, "-c", n.Config()), 0)
		must.Succeed(t, err)
		client, err := kgo.NewClient(kgo.SeedBrokers(n.Controller()), kgo.RequestTimeoutOverhead(wait.Patience))
		must.Succeed(t, err)
		t.Cleanup(client.Close)
		nodes, c.clients = append(nodes, n), append(c.clients, client)
	}
	c.Cluster = peer.Adopt(t, nodes...)
	c.Start()
	return c
}

// hangingUp returns a port that closes each connection.
func hangingUp(t *testing.T) uint16 {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Succeed(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()
	return uint16(l.Addr().(*net.TCPAddr).Port)
}

// ask sends a request to one controller after the other, until the active one answers. code returns
// the error code of a response.
func ask[R kmsg.Response](c *cluster, req kmsg.Request, code func(R) int16) R {
	c.t.Helper()
	ctx, retry := c.Patient(), time.NewTicker(5*time.Millisecond)
	defer retry.Stop()
	for ; ; c.active = (c.active + 1) % len(c.Nodes) {
		if !c.IsLive(c.Nodes[c.active]) {
			continue
		}
		resp, err := c.clients[c.active].SeedBrokers()[0].Request(ctx, req)
		if err == nil {
			if err = kerr.ErrorForCode(code(resp.(R))); err == nil {
				return resp.(R)
			}
		}
		var refusal *kerr.Error
		if ctx.Err() != nil || (errors.As(err, &refusal) && !refusal.Retriable) {
			c.t.Fatalf("%s: %v", kmsg.NameForKey(req.Key()), err)
		}
		<-retry.C
	}
}

// addBrokers registers brokers, and unfences them.
func (c *cluster) addBrokers(n int) {
	hello := kmsg.NewPtrApiVersionsRequest()
	hello.ClientSoftwareName, hello.ClientSoftwareVersion = "millions", "1"
	c.quorum() // the features are known once there is an active controller
	versions := ask(c, hello, func(r *kmsg.ApiVersionsResponse) int16 { return r.ErrorCode })
	for range n {
		req := kmsg.NewPtrBrokerRegistrationRequest()
		req.BrokerID, req.ClusterID, req.LogDirs = int32(firstBroker+len(c.brokers)), peer.DefaultClusterID, make([][16]byte, 1)
		req.Listeners = []kmsg.BrokerRegistrationRequestListener{{Name: "PLAINTEXT", Host: "127.0.0.1", Port: c.port}}
		rand.Read(req.IncarnationID[:])
		rand.Read(req.LogDirs[0][:])
		for _, f := range versions.SupportedFeatures {
			req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.MinVersion, MaxSupportedVersion: f.MaxVersion})
		}
		resp := ask(c, req, func(r *kmsg.BrokerRegistrationResponse) int16 { return r.ErrorCode })
		b := broker{id: req.BrokerID, epoch: resp.BrokerEpoch}
		c.brokers = append(c.brokers, b)
		c.heartbeat(b, toServe)
	}
}

// wish is what a broker asks for in a heartbeat.
type wish int

const (
	toServe wish = iota
	toBeFenced
	toShutDown
)

// heartbeat claims that the broker has read all metadata. It reports whether the wish is granted.
func (c *cluster) heartbeat(b broker, w wish) bool {
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.BrokerID, req.BrokerEpoch, req.CurrentMetadataOffset = b.id, b.epoch, math.MaxInt64/2
	req.WantFence, req.WantShutdown = w == toBeFenced, w == toShutDown
	resp := ask(c, req, func(r *kmsg.BrokerHeartbeatResponse) int16 { return r.ErrorCode })
	return resp.IsFenced == (w != toServe) && resp.ShouldShutdown == req.WantShutdown
}

// fill creates topics with three replicas. All brokers get about the same number of replicas and
// leaders, and each shares partitions with all others. The names don't arrive in sorted order.
func (c *cluster) fill(partitions int) {
	n := len(c.brokers)
	var topics []kmsg.CreateTopicsRequestTopic
	for i := range partitions {
		if i%perTopic == 0 {
			topics = append(topics, peer.NewTopic(fmt.Sprintf("team-%03d.events-%07d", i/perTopic%500, i/perTopic), -1, -1))
		}
		p := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i % perTopic)}
		for replica, step := 0, 1+i/n%((n-1)/2); replica < 3; replica++ {
			b := &c.brokers[(i+replica*step)%n]
			b.replicas++
			p.Replicas = append(p.Replicas, b.id)
		}
		t := &topics[len(topics)-1]
		t.ReplicaAssignment = append(t.ReplicaAssignment, p)
	}
	for some := range slices.Chunk(topics, perRequest) {
		c.create(some...)
	}
}

func (c *cluster) create(topics ...kmsg.CreateTopicsRequestTopic) {
	ask(c, peer.CreateTopics(topics...), func(r *kmsg.CreateTopicsResponse) int16 {
		for _, t := range r.Topics {
			if t.ErrorCode != 0 && t.ErrorCode != kerr.TopicAlreadyExists.Code { // after a retry
				return t.ErrorCode
			}
		}
		return 0
	})
}

// quorum returns the active controller's view of the metadata log.
func (c *cluster) quorum() kmsg.DescribeQuorumResponseTopicPartition {
	req := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
	}}
	return ask(c, req, func(r *kmsg.DescribeQuorumResponse) int16 {
		if r.ErrorCode != 0 {
			return r.ErrorCode
		}
		return r.Topics[0].Partitions[0].ErrorCode
	}).Topics[0].Partitions[0]
}
