package migrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/peer"
	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/zkclient"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
	"github.com/highwater/highwater/internal/zookeeper/znode"
	"github.com/highwater/highwater/internal/zookeeper/znode/znodetest"
)

// These are from the recorded trees.
const (
	clusterID = "N9zuMK2GR9q8VA02bXAMKQ"
	secret    = "abcdefghijklmnop"

	beforeTree = "0-zk"   // broker 3 is the controller
	dualTree   = "2-dual" // controller 3001 has claimed the cluster
)

// cluster is a recorded ZooKeeper, with the brokers 1 to 3 and the controllers 3001 to 3003. The
// last digit of a port is that of the node.
type cluster struct {
	t     *testing.T
	dir   string
	file  map[string]string
	input string // the operator's answer

	mu    sync.Mutex
	tree  znode.Tree
	log   *metadata.Delta // nil if the directory has none
	reads int
	// onRead changes the cluster before a read, and afterRead after it.
	onRead, afterRead func()
	commits           int

	controllers  map[int]migration.Status // those that run, by last digit
	onStatus     func()
	dialError    error // of the other controllers; nil means errRefused
	unregistered bool  // as at metadata.version 3.6
	brokers      map[int]*broker
	security     []peer.Security
}

type broker struct {
	settings map[string]string
	migrates bool
	code     int16 // of DescribeConfigs
	// behind is the number of Metadata requests that it still answers as a follower of KRaft.
	behind int
}

// test runs f with a new cluster, in a time that passes only while everything waits.
func test(t *testing.T, name, tree string, f func(c *cluster)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { f(newCluster(t, tree)) }) })
}

func newCluster(t *testing.T, tree string) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), tree: znodetest.Recorded(t, tree), controllers: map[int]migration.Status{}, brokers: map[int]*broker{}}
	c.file = map[string]string{
		"process.roles": "controller", "node.id": "3001", "log.dirs": c.dir, "listeners": "CONTROLLER://:9091", "controller.listener.names": "CONTROLLER",
		"controller.quorum.voters": "3001@c:9091,3002@c:9092,3003@c:9093", "inter.broker.listener.name": "INTERNAL",
		"listener.security.protocol.map": "INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT", "authorizer.class.name": config.StandardAuthorizer,
		"super.users": "User:ANONYMOUS", "password.encoder.secret": secret, "delegation.token.secret.key": secret,
		migrationKey: "true", "zookeeper.connect": "zk:2181/kafka",
	}
	for i := 1; i <= 3; i++ {
		c.brokers[i] = &broker{migrates: tree == dualTree, settings: map[string]string{
			"broker.id": fmt.Sprint(i), "inter.broker.protocol.version": "3.9", "log.dirs": "/a", "listener.security.protocol.map": "INTERNAL:PLAINTEXT"}}
	}
	if tree == dualTree {
		passwords, _ := zktree.PasswordsOf(c.file)
		c.beginLog(metadata.LastZkVersion, metadata.Migrating)
		c.append(zktree.Parse(c.tree, passwords).Records...)
	}
	return c
}

func (c *cluster) beginLog(v metadata.Version, state metadata.ZkMigration) {
	c.log = metadata.NewDelta(metadata.Empty())
	c.append(&schema.FeatureLevelRecord{Name: metadata.MetadataVersionFeature, FeatureLevel: int16(v)},
		&schema.ZkMigrationStateRecord{ZkMigrationState: int8(state)})
}

func (c *cluster) append(records ...schema.Record) {
	metadatatest.Replay(c.t, c.log, records...)
	c.log.Skip(metadata.Provenance{Offset: 1000})
}

// set changes a node as another client would.
func (c *cluster) set(path, data string) {
	var zxid int64
	for _, node := range c.tree {
		zxid = max(zxid, node.Changed)
	}
	c.tree[path] = znode.Node{Data: []byte(data), Version: c.tree[path].Version + 1, Changed: zxid + 1}
}

// lead starts all controllers, of which 3002 is the active one.
func (c *cluster) lead(s migration.Status) {
	for i := 1; i <= 3; i++ {
		c.controllers[i] = migration.Status{Step: migration.Syncing}
	}
	s.Active, s.MetadataVersion = true, "3.9-IV0"
	c.controllers[2] = s
}

