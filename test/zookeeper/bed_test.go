//go:build integration

package zookeeper

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// lastWithZooKeeper is the newest Kafka that can run with ZooKeeper. Its jars include the server.
const lastWithZooKeeper = "3.9.2"

var (
	kafkaVersion = flag.String("kafka", lastWithZooKeeper, "the version of the brokers")
	keep         = flag.String("keep", "", "a directory in which the nodes' files stay")
)

// mode is the software and the settings with which a node runs.
type mode string

const (
	zkMode    mode = "ZooKeeper mode" // a broker before the migration
	migrating mode = "migration mode" // a broker or a controller with the flag
	kraft     mode = "KRaft mode"     // a broker or a controller that knows no ZooKeeper
	replaced  mode = "Highwater"      // a broker in KRaft mode that no longer is Kafka
)

// node is a broker, a controller or ZooKeeper.
type node struct {
	peer.Node // the process of the last start
	name      string
	id        int
	home      string
	// The addresses. main is for clients, or a controller's listener. second is a broker's
	// listener with SCRAM, a controller's HTTP listener, or ZooKeeper's port with TLS. internal is
	// a broker's listener for other nodes.
	main, second, internal string
	mode                   mode
	wanted                 bool // the process must not exit by itself
}

func (n *node) file() string { return filepath.Join(n.home, "server.properties") }
func (n *node) data() string { return filepath.Join(n.home, "data") }
func (n *node) runs() bool   { return n.Node != nil && n.PID() != 0 }

// bed is a cluster at any step of its migration.
type bed struct {
	t     *testing.T // the current test or subtest
	owner *testing.T // the test with which the clients end
	layout
	cluster     *peer.Cluster // the processes of all nodes that have been started
	begin       time.Time
	zk          *zooKeeper
	brokers     []*node
	controllers []*node
	load        *load
	known       []string        // the cluster's settings after the last change
	logins      []login         // that every broker must accept
	producerIDs map[int64]*node // that brokers have handed out
}

// layout describes a bed.
type layout struct {
	brokerCount int
	// secure makes the nodes use a chroot, TLS, a login and ACLs in ZooKeeper.
	secure bool
	// session is zookeeper.session.timeout.ms. A killed broker can't start again before it ends.
	session time.Duration
	// production gives the JVMs the options of Kafka's own scripts.
	production bool
}

// The secrets that brokers and controllers share.
const (
	tokenSecret    = "secret-of-tokens"
	passwordSecret = "secret-of-passwords"
)

// newBed lays the nodes out, and starts only ZooKeeper.
func newBed(t *testing.T, l layout) *bed {
	t.Helper()
	b := &bed{t: t, owner: t, layout: l, begin: time.Now(), producerIDs: map[int64]*node{}}
	home := t.TempDir()
	if *keep != "" {
		home = filepath.Join(*keep, t.Name())
		b.must(os.RemoveAll(home))
	}
	b.cluster = peer.Adopt(t)
	newNode := func(name string, id int) *node {
		ports, err := freeport.Find(3)
		b.must(err)
		addr := func(i int) string { return fmt.Sprint("127.0.0.1:", ports[i]) }
		n := &node{name: name, id: id, home: filepath.Join(home, strconv.Itoa(id)), main: addr(0), second: addr(1), internal: addr(2)}
		b.must(os.MkdirAll(n.home, 0o755))
		return n
	}
	for i := range l.brokerCount {
		b.brokers = append(b.brokers, newNode(fmt.Sprint("broker ", 1+i), 1+i))
	}
	for i := range 3 {
		b.controllers = append(b.controllers, newNode(fmt.Sprint("controller ", 3001+i), 3001+i))
	}
	b.newZooKeeper(newNode("ZooKeeper", 0))
	return b
}

// newCluster returns a bed whose brokers run in ZooKeeper mode, with one of each kind of setting
// and under load.
func newCluster(t *testing.T, l layout) *bed {
	t.Helper()
	b := newBed(t, l)
	for _, n := range b.brokers {
		b.launchBroker(n, zkMode)
	}
	b.serving(b.brokers...)
	b.furnish()
	b.startLoad()
	b.works()
	return b
}

