package tools

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// Cluster is the cluster on which the cases were recorded: three combined Kafka nodes in three
// racks, with two log directories each, a SASL listener, an authorizer that allows ANONYMOUS
// everything, and the users alice (alice-secret) and bob (bob-secret).
type Cluster struct {
	*peer.Cluster
	sasl   []string // the address of each node's SASL listener
	marker *marker
}

const (
	clusterID = "golden-cluster-44AAAAA"
	nodes     = 3
)

// directoryIDs contains the IDs of the three nodes' metadata directories.
var directoryIDs = [nodes]string{"Z29sZGVuLURpcjEtQUFBQQ", "Z29sZGVuLURpcjItQUFBQQ", "Z29sZGVuLURpcjMtQUFBQQ"}

// StartCluster formats a cluster in dir, and runs it until the end of the test. templates is a
// directory containing the files server.properties.N.
func StartCluster(t testing.TB, dir, templates string) *Cluster {
	t.Helper()
	ports, err := freeport.Find(3 * nodes)
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{}
	var members []peer.Node
	var voters, controllers []string
	values := []string{"{DIR}", dir}
	for i := range nodes {
		id, broker, sasl, controller := strconv.Itoa(i+1), ports[3*i], ports[3*i+1], ports[3*i+2]
		n := peer.Open(t, peer.Existing{Software: peer.Kafka, ID: i + 1, Home: filepath.Join(dir, id), Broker: broker, Controller: controller,
			Env: []string{"KAFKA_HEAP_OPTS=-Xmx400m -Xms128m"}})
		members, controllers = append(members, n), append(controllers, n.Controller())
		voters = append(voters, fmt.Sprintf("%s@%s:%s", id, n.Controller(), directoryIDs[i]))
		values = append(values, "{PORT"+id+"}", strconv.Itoa(broker), "{SPORT"+id+"}", strconv.Itoa(sasl), "{CPORT"+id+"}", strconv.Itoa(controller))
		c.sasl = append(c.sasl, fmt.Sprint("127.0.0.1:", sasl))
	}
	fill := strings.NewReplacer(append(values, "{CONTROLLERS}", strings.Join(controllers, ","))...)
	c.Cluster = peer.Adopt(t, members...)
	c.Each(func(n peer.Node) error {
		text, err := os.ReadFile(filepath.Join(templates, fmt.Sprint("server.properties.", n.ID())))
		if err != nil {
			return err
		}
		return format(n, fill.Replace(string(text)), voters)
	})
	c.Start()
	c.marker = newMarker(t, c.Addrs())
	return c
}

// format writes a node's properties, and formats its directories.
func format(n peer.Node, properties string, voters []string) error {
	if err := os.MkdirAll(n.Home(), 0o777); err != nil {
		return err
	}
	if err := os.WriteFile(n.Config(), []byte(properties), 0o666); err != nil {
		return err
	}
	out, err := peer.Tool(peer.Kafka, "storage", "format", "-t", clusterID, "-c", n.Config(), "-I", strings.Join(voters, ","),
		"-S", "SCRAM-SHA-256=[name=alice,password=alice-secret]", "-S", "SCRAM-SHA-256=[name=bob,password=bob-secret]").CombinedOutput()
	if err != nil {
		return fmt.Errorf("format node %d: %w\n%s", n.ID(), err, out)
	}
	return nil
}

// Runner returns a runner for this cluster.
func (c *Cluster) Runner(command func(string) []string, dir string) *Runner {
	r := &Runner{Command: command, Dir: dir, Brokers: c.Addrs(), SASL: c.sasl, Control: c.Control, Settle: c.settle}
	for _, n := range c.Nodes {
		r.Controllers = append(r.Controllers, n.Controller())
	}
	return r
}

func (c *Cluster) settle(ctx context.Context) error {
	return c.marker.settle(ctx, func(i int) bool { return c.IsLive(c.Nodes[i]) })
}

// Control executes a cluster step of a case. The verb is "start", "stop" or "kill".
func (c *Cluster) Control(verb string, id int) error {
	n := c.Nodes[id-1]
	switch verb {
	case "start":
		_, err := n.Start()
		return err
	case "stop":
		return n.Stop()
	case "kill":
		return n.Kill()
	}
	return fmt.Errorf("cluster %s: unknown", verb)
}
