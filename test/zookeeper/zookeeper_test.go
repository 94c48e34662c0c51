//go:build integration

package zookeeper

import (
	"crypto/sha1"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// zooKeeper is the server, and the test's own session with it. The session may read and write
// everything, and shares no code with the controllers' client. Paths are within the chroot.
type zooKeeper struct {
	*node
	b          *bed
	conn       *zk.Conn
	chroot     string
	properties []string // with which brokers and controllers reach it
	login      string   // their variable KAFKA_OPTS
}

const (
	digestModule = "org.apache.zookeeper.server.auth.DigestLoginModule required"
	superUser    = "super:test"
)

// newZooKeeper configures and starts the server.
func (b *bed) newZooKeeper(n *node) {
	b.t.Helper()
	z := &zooKeeper{node: n, b: b, login: "KAFKA_OPTS="}
	b.zk = z
	port := func(addr string) string { return strings.TrimPrefix(addr, "127.0.0.1:") }
	digest := sha1.Sum([]byte(superUser))
	lines := []string{
		"dataDir=" + n.data(), "clientPortAddress=127.0.0.1", "clientPort=" + port(n.main),
		"tickTime=500", "maxSessionTimeout=60000", "maxClientCnxns=0", "admin.enableServer=false",
		"DigestAuthenticationProvider.superDigest=super:" + base64.StdEncoding.EncodeToString(digest[:]),
	}
	z.properties = []string{
		"zookeeper.connect=" + n.main, fmt.Sprint("zookeeper.session.timeout.ms=", b.session.Milliseconds()),
		fmt.Sprint("zookeeper.connection.timeout.ms=", wait.Patience.Milliseconds()), "password.encoder.secret=" + passwordSecret,
	}
	b.write(filepath.Join(n.home, "server.jaas"), "Server {", digestModule, `user_kafka="right";`, "};")
	if b.secure {
		authority := tlstest.Authority(b.t, "authority")
		trusted := filepath.Join(n.home, "trusted.pem")
		b.write(trusted, authority.CertPEM)
		// Without client certificates, only the login gives a node the right to write.
		lines = append(lines, "secureClientPortAddress=127.0.0.1", "secureClientPort="+port(n.second),
			"serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
			"ssl.keyStore.type=PEM", "ssl.keyStore.location="+authority.Issue(b.t, "zookeeper").File, "ssl.clientAuth=none",
			"authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider")
		z.chroot, z.login = "/clusters/one", z.loginWith("right")
		z.properties[0] = "zookeeper.connect=" + n.second + z.chroot
		z.properties = append(z.properties, "zookeeper.set.acl=true", "zookeeper.ssl.client.enable=true",
			"zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
			"zookeeper.ssl.truststore.type=PEM", "zookeeper.ssl.truststore.location="+trusted)
	}
	b.write(n.file(), lines...)
	z.start()
}

// loginWith returns the variable for a client that logs in with a password.
func (z *zooKeeper) loginWith(password string) string {
	file := filepath.Join(z.home, password+".jaas")
	z.b.write(file, "Client {", digestModule, fmt.Sprintf(`username="kafka" password=%q;`, password), "};")
	return "KAFKA_OPTS=-Djava.security.auth.login.config=" + file
}

// start starts the server, and opens a new session.
func (z *zooKeeper) start() {
	b := z.b
	b.t.Helper()
	b.launch(z.node, peer.Existing{
		Software: peer.Kafka, Version: lastWithZooKeeper, Command: peer.Tool(peer.Kafka, "zookeeper-start", z.file()).Args,
		Env: []string{"KAFKA_HEAP_OPTS=-Xmx1G", "KAFKA_OPTS=-Djava.security.auth.login.config=" + filepath.Join(z.home, "server.jaas")},
	})
	b.until("ZooKeeper's port", func() error {
		c, err := net.Dial("tcp", z.main)
		if err != nil {
			return err
		}
		return c.Close()
	})
	conn, _, err := zk.Connect([]string{z.main}, time.Minute, zk.WithLogger(log.New(io.Discard, "", 0)))
	b.must(err)
	b.owner.Cleanup(conn.Close)
	b.until("a session", func() error { return conn.AddAuth("digest", []byte(superUser)) })
	z.conn = conn
}

// get returns a node that must exist.
func (z *zooKeeper) get(path string) (data []byte, stat *zk.Stat) {
	z.b.t.Helper()
	z.b.until(path, func() (err error) {
		data, stat, err = z.conn.Get(z.chroot + path)
		return err
	})
	return data, stat
}

// set creates or changes a node.
func (z *zooKeeper) set(path string, data []byte) {
	z.b.t.Helper()
	_, err := z.conn.Set(z.chroot+path, data, -1)
	if err == zk.ErrNoNode {
		_, err = z.conn.Create(z.chroot+path, data, 0, zk.WorldACL(zk.PermAll))
	}
	z.b.must(err)
}

func (z *zooKeeper) remove(path string) {
	z.b.t.Helper()
	z.b.must(z.conn.Delete(z.chroot+path, -1))
}

// lacks returns an error if a node exists.
func (z *zooKeeper) lacks(path string) error {
	exists, _, err := z.conn.Exists(z.chroot + path)
	if err != nil {
		return err
	}
	return unless(!exists, "%s exists", path)
}

// awaitText waits until a node contains a text.
func (z *zooKeeper) awaitText(path, text string) {
	z.b.t.Helper()
	z.b.until(text+" in "+path, func() error {
		data, _, err := z.conn.Get(z.chroot + path)
		if err != nil {
			return err
		}
		return unless(strings.Contains(string(data), text), "it has %s", data)
	})
}

func (z *zooKeeper) decode(path string, v any) error {
	if !z.runs() {
		return fmt.Errorf("%s: ZooKeeper is down", path)
	}
	data, _, err := z.conn.Get(z.chroot + path)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return json.Unmarshal(data, v)
}

func (z *zooKeeper) clusterID() string {
	z.b.t.Helper()
	var v struct{ ID string }
	z.b.must(z.decode("/cluster/id", &v))
	return v.ID
}

func (z *zooKeeper) controllerEpoch() int {
	z.b.t.Helper()
	data, _ := z.get("/controller_epoch")
	epoch, err := strconv.Atoi(string(data))
	z.b.must(err)
	return epoch
}

// holder returns the one of the nodes that /controller names, or an error.
func (z *zooKeeper) holder(nodes []*node) (*node, error) {
	var v struct{ BrokerID int }
	if err := z.decode("/controller", &v); err != nil {
		return nil, err
	}
	for _, n := range running(nodes) {
		if n.id == v.BrokerID {
			return n, nil
		}
	}
	return nil, fmt.Errorf("/controller names node %d", v.BrokerID)
}

// awaitHolder waits until /controller names one of the nodes, and that node runs.
func (z *zooKeeper) awaitHolder(nodes []*node) (n *node) {
	z.b.t.Helper()
	z.b.until("another node in /controller", func() (err error) {
		n, err = z.holder(nodes)
		return err
	})
	return n
}

// copied returns an error unless /migration has an offset in the metadata log.
func (z *zooKeeper) copied() error {
	var v struct {
		Offset int64 `json:"kraft_metadata_offset"`
	}
	if err := z.decode("/migration", &v); err != nil {
		return err
	}
	return unless(v.Offset > 0, "/migration has the offset %d", v.Offset)
}

// awaitClaim returns as soon as /controller names a controller.
func (z *zooKeeper) awaitClaim() {
	z.b.t.Helper()
	z.watch("/controller", func() error {
		_, err := z.holder(z.b.controllers)
		return err
	})
}

// watch returns as soon as a check passes, which it repeats after each change of a node.
func (z *zooKeeper) watch(path string, check func() error) {
	z.b.t.Helper()
	for limit := time.After(wait.Patience); ; {
		_, _, changed, err := z.conn.ExistsW(z.chroot + path)
		z.b.must(err)
		if err = check(); err == nil {
			return
		}
		select {
		case <-changed:
		case <-limit:
			z.b.t.Fatalf("waited in vain for a change of %s: %v", path, err)
		}
	}
}
