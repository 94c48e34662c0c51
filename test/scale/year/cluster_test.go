//go:build integration

package year

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/node/format"
	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// cluster is some nodes in this process, each a broker and a controller.
type cluster struct {
	t             *testing.T
	name, id, dir string
	disk          *disk
	log           *slog.Logger
	authority     *tlstest.Pair
	members       []*member
	admin         *kadm.Client
}

// member is a node with its addresses.
type member struct {
	*node.Node
	id                        int32
	plain, secure, controller string
}

// commonProperties has few partitions for the coordinators, so that each gets a long history.
const commonProperties = `
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
ssl.keystore.type=PEM
sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.secure.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
highwater.http.listener=http://127.0.0.1:0
highwater.log.dir.reserve.bytes=0
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
share.coordinator.state.topic.num.partitions=2
`

// patientProperties keeps a jump of the clock from looking like a failure.
const patientProperties = `
highwater.failure.detection.enable=false
broker.session.timeout.ms=3600000
controller.quorum.fetch.timeout.ms=1800000
controller.quorum.request.timeout.ms=900000
request.timeout.ms=900000
replica.lag.time.max.ms=3600000
replica.socket.timeout.ms=900000
`

const tieredProperties = `
remote.log.storage.system.enable=true
remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager
rsm.config.chunk.size=65536
rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage
rlmm.config.remote.log.metadata.topic.num.partitions=3
`

func startCluster(t *testing.T, name string, firstID int32) *cluster {
	c := &cluster{t: t, name: name, id: client.RandomUUID().String(), dir: t.TempDir(), disk: &disk{FS: osfs.New("")}, log: newLog(t, name)}
	c.authority = (*tlstest.Pair)(nil).Issue(t, "authority", validFor(5000*week), func(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true })
	c.issueCertificate()
	must(t, os.MkdirAll(filepath.Join(c.dir, "store", ".highwater"), 0o700))
	for i := range int32(*nodeCount) {
		c.members = append(c.members, newMember(t, firstID+i))
	}
	var starting sync.WaitGroup
	errs := make([]error, len(c.members))
	for i, m := range c.members {
		t.Cleanup(m.kill)
		starting.Go(func() { errs[i] = c.start(m) })
	}
	starting.Wait()
	must(t, errors.Join(errs...))
	c.admin = kadm.NewClient(c.resident())
	c.settle()
	return c
}

func newMember(t *testing.T, id int32) *member {
	ports, err := freeport.Find(3)
	must(t, err)
	address := func(i int) string { return fmt.Sprint("127.0.0.1:", ports[i]) }
	return &member{id: id, plain: address(0), secure: address(1), controller: address(2)}
}

func (m *member) kill() {
	if m.Node != nil {
		m.Kill()
		m.Node = nil
	}
}

// start formats and starts a node. Its goroutines get the cluster's name as a label.
func (c *cluster) start(m *member) error {
	properties, err := config.ParseProperties([]byte(c.properties(m)))
	if err != nil {
		return err
	}
	conf, err := config.NewBroker(properties)
	if err != nil {
		return err
	}
	if err := format.Node(c.disk, conf, c.id, client.RandomUUID); err != nil {
		return err
	}
	pprof.Do(context.Background(), pprof.Labels("cluster", c.name), func(ctx context.Context) {
		m.Node, err = node.Start(ctx, node.Options{Config: conf, FS: c.disk, Log: c.log.With("node", m.id)})
	})
	return err
}

// properties makes a node that is not among the members only a broker.
func (c *cluster) properties(m *member) string {
	roles, listeners := "broker", "PLAINTEXT://"+m.plain+",SECURE://"+m.secure
	var voters []string
	for _, voter := range c.members {
		voters = append(voters, fmt.Sprint(voter.id, "@", voter.controller))
		if voter == m {
			roles, listeners = "broker,controller", listeners+",CONTROLLER://"+m.controller
		}
	}
	replicas := len(c.members)
	lines := []string{
		commonProperties, config.FormatInternalReplication(replicas, replicas/2+1), fmt.Sprint("default.replication.factor=", replicas),
		fmt.Sprint("node.id=", m.id), "process.roles=" + roles, "listeners=" + listeners, "controller.quorum.voters=" + strings.Join(voters, ","),
		"log.dirs=" + c.logDir(m), "ssl.keystore.location=" + c.keyStore(),
	}
	if *jump > 0 {
		lines = append(lines, patientProperties)
	}
	if *tiered {
		lines = append(lines, tieredProperties, "rsm.config.storage.root="+filepath.Join(c.dir, "store"),
			fmt.Sprint("rlmm.config.remote.log.metadata.topic.replication.factor=", replicas))
	}
	return strings.Join(lines, "\n")
}