// run runs a command with the file, and checks its exit status and parts of its output.
func (c *cluster) run(command string, status int, parts ...string) string {
	c.t.Helper()
	var text strings.Builder
	for key, value := range c.file {
		text.WriteString(key + "=" + value + "\n")
	}
	file := tooltest.WriteIn(c.t, c.dir, "controller.properties", text.String())
	args := strings.Fields(strings.Replace(command, "FILE", file, 1))
	w := world{
		zooKeeper: func(zkclient.Options) zooKeeper { return c },
		nodes:     func(s peer.Security) nodes { c.security = append(c.security, s); return c },
		image: func(string) (*metadata.Image, error) {
			if c.log == nil {
				return nil, tool.ErrNoLog
			}
			image, _ := c.log.Apply()
			return image, nil
		},
	}
	var out bytes.Buffer
	got := w.run(&tool.Env{Args: args, Stdin: strings.NewReader(c.input), Stdout: &out, Stderr: &out, Context: c.t.Context()})
	missing := slices.DeleteFunc(parts, func(part string) bool { return strings.Contains(out.String(), part) })
	if got != status || len(missing) > 0 || strings.Contains(out.String(), secret) {
		c.t.Errorf("%s: status %d, want %d; the output lacks %q, or has a secret:\n%s", command, got, status, missing, &out)
	}
	return out.String()
}

func (c *cluster) Close() {}

func (c *cluster) Read(_ context.Context, patterns ...string) (znode.Tree, error) {
	c.reads++
	if c.onRead != nil {
		c.onRead()
	}
	if c.afterRead != nil {
		defer c.afterRead()
	}
	return znodetest.New(c.tree).Read(patterns...), nil
}

func (c *cluster) Commit(_ context.Context, ops []znode.Op) error {
	store := znodetest.New(c.tree)
	if err := store.Commit(ops); err != nil {
		return err
	}
	c.tree = store.Tree()
	c.commits++
	return nil
}

func (c *cluster) control() zktree.Control {
	control, err := zktree.ParseControl(c.tree)
	if err != nil {
		c.t.Error(err)
	}
	return control
}

var errRefused = &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}

func (c *cluster) Request(_ context.Context, to peer.Endpoint, req kmsg.Request) (kmsg.Response, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := int(to.Port % 10)
	if _, ok := req.(*kmsg.DescribeClusterRequest); ok {
		if c.onStatus != nil {
			c.onStatus()
		}
		s, runs := c.controllers[i]
		if !runs {
			return nil, cmp.Or(c.dialError, error(errRefused))
		} else if s.Step == "" {
			return nil, errors.New("the login was refused")
		}
		resp := &kmsg.DescribeClusterResponse{ClusterID: clusterID}
		for n := range int32(3) {
			resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: 3001 + n, Host: "c", Port: 9091 + n})
		}
		if c.unregistered {
			resp = &kmsg.DescribeClusterResponse{ErrorCode: kerr.UnsupportedVersion.Code}
		}
		s.Controller = kafka.BrokerID(3000 + i)
		return calls.MigrationStatus.AddAnswer(resp, s), nil
	}
	b := c.brokers[i]
	switch {
	case req.Key() == kmsg.Fetch.Int16():
		return &kmsg.FetchResponse{Brokers: []kmsg.FetchResponseBroker{{NodeID: 3002, Host: "c", Port: 9092}}}, nil
	case b == nil:
		return nil, errRefused
	case req.Key() == kmsg.ApiVersions.Int16():
		return &kmsg.ApiVersionsResponse{ZkMigrationReady: b.migrates}, nil
	case req.Key() == kmsg.Metadata.Int16() && b.behind > 0:
		b.behind--
		return &kmsg.MetadataResponse{ControllerID: int32(1 + b.behind%3)}, nil
	case req.Key() == kmsg.Metadata.Int16():
		return &kmsg.MetadataResponse{ControllerID: int32(c.control().Controller.ID)}, nil
	}
	r := kmsg.DescribeConfigsResponseResource{ErrorCode: b.code}
	for key, value := range b.settings {
		r.Configs = append(r.Configs, kmsg.DescribeConfigsResponseResourceConfig{Name: key, Value: &value, IsSensitive: value == "", Source: kmsg.ConfigSourceStaticBrokerConfig})
	}
	return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{r}}, nil
}

func TestSecurity(t *testing.T) {
	const login = tooltest.PlainModule + `username="u" password="p";`
	test(t, "of the file", dualTree, func(c *cluster) {
		c.lead(migration.Status{Step: migration.DualWrite})
		c.file["listener.security.protocol.map"], c.file["sasl.mechanism.controller.protocol"] = "INTERNAL:PLAINTEXT,CONTROLLER:SASL_SSL", "PLAIN"
		c.run("status FILE", 2, "listener CONTROLLER", "listener.name.controller.plain.sasl.jaas.config")
		c.file["listener.name.controller.plain.sasl.jaas.config"] = login
		c.run("status FILE", 0)
		c.run("status FILE --command-config "+tooltest.WriteIn(c.t, c.dir, "client", "security.protocol=sasl_plaintext\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config="+login), 0)
		if s := c.security; s[0].TLS == nil || s[0].SASL.Name() != "PLAIN" || s[1].TLS != nil || s[1].SASL == nil || s[1].SASL.Name() != "SCRAM-SHA-256" {
			c.t.Errorf("got %+v", s)
		}
	})
}
