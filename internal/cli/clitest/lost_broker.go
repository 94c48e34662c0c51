package clitest

import (
	"context"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// LostBroker is a second broker in a Node's cluster. It only participates until its topics are
// created and never responds to clients.
type LostBroker struct {
	t      *testing.T
	listen net.Listener
	conns  chan net.Conn
}

// AddBroker registers a broker with the controller and unfences it.
func (v *Node) AddBroker(id int32) *LostBroker {
	v.T.Helper()
	b := &LostBroker{t: v.T, conns: make(chan net.Conn, 100)}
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
	controller, err := kgo.NewClient(kgo.SeedBrokers(v.node.Addr("CONTROLLER")))
	if err != nil {
		v.T.Fatal(err)
	}
	defer controller.Close()
	ctx, cancel := context.WithTimeout(v.T.Context(), 20*time.Second)
	defer cancel()
	_, port, err := net.SplitHostPort(b.listen.Addr().String())
	if err != nil {
		v.T.Fatal(err)
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		v.T.Fatal(err)
	}
	meta, err := storage.ReadMeta(osfs.New(""), v.Dir)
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
	at := controller.SeedBrokers()[0]
	resp, err := at.Request(ctx, req)
	if err != nil || resp.(*kmsg.BrokerRegistrationResponse).ErrorCode != 0 {
		v.T.Fatalf("%v, %+v", err, resp)
	}
	beat := kmsg.NewPtrBrokerHeartbeatRequest()
	beat.BrokerID, beat.BrokerEpoch = id, resp.(*kmsg.BrokerRegistrationResponse).BrokerEpoch
	beat.CurrentMetadataOffset = beat.BrokerEpoch + 1000
	if resp, err = at.Request(ctx, beat); err != nil || resp.(*kmsg.BrokerHeartbeatResponse).IsFenced {
		v.T.Fatalf("%v, %+v", err, resp)
	}
	// The controller answers before the node's broker has applied the change.
	for known := v.node.Image().Broker(kafka.BrokerID(id)); known == nil || known.Fenced; known = v.node.Image().Broker(kafka.BrokerID(id)) {
		if <-time.After(time.Millisecond); ctx.Err() != nil {
			v.T.Fatalf("the node hasn't learned of broker %d", id)
		}
	}
	return b
}

// End closes the broker's connections, as if its process had exited. The controller notices this.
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
	lost.End()
	ctx, cancel := context.WithTimeout(v.T.Context(), time.Minute)
	defer cancel()
	for !v.node.Image().Broker(2).Fenced {
		if <-time.After(time.Millisecond); ctx.Err() != nil {
			v.T.Fatal("broker 2 was not fenced")
		}
	}
}
