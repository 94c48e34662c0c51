//go:build integration

package chaos

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// TestConsoleConsumerFindsCoordinator kills the group coordinator of a console consumer. The
// consumer only fetches from other nodes, so it can only detect the failure through its heartbeats.
// It should send them to the new coordinator because the group would otherwise remove it.
func TestConsoleConsumerFindsCoordinator(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "offsets.topic.replication.factor=3", "offsets.topic.num.partitions=9", "group.consumer.min.session.timeout.ms=3000", "group.consumer.session.timeout.ms=3000",
		"group.consumer.min.heartbeat.interval.ms=500", "group.consumer.heartbeat.interval.ms=500")
	// ask uses a new client each time because an old one may be waiting for the killed node.
	ask := func(do func(*kadm.Client)) {
		var alive []string
		for _, n := range c.Live() {
			alive = append(alive, n.Addr())
		}
		client, err := kgo.NewClient(kgo.SeedBrokers(alive...))
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		do(kadm.NewClient(client))
	}

	// Find a group with a coordinator that is not the leader of the topic.
	group, coordinator := "", int32(0)
	for i := 0; coordinator == 0 || coordinator == int32(c.Nodes[0].ID()); i++ {
		group = fmt.Sprint("group-", i)
		ask(func(admin *kadm.Client) {
			if at := admin.FindGroupCoordinators(t.Context(), group)[group]; at.Err == nil {
				coordinator = at.NodeID
			}
		})
		if i > 100 {
			t.Fatal("no group has a coordinator of its own")
		}
		pause(20 * time.Millisecond)
	}
	binary, err := peer.Binary()
	if err != nil {
		t.Fatal(err)
	}
	servers := c.Servers()
	run := func(args ...string) []string { return append([]string{binary}, args...) }
	if out, err := command(t.Context(), run("topics", "--bootstrap-server", servers, "--create", "--topic", "elsewhere", "--replica-assignment", fmt.Sprint(c.Nodes[0].ID()))).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	tool := command(t.Context(), run("console-consumer", "--bootstrap-server", servers, "--topic", "elsewhere", "--group", group, "--command-property", "group.protocol=consumer"))
	var said bytes.Buffer
	tool.Stderr = &said
	if err := tool.Start(); err != nil {
		t.Fatal(err)
	}
	stop := sync.OnceFunc(func() {
		_ = tool.Process.Kill() // it runs until the end of the test
		_ = tool.Wait()
	})
	defer stop()
	members := func() (n int) { // -1 if the group has no coordinator
		ask(func(admin *kadm.Client) {
			groups, err := admin.DescribeConsumerGroups(t.Context(), group)
			n = len(groups[group].Members)
			if err != nil || groups[group].Err != nil {
				n = -1
			}
		})
		return n
	}
	wait.Equal(t, 1, members)
	for _, n := range c.Nodes {
		if int32(n.ID()) == coordinator {
			if err := n.Kill(); err != nil {
				t.Fatal(err)
			}
		}
	}
	// The new coordinator loads the member from the log and removes it after the session timeout.
	wait.Until(t, "another coordinator", func() bool { return members() >= 0 })
	pause(5 * time.Second)
	wait.Equal(t, 1, members) // the consumer stays a member
	stop()
	if n := strings.Count(said.String(), "could not be established"); n > 3 {
		t.Errorf("the consumer tried %d times to reach the dead node:\n%s", n, said.String())
	}
}
