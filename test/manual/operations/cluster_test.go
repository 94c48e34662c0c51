//go:build integration || system

package operations

import (
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/probe"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/manual"
	"github.com/highwater/highwater/test/peer"
)

func TestMain(m *testing.M) {
	flag.DurationVar(&wait.Patience, "patience", wait.Patience, "how long to wait for each output")
	m.Run()
}

const (
	clusterID       = "mK3vTq8wRZy1Ld0pXc7NfQ"
	firstController = 101
)

// cluster has the names of the manual's examples: brokers from 1 on b1.example.com, and controllers
// from 101 on c1.example.com. Each host is a loopback address and a directory.
type cluster struct {
	t       *testing.T
	sh      *manual.Shell
	nodes   *peer.Cluster
	root    string
	ports   []int  // for 9092, 9093, 9404 and 9095
	systemd string // the URL of serveSystemctl
	quorum  string // the line of the nodes' files that names the controllers
}

// newCluster returns a cluster without nodes.
func newCluster(t *testing.T) *cluster {
	t.Parallel()
	c := &cluster{t: t, sh: manual.NewShell(t), root: t.TempDir()}
	c.nodes = peer.Adopt(t)
	c.quorum = "controller.quorum.bootstrap.servers=c1.example.com:9093"
	var err error
	c.ports, err = freeport.Find(4)
	c.check(err)
	for i, port := range []string{":9092", ":9093", ":9404", ":9095"} {
		c.sh.Map(port, fmt.Sprint(":", c.ports[i]))
	}
	for n := 1; n <= 4; n++ {
		c.sh.Map(fmt.Sprintf("b%d.example.com", n), host(n))
		c.sh.Map(fmt.Sprintf("c%d.example.com", n), host(100+n))
	}
	c.sh.Map("/mnt/", c.root+"/mnt/")
	c.sh.Map("/tmp/copies", c.root+"/copies")
	c.sh.Map("Continue? [y/N] y\n", "Continue? [y/N] ") // a terminal would show the answer
	c.fillIn("CLUSTER_ID", clusterID)
	c.sh.Prelude = `export HIGHWATER_BOOTSTRAP_SERVER=b1.example.com:9092,b2.example.com:9092
		unset -f ssh systemctl; exec <<<y`

	server := httptest.NewServer(http.HandlerFunc(c.serveSystemctl))
	t.Cleanup(server.Close)
	c.systemd = server.URL
	// These are files, because roll runs them in a shell of its own.
	for name, script := range map[string]string{
		"sudo":      `[[ $1 != --preserve-env=* ]] || shift; exec "$@"`,
		"systemctl": `exec curl -sS --fail-with-body --noproxy '*' -d "host=$ON&args=$*" "$SYSTEMD"`,
		"ssh":       `from=$ON ON=$1; shift; command=$*; exec bash -c "${command//$from/$ON}"`,
	} {
		c.check(os.WriteFile(filepath.Join(c.sh.Dir, name+".txt"), []byte("#!/usr/bin/env bash\n"+script+"\n"), 0o644))
		// A file that this process has written may still be open in a child, and then can't run.
		c.run("install " + name + ".txt " + name)
	}
	c.run("mkdir -p /mnt/backup")
	return c
}

// started returns a cluster of one controller and some brokers.
func started(t *testing.T, brokers int, properties ...string) *cluster {
	c := newCluster(t)
	c.add(firstController, properties...)
	for id := 1; id <= brokers; id++ {
		c.add(id, properties...)
	}
	c.awaitHealth()
	return c
}