// step runs a subtest that shares the bed. Later ones would fail for the same reason, so a failure
// ends the test.
func (b *bed) step(name string, f func()) {
	parent := b.t
	ok := parent.Run(name, func(t *testing.T) {
		b.reportTo(t)
		f()
	})
	b.reportTo(parent)
	if !ok {
		parent.FailNow()
	}
}

func (b *bed) reportTo(t *testing.T) {
	b.t = t
	b.cluster.ReportTo(t)
}

func (b *bed) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *bed) logf(format string, args ...any) {
	b.t.Helper()
	b.t.Logf("%s %5.1fs %s", time.Now().Format("15:04:05.000"), time.Since(b.begin).Seconds(), fmt.Sprintf(format, args...))
}

// pause sleeps. These tests wait for other processes, and act at random moments.
func pause(d time.Duration) { <-time.After(d) }

// until repeats a check until it passes. It gives up early if a node has exited by itself.
func (b *bed) until(what string, check func() error) {
	b.t.Helper()
	wait.For(b.t, what, func() error {
		err := check()
		if err == nil {
			return nil
		}
		for _, n := range slices.Concat(b.brokers, b.controllers, []*node{b.zk.node}) {
			if n.wanted && !n.runs() {
				return wait.Final(fmt.Errorf("%s has exited: %w", n.name, err))
			}
		}
		return err
	})
}

