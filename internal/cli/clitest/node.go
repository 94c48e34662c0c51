package clitest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/probe"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// Node is an in-process node for testing tools that need one.
type Node struct {
	T    *testing.T
	Addr string
	Dir  string

	config *config.Broker
	node   *node.Node // nil while it is stopped
}

const nodeProperties = `process.roles=broker,controller
node.id=%[3]d
listeners=PLAINTEXT://127.0.0.1:%[1]d,CONTROLLER://127.0.0.1:%[2]d
controller.quorum.voters=%[3]d@127.0.0.1:%[2]d
`

const brokerProperties = `process.roles=broker
node.id=%d
listeners=PLAINTEXT://127.0.0.1:%d
controller.quorum.voters=%d@%s
`

const commonProperties = `controller.listener.names=CONTROLLER
%s
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
share.coordinator.state.topic.num.partitions=3
group.initial.rebalance.delay.ms=0
`

// Start starts a node. settings are like the --override arguments of kafka-server-start;
// {DIR} in them is replaced by the node's directory.
func Start(t *testing.T, settings ...string) *Node {
	t.Helper()
	return StartCluster(t, "test-cluster-AAAAAAAAA", 1, settings...)
}

// StartCluster is like Start, with other ids for the cluster and its node.
func StartCluster(t *testing.T, cluster string, id int, settings ...string) *Node {
	t.Helper()
	ports, err := freeport.Find(2)
	if err != nil {
		t.Fatal(err)
	}
	return start(t, cluster, fmt.Sprintf(nodeProperties, ports[0], ports[1], id), ports[0], settings)
}

// StartBroker starts a node that is only a broker in v's cluster. See Start for settings.
func (v *Node) StartBroker(id int, settings ...string) *Node {
	v.T.Helper()
	ports, err := freeport.Find(1)
	if err != nil {
		v.T.Fatal(err)
	}
	meta, err := logfile.ReadMeta(osfs.New(""), v.Dir)
	if err != nil {
		v.T.Fatal(err)
	}
	b := start(v.T, meta.ClusterID, fmt.Sprintf(brokerProperties, id, ports[0], v.config.NodeID, v.node.Addr("CONTROLLER")), ports[0], settings)
	v.Settle()
	return b
}

// start formats the directories of a node, and starts it.
func start(t *testing.T, cluster, properties string, port int, settings []string) *Node {
	t.Helper()
	dir := t.TempDir()
	text := config.FormatInternalReplication(1, 1) + properties + fmt.Sprintf(commonProperties, config.FormatProperty("log.dirs", filepath.Join(dir, "data")))
	if status, out, errs := tooltest.Call(t, serve.RunStorage, "format", "-t", cluster, "-c", tooltest.WriteIn(t, dir, "server.properties", text)); status != 0 {
		t.Fatal(out, errs)
	}
	p, err := config.ParseProperties([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		p.Set(key, strings.ReplaceAll(value, "{DIR}", dir))
	}
	c, err := config.NewBroker(p)
	if err != nil {
		t.Fatal(err)
	}
	for i, d := range c.LogDirs[1:] {
		meta, err := logfile.ReadMeta(osfs.New(""), c.LogDirs[0])
		meta.DirectoryID = kafka.UUID{0: 7, 15: byte(i)}
		if err = errors.Join(err, os.Mkdir(d, 0o755), logfile.WriteMeta(osfs.New(""), d, meta)); err != nil {
			t.Fatal(err)
		}
	}
	v := &Node{T: t, Addr: fmt.Sprintf("127.0.0.1:%d", port), Dir: filepath.Join(dir, "data"), config: c}
	v.Resume()
	t.Cleanup(v.Stop)
	return v
}

// Resume starts a stopped node, with the same settings and addresses.
func (v *Node) Resume() {
	v.T.Helper()
	n, err := node.Start(v.T.Context(), node.Options{Config: v.config, FS: osfs.New(""), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		v.T.Fatal(err)
	}
	v.node = n
}

// Stop stops the node. The end of the test does so too.
func (v *Node) Stop() {
	if v.node == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait.Patience)
	defer cancel()
	if err := v.node.Stop(ctx); err != nil {
		v.T.Error(err)
	}
	v.node = nil
}

// Settle waits until the node's broker has applied all metadata that is committed. The controller
// responds to a change before that. Each method of Node that may change the metadata calls Settle.
func (v *Node) Settle() {
	v.T.Helper()
	if v.node == nil {
		return
	}
	// The broker's listener may need a login.
	addr := cmp.Or(v.node.Addr("CONTROLLER"), v.Addr)
	probe.Settle(v.T, probe.Node{Addr: addr, Applied: func() int64 { return v.Image().Provenance().Offset }})
}

// Run runs a tool against the node and returns everything it printed.
func (v *Node) Run(ctx context.Context, run func(*tool.Env) int, stdin io.Reader, args ...string) (status int, printed string) {
	v.T.Helper()
	w := new(lockedBuffer)
	e := &tool.Env{Name: "kafka-test", Args: append([]string{"--bootstrap-server", v.Addr}, args...), Stdin: stdin, Stdout: w, Stderr: w, Context: ctx, Stoppable: func() {}}
	status = e.Run(run)
	v.Settle()
	w.mu.Lock()
	defer w.mu.Unlock()
	return status, w.text.String()
}

type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer // guarded by mu
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// Expect runs a tool and checks that it succeeds and prints want.
func (v *Node) Expect(want string, run func(*tool.Env) int, args ...string) string {
	v.T.Helper()
	status, out := v.Run(v.T.Context(), run, strings.NewReader(""), args...)
	if status != 0 || !strings.Contains(out, want) {
		v.T.Fatalf("%q ended with %d and printed\n%s\nwant %s", args, status, out, want)
	}
	return out
}

// Await repeats a tool until it prints want. It is for the work that a node does in the background.
func (v *Node) Await(want string, run func(*tool.Env) int, args ...string) (out string) {
	v.T.Helper()
	wait.For(v.T, fmt.Sprintf("%q to print %q", args, want), func() error {
		if _, out = v.Run(v.T.Context(), run, strings.NewReader(""), args...); !strings.Contains(out, want) {
			return fmt.Errorf("it printed\n%s", out)
		}
		return nil
	})
	return out
}

// Patient returns the option that lets an admin tool wait an hour for each response. If the tool
// waits where it shouldn't, the test hangs.
func Patient(t *testing.T) string {
	return "--command-config=" + tooltest.WriteIn(t, t.TempDir(), "client.properties", "default.api.timeout.ms=3600000\nrequest.timeout.ms=3600000")
}

// Create creates a topic with the default numbers of partitions and replicas. configs have the form
// key=value.
func (v *Node) Create(topic string, configs ...string) {
	v.T.Helper()
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: -1, ReplicationFactor: -1}
	for _, c := range configs {
		key, value, _ := strings.Cut(c, "=")
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	v.create(t)
}

func (v *Node) create(t kmsg.CreateTopicsRequestTopic) {
	v.T.Helper()
	a, err := client.NewAdmin(v.T.Context(), io.Discard, []client.Property{{Key: "bootstrap.servers", Value: v.Addr}})
	if err != nil {
		v.T.Fatal(err)
	}
	defer a.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{t}
	resp, err := a.Controller("createTopics", req)
	if err != nil || resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode != 0 {
		v.T.Fatalf("create %s: %v, %+v", t.Topic, err, resp)
	}
	v.Settle()
}

// Image returns the metadata that the node has applied.
func (v *Node) Image() *metadata.Image { return v.node.Image() }