func (c *cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// host returns addresses of one length, so that none is the beginning of another.
func host(id int) string { return fmt.Sprint("127.0.0.", 100+id) }

func (c *cluster) home(id int) string { return filepath.Join(c.root, host(id)) }
func (c *cluster) addr(id int) string { return fmt.Sprint(host(id), ":", c.ports[0]) }

// fillIn replaces a text in commands, but not in their output.
func (c *cluster) fillIn(text, value string) {
	c.sh.Map(text, value)
	c.sh.Map(value, value)
}

// on makes the next commands run on a node's host.
func (c *cluster) on(id int) {
	c.sh.Env = []string{"ON=" + host(id), "SYSTEMD=" + c.systemd, "no_proxy=*"}
	c.sh.Map("/etc/highwater", c.home(id))
	c.sh.Map("/var/lib/highwater/data", c.home(id)+"/data")
	c.sh.Map("/var/log/highwater/server.log", c.home(id)+"/stdout")
	c.sh.Map("https://localhost", "http://"+host(id))
}

// configure writes a node's file, and goes to its host. The properties may use the pages' names.
func (c *cluster) configure(id int, properties ...string) {
	c.on(id)
	role := []string{"process.roles=broker", "listeners=PLAINTEXT://$ON:9092"}
	if id >= firstController {
		role = []string{"process.roles=controller", "listeners=CONTROLLER://$ON:9093"}
	}
	lines := slices.Concat(role, []string{
		fmt.Sprint("node.id=", id),
		c.quorum,
		"controller.listener.names=CONTROLLER",
		"log.dirs=/var/lib/highwater/data",
		"offsets.topic.num.partitions=1",
		"offsets.topic.replication.factor=1",
		"group.initial.rebalance.delay.ms=0",
		// A busy machine must not move the leaders that a page shows.
		"highwater.failure.detection.silence.ms=30000",
		"broker.session.timeout.ms=30000",
	}, properties)
	c.run("mkdir -p /etc/highwater; cat >/etc/highwater/server.properties <<END\n" + strings.Join(lines, "\n") + "\nEND")
	if !slices.ContainsFunc(c.nodes.Nodes, func(n peer.Node) bool { return n.ID() == id }) {
		c.nodes.Open(peer.Existing{Software: peer.Highwater, ID: id, Home: c.home(id)})
	}
}

func (c *cluster) format(id int) {
	option := "--no-initial-controllers"
	if strings.Contains(c.quorum, "voters") {
		option = ""
	} else if id == firstController {
		option = "--standalone"
	}
	c.on(id)
	c.run("highwater storage format -t CLUSTER_ID -c /etc/highwater/server.properties " + option)
}

// add configures, formats and starts a node.
func (c *cluster) add(id int, properties ...string) {
	c.configure(id, properties...)
	c.format(id)
	c.start(id)
}

func (c *cluster) start(ids ...int) { c.nodes.Each(startAndWait, c.nodes.ByID(ids...)...) }
func (c *cluster) stop(ids ...int)  { c.nodes.Stop(c.nodes.ByID(ids...)...) }
func (c *cluster) kill(ids ...int)  { c.nodes.Kill(c.nodes.ByID(ids...)...) }

func startAndWait(n peer.Node) error {
	if _, err := n.Start(); err != nil {
		return err
	}
	return wait.Poll(func() error {
		switch {
		case strings.Contains(n.Output(), "Kafka Server started"):
			return nil
		case n.PID() == 0:
			return wait.Final(fmt.Errorf("node %d has exited:\n%s", n.ID(), n.Output()))
		}
		return fmt.Errorf("node %d is still starting", n.ID())
	})
}

// serveSystemctl stands in for systemd on all hosts.
func (c *cluster) serveSystemctl(w http.ResponseWriter, r *http.Request) {
	i := slices.IndexFunc(c.nodes.Nodes, func(n peer.Node) bool { return host(n.ID()) == r.FormValue("host") })
	n := c.nodes.Nodes[i]
	var err error
	switch args := r.FormValue("args"); args {
	case "start highwater":
		err = startAndWait(n)
	case "start --no-block highwater":
		_, err = n.Start()
	case "stop highwater":
		err = n.Stop()
	case "restart highwater":
		if err = n.Stop(); err == nil {
			err = startAndWait(n)
		}
	default:
		err = fmt.Errorf("unknown arguments: %s", args)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// page opens a page below docs. By its end, the test must have compared all output in it.
func (c *cluster) page(name string, options ...manual.Option) *manual.Page {
	return c.section(name, "", options...)
}

// section is like page for the part below one heading. Other tests follow the other parts.
func (c *cluster) section(name, heading string, options ...manual.Option) *manual.Page {
	page := c.sh.Open(c.t, "docs/"+name+".md", options...).Section(heading)
	c.t.Cleanup(func() {
		if !c.t.Failed() {
			page.Done()
		}
	})
	return page
}

func (c *cluster) run(command string) string {
	c.t.Helper()
	return c.sh.Must(c.t, command)
}

// await repeats a command until it succeeds.
func (c *cluster) await(command string) {
	c.t.Helper()
	wait.For(c.t, command, func() error {
		if output, status := c.sh.Run(c.t, command); status != 0 {
			return fmt.Errorf("exit status %d:\n%s", status, output)
		}
		return nil
	})
}

// settle waits until the running brokers have applied all changes of the metadata.
func (c *cluster) settle() {
	c.t.Helper()
	var brokers []probe.Node
	for _, n := range c.nodes.Live() {
		if n.ID() < firstController {
			brokers = append(brokers, probe.Node{Addr: c.addr(n.ID())})
		}
	}
	probe.Settle(c.t, brokers...)
}

func (c *cluster) awaitHealth() {
	c.t.Helper()
	c.settle()
	c.await("highwater doctor --watch 1ms")
}

func (c *cluster) create(topic, assignment string, configs ...string) {
	c.t.Helper()
	command := "highwater topics --create --topic " + topic + " --replica-assignment " + assignment
	for _, config := range configs {
		command += " --config " + config
	}
	c.run(command)
	c.settle()
}

// createOrders creates the topic of most examples, with ten records in each partition.
func (c *cluster) createOrders() {
	c.create("orders", "1:2:3,2:3:1,3:1:2", "min.insync.replicas=2")
	for partition := range int32(3) {
		c.write("orders", partition, 0, 10)
	}
}

func (c *cluster) client(options ...kgo.Opt) *kgo.Client {
	options = append([]kgo.Opt{kgo.SeedBrokers(c.addr(1)), kgo.ClientID("shop"), kgo.DisableClientMetrics(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordDeliveryTimeout(wait.Patience)}, options...)
	client, err := kgo.NewClient(options...)
	c.check(err)
	c.t.Cleanup(client.Close)
	return client
}

// write writes the values record-FIRST and so on, each in a batch of its own.
func (c *cluster) write(topic string, partition int32, first, end int) {
	c.t.Helper()
	client := c.client()
	defer client.Close()
	for n := first; n < end; n++ {
		record := &kgo.Record{Topic: topic, Partition: partition, Key: fmt.Append(nil, n), Value: fmt.Append(nil, "record-", n)}
		c.check(client.ProduceSync(c.t.Context(), record).FirstErr())
	}
}

var (
	fails = manual.Status(1)
	shows = manual.Shows
	vary  = manual.Vary
	sizes = vary(`[\d.]+ [kMG]?B\b|\d+%`)
)
