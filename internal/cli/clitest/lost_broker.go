package clitest

import (
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// LostBroker is a second broker in a Node's cluster. It only participates until its topics are
// created and never responds to clients.
type LostBroker struct {
	node   *Node
	beat   *kmsg.BrokerHeartbeatRequest
	listen net.Listener
	conns  chan net.Conn
}

// AddBroker registers a broker with the controller and unfences it.
func (v *Node) AddBroker(id int32) *LostBroker {
	v.T.Helper()
	b := &LostBroker{node: v, conns: make(chan net.Conn, 100)}
	var err error
	if b.listen, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		v.T.Fatal(err)
	}
	go func() {
		defer close(b.conns)
		for {
			c, err := b.listen.Accept()
			if err != nil {
				return
			}
			b.conns <- c
		}
	}()
	v.T.Cleanup(b.End)
	_, port, err := net.SplitHostPort(b.listen.Addr().String())
	if err != nil {
		v.T.Fatal(err)
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		v.T.Fatal(err)
	}
	meta, err := logfile.ReadMeta(osfs.New(""), v.Dir)
	if err != nil {
		v.T.Fatal(err)
	}
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.BrokerID, req.ClusterID, req.IncarnationID = id, meta.ClusterID, [16]byte{1, byte(id)}
	req.Listeners = []kmsg.BrokerRegistrationRequestListener{{Name: "PLAINTEXT", Host: "127.0.0.1", Port: uint16(number)}}
	for _, f := range append([]string{metadata.MetadataVersionFeature}, metadata.FeatureNames()...) {
		lo, hi, _ := metadata.SupportedRange(f, false)
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: f, MinSupportedVersion: lo, MaxSupportedVersion: hi})
	}
	req.LogDirs, req.PreviousBrokerEpoch = [][16]byte{{200, byte(id), 15: 1}}, -1
	resp := v.askController(req).(*kmsg.BrokerRegistrationResponse)
	if resp.ErrorCode != 0 {
		v.T.Fatalf("register broker %d: %+v", id, resp)
	}
	b.beat = kmsg.NewPtrBrokerHeartbeatRequest()
	b.beat.BrokerID, b.beat.BrokerEpoch, b.beat.CurrentMetadataOffset = id, resp.BrokerEpoch, resp.BrokerEpoch+1000
	b.setFenced(false)
	return b
}

func (b *LostBroker) setFenced(fenced bool) {
	b.node.T.Helper()
	b.beat.WantFence = fenced
	if resp := b.node.askController(b.beat).(*kmsg.BrokerHeartbeatResponse); resp.ErrorCode != 0 || resp.IsFenced != fenced {
		b.node.T.Fatalf("heartbeat of broker %d: %+v", b.beat.BrokerID, resp)
	}
	b.node.Settle()
}

// Fence ends the broker and has it fenced, without waiting for its session to expire.
func (b *LostBroker) Fence() {
	b.node.T.Helper()
	b.End()
	b.setFenced(true)
}

// End closes the broker's connections, as if its process had exited. It stays unfenced until its
// session expires.
func (b *LostBroker) End() {
	b.listen.Close()
	for c := range b.conns {
		c.Close()
	}
}

// CreateHalfOffline creates a topic whose partition 0 is on the node, and whose partition 1 has no
// leader.
func (v *Node) CreateHalfOffline(topic string) {
	v.T.Helper()
	lost := v.AddBroker(2)
	v.create(kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}, {Partition: 1, Replicas: []int32{2}}}})
	lost.Fence()
}

func (v *Node) askController(req kmsg.Request) kmsg.Response {
	v.T.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(v.node.Addr("CONTROLLER")), kgo.DisableClientMetrics())
	if err != nil {
		v.T.Fatal(err)
	}
	defer c.Close()
	resp, err := c.SeedBrokers()[0].Request(v.T.Context(), req)
	if err != nil {
		v.T.Fatal(err)
	}
	return resp
}
