//go:build integration

package peer

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/probe"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestCluster changes the metadata while a node is frozen, and while it is down.
func TestCluster(t *testing.T) {
	c := NewCluster(t, 3, Options{Software: Highwater})
	c.Start()
	f := func(name string, leave, comeBack func(...Node)) {
		t.Helper()
		leave(c.Nodes[2])
		if !slices.Equal(c.Live(), c.Nodes[:2]) {
			t.Fatalf("%s: %d nodes are live", name, len(c.Live()))
		}
		createThrough(t, c.Nodes[0], name)
		settlesOn(t, c, name)
		comeBack(c.Nodes[2])
		if !slices.Equal(c.Live(), c.Nodes) {
			t.Fatalf("%s: %d nodes are live again", name, len(c.Live()))
		}
		settlesOn(t, c, name)
	}
	f("frozen", c.Freeze, c.Thaw)
	f("killed", c.Kill, c.Start)
	f("stopped", c.Stop, c.Start)
}

// createThrough creates a topic whose only replica is on the node that gets the request.
func createThrough(t *testing.T, n Node, name string) {
	t.Helper()
	topic := NewTopic(name, -1, -1)
	topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(n.ID())}}}
	wait.For(t, "the creation of "+name, func() error {
		req, resp := CreateTopics(topic), &kmsg.CreateTopicsResponse{}
		req.Version = 4
		if err := probe.Call(n.Addr(), req, resp); err != nil {
			return err
		}
		if code := resp.Topics[0].ErrorCode; code != 0 && code != kerr.TopicAlreadyExists.Code {
			return fmt.Errorf("error code %d", code)
		}
		return nil
	})
}

// settlesOn checks that after Settle, every live node knows a topic at the first attempt.
func settlesOn(t *testing.T, c *Cluster, topic string) {
	t.Helper()
	c.Settle()
	for _, n := range c.Live() {
		var resp kmsg.MetadataResponse
		if err := probe.Call(n.Addr(), &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}, &resp); err != nil {
			t.Fatal(err)
		}
		if len(resp.Topics[0].Partitions) == 0 {
			t.Errorf("node %d doesn't know the topic %s", n.ID(), topic)
		}
	}
}
