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

// TestOpen adds and replaces a node in a subtest. The node must outlive only the subtest.
func TestOpen(t *testing.T) {
	var last Node
	t.Run("owner", func(t *testing.T) {
		c := Adopt(t)
		e := Existing{Software: Highwater, ID: 7, Home: t.TempDir(), Command: []string{"sleep", "3600"}}
		t.Run("part", func(t *testing.T) {
			c.ReportTo(t)
			c.Start(c.Open(e))
			c.Freeze()
			c.Kill()
			last = c.Open(e)
			c.Start()
		})
		c.ReportTo(t)
		if want := []Node{last}; !slices.Equal(c.Live(), want) || !slices.Equal(c.Nodes, want) || c.Node(7) != last {
			t.Errorf("%d of %d nodes are live, want only the last one", len(c.Live()), len(c.Nodes))
		}
	})
	if last != nil && last.PID() != 0 {
		t.Error("the node has outlived its cluster's test")
	}
}

// createThrough creates a topic whose only replica is on the node that gets the request.
func createThrough(t *testing.T, n Node, name string) {
	t.Helper()
	topic := NewTopicOn(name, []int32{int32(n.ID())})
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