// unless returns an error unless a condition holds.
func unless(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// common returns the properties of all brokers and controllers.
func (b *bed) common(n *node) []string {
	return []string{
		"log.dirs=" + n.data(),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SCRAM:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name=INTERNAL",
		"super.users=User:ANONYMOUS",
		"delegation.token.secret.key=" + tokenSecret,
		fmt.Sprint("min.insync.replicas=", max(len(b.brokers)-1, 1)),
	}
}

// quorum returns the properties that lead to the controllers.
func (b *bed) quorum() []string {
	var voters []string
	for _, n := range b.controllers {
		voters = append(voters, fmt.Sprintf("%d@%s", n.id, n.main))
	}
	return []string{"controller.quorum.voters=" + strings.Join(voters, ","), "controller.listener.names=CONTROLLER"}
}

const (
	migrationFlag      = "zookeeper.metadata.migration.enable=true"
	standardAuthorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
)

// protocolVersion returns the property with the brokers' version, such as 3.9.
func protocolVersion() string {
	return "inter.broker.protocol.version=" + (*kafkaVersion)[:strings.LastIndexByte(*kafkaVersion, '.')]
}

// launchBroker starts a broker's process with the settings of Kafka's guide, and doesn't wait.
func (b *bed) launchBroker(n *node, m mode, more ...string) {
	b.t.Helper()
	lines := append(b.common(n),
		fmt.Sprintf("listeners=PLAINTEXT://%s,SCRAM://%s,INTERNAL://%s", n.main, n.second, n.internal),
		"sasl.enabled.mechanisms=SCRAM-SHA-256",
		jaasKey+"="+scramModule+";",
		"auto.create.topics.enable=false",
		fmt.Sprint("offsets.topic.replication.factor=", len(b.brokers)), "offsets.topic.num.partitions=1",
		// These save time and memory.
		"log.cleaner.enable=false", "num.network.threads=1", "num.io.threads=4", "broker.heartbeat.interval.ms=500",
		"replica.fetch.backoff.ms=200", "controlled.shutdown.retry.backoff.ms=1000",
	)
	if m == zkMode || m == migrating {
		lines = append(lines, fmt.Sprint("broker.id=", n.id), protocolVersion(), "authorizer.class.name=kafka.security.authorizer.AclAuthorizer")
		lines = append(lines, b.zk.properties...)
		b.until("the end of the broker's last session", func() error { return b.zk.lacks(fmt.Sprint("/brokers/ids/", n.id)) })
	} else {
		lines = append(lines, "process.roles=broker", fmt.Sprint("node.id=", n.id), standardAuthorizer)
	}
	if m != zkMode {
		lines = append(lines, b.quorum()...)
		lines = append(lines, fmt.Sprint("initial.broker.registration.timeout.ms=", wait.Patience.Milliseconds()))
	}
	if m == migrating {
		lines = append(lines, migrationFlag)
	}
	b.write(n.file(), append(lines, more...)...)
	n.mode = m
	if m == replaced {
		b.launch(n, peer.Existing{Software: peer.Highwater})
	} else {
		b.launch(n, peer.Existing{Software: peer.Kafka, Version: *kafkaVersion, Env: []string{b.zk.login, "KAFKA_HEAP_OPTS=-Xms128m -Xmx384m"}})
	}
}

// configureController writes a controller's file.
func (b *bed) configureController(n *node, m mode, more ...string) {
	b.t.Helper()
	lines := append(slices.Concat(b.common(n), b.quorum()), "process.roles=controller", fmt.Sprint("node.id=", n.id),
		"listeners=CONTROLLER://"+n.main, "highwater.http.listener=http://"+n.second, standardAuthorizer)
	if m == migrating {
		lines = append(append(lines, migrationFlag, protocolVersion()), b.zk.properties...)
	}
	b.write(n.file(), append(lines, more...)...)
	n.mode = m
}

// formatControllers gives the controllers empty directories with the brokers' cluster ID.
func (b *bed) formatControllers(more ...string) {
	b.t.Helper()
	for _, n := range b.controllers {
		b.must(os.RemoveAll(n.data()))
		b.configureController(n, migrating, more...)
		b.must(b.highwater("storage", "format", "-t", b.zk.clusterID(), "-c", n.file()).is(0))
	}
}

// startControllers starts controllers with their present files.
func (b *bed) startControllers(nodes ...*node) {
	b.t.Helper()
	for _, n := range nodes {
		b.launch(n, peer.Existing{Software: peer.Highwater, Env: []string{b.zk.login}})
	}
	b.serving(nodes...)
}

func (b *bed) write(path string, lines ...string) {
	b.t.Helper()
	b.must(os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
}

// launch starts a node's process. The output of the one before goes into the file earlier.log.
func (b *bed) launch(n *node, e peer.Existing) {
	b.t.Helper()
	if n.Node != nil {
		f, err := os.OpenFile(filepath.Join(n.home, "earlier.log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
		b.must(err)
		_, err = f.WriteString(n.Output())
		b.must(errors.Join(err, f.Close()))
	}
	if b.production {
		e.Env = append(e.Env, "KAFKA_PRODUCTION=1")
	}
	e.ID, e.Home = n.id, n.home
	n.Node, n.wanted = b.cluster.Open(e), true
	b.cluster.Start(n)
	b.logf("%s", strings.TrimSuffix(fmt.Sprintf("%s starts: %s", n.name, n.mode), ": "))
}

// serving waits until brokers or controllers respond.
func (b *bed) serving(nodes ...*node) {
	b.t.Helper()
	for _, n := range nodes {
		b.until(n.name, func() error { return unless(peer.Answers(n.main), "it doesn't respond") })
	}
}

// stop stops those of the nodes that run, one after the other.
func (b *bed) stop(nodes ...*node) {
	b.t.Helper()
	for _, n := range nodes {
		n.wanted = false
		if !n.runs() {
			continue
		}
		b.logf("%s stops", n.name)
		b.cluster.Stop(n)
		// A broker waits five minutes for this if it follows a KRaft controller that is gone.
		if strings.Contains(n.Output(), "Timed out waiting for the controller to approve controlled shutdown") {
			b.t.Errorf("no controller has approved the stop of %s", n.name)
		}
	}
}

func (b *bed) kill(n *node) {
	b.t.Helper()
	b.logf("%s is killed", n.name)
	n.wanted = false
	b.cluster.Kill(n)
}

// roll restarts brokers in another mode, one at a time.
func (b *bed) roll(m mode, brokers ...*node) {
	b.t.Helper()
	for _, n := range brokers {
		b.stop(n)
		b.launchBroker(n, m)
		b.serving(n)
		b.inSync()
	}
}

// running returns those of the nodes that run.
func running(nodes []*node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return !n.runs() })
}

// inMode returns the brokers whose last start was in a mode.
func (b *bed) inMode(m mode) []*node {
	return slices.DeleteFunc(slices.Clone(b.brokers), func(n *node) bool { return n.mode != m })
}