func (c *cluster) logDir(m *member) string { return filepath.Join(c.dir, fmt.Sprint(m.id)) }
func (c *cluster) keyStore() string        { return filepath.Join(c.dir, "node.pem") }

// settle waits until all nodes have the changes of the metadata that were made before.
func (c *cluster) settle() {
	c.t.Helper()
	awaitIdle()
	newest := c.members[0].Image().Provenance().Offset
	for _, m := range c.members {
		newest = max(newest, m.Image().Provenance().Offset)
	}
	for _, m := range c.members {
		wait.Until(c.t, "the newest metadata", func() bool { return m.Image().Provenance().Offset >= newest })
	}
}

// connect returns a client that the caller closes.
func (c *cluster) connect(options ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.members[0].plain), kgo.MetadataMinAge(time.Second), kgo.RequestTimeoutOverhead(wait.Patience),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.RecordDeliveryTimeout(wait.Patience),
	}, options...)...)
	must(c.t, err)
	return cl
}

// resident returns a client that stays until the test ends.
func (c *cluster) resident(options ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl := c.connect(append([]kgo.Opt{
		kgo.WithContext(c.t.Context()), kgo.MetadataMaxAge(time.Hour), kgo.SessionTimeout(30 * time.Minute), kgo.HeartbeatInterval(time.Minute),
	}, options...)...)
	c.t.Cleanup(cl.Close)
	return cl
}

func (c *cluster) createTopic(name string, partitions int32, configs map[string]*string) {
	c.t.Helper()
	_, err := c.admin.CreateTopic(c.t.Context(), partitions, -1, configs, name)
	must(c.t, err)
	c.settle()
}

// configure sets a dynamic config of a broker, or the default of all if broker is empty. It asks
// the node itself, because a standby would send a client on to its primary.
func (c *cluster) configure(m *member, broker, key, value string) {
	c.t.Helper()
	conn := dial(c.t, m.plain)
	defer conn.Close()
	resp := conn.call(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: broker,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
	}}}).(*kmsg.IncrementalAlterConfigsResponse)
	conn.check(resp.Resources[0].ErrorCode)
}

// issueCertificate writes a certificate that expires soon. So clients fail if a renewal does.
func (c *cluster) issueCertificate() {
	must(c.t, os.Rename(c.authority.Issue(c.t, "node", validFor(week+2*day)).File, c.keyStore()))
}

func (c *cluster) renewCertificate() {
	c.issueCertificate()
	for _, m := range c.members {
		c.configure(m, fmt.Sprint(m.id), "listener.name.secure.ssl.keystore.location", c.keyStore())
	}
}

func validFor(d time.Duration) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.NotAfter = time.Now().Add(d) }
}

func (c *cluster) clientTLS() *tls.Config {
	roots := x509.NewCertPool()
	roots.AddCert(c.authority.Cert)
	return &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"}
}

// newLog returns the logger of a cluster. If the test fails, it prints the last warnings.
func newLog(t *testing.T, name string) *slog.Logger {
	dir := *profiles
	if dir == "" {
		dir = t.TempDir()
	}
	must(t, os.MkdirAll(dir, 0o755))
	f, err := os.Create(filepath.Join(dir, name+".log"))
	must(t, err)
	t.Cleanup(func() {
		must(t, f.Close())
		if !t.Failed() {
			return
		}
		text, err := os.ReadFile(f.Name())
		must(t, err)
		var warnings []string
		for line := range strings.Lines(string(text)) {
			if !strings.Contains(line, "level=INFO") {
				warnings = append(warnings, line)
			}
		}
		t.Logf("the last warnings of the cluster %s:\n%s", name, strings.Join(warnings[max(0, len(warnings)-10):], ""))
	})
	return slog.New(slog.NewTextHandler(f, nil))
}
