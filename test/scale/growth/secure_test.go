//go:build integration

package growth

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// secured is one node with a second listener for clients.
type secured struct {
	*cluster
	protocol, address string
	roots             *x509.CertPool
}

// startSecured starts a node with so much memory for requests, and the topic "large".
func startSecured(t *testing.T, protocol string, memory int) *secured {
	ports, err := freeport.Find(1)
	must.Succeed(t, err)
	ca := tlstest.Authority(t, "authority")
	c := &secured{cluster: configure(t, 1), protocol: protocol, address: fmt.Sprint("127.0.0.1:", ports[0]), roots: x509.NewCertPool()}
	c.roots.AddCert(ca.Cert)
	n := c.Nodes[0]
	listeners := fmt.Sprintf("listeners=PLAINTEXT://%s,CLIENT://%s", n.Addr(), c.address)
	c.Configure(n,
		listeners+",CONTROLLER://"+n.Controller(), "advertised."+listeners,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENT:"+protocol,
		"ssl.keystore.type=PEM", "ssl.keystore.location="+ca.Issue(t, "node").File, "sasl.enabled.mechanisms=PLAIN",
		`listener.name.client.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_app="p";`,
		fmt.Sprint("queued.max.request.bytes=", memory), fmt.Sprint("socket.request.max.bytes=", min(memory, 100<<20)))
	c.start()
	must.Succeed(t, c.create(peer.NewTopic("large", 1, 1)))
	return c
}

// dial returns a connection that has logged in.
func (c *secured) dial() net.Conn {
	t := c.t
	t.Helper()
	conn, err := net.Dial("tcp", c.address)
	must.Succeed(t, err)
	tcp := conn
	t.Cleanup(func() { tcp.Close() })
	if strings.HasSuffix(c.protocol, "SSL") {
		conn = tls.Client(conn, &tls.Config{RootCAs: c.roots, ServerName: "127.0.0.1"})
	}
	must.Succeed(t, call(conn, &kmsg.ApiVersionsRequest{}, &kmsg.ApiVersionsResponse{}))
	if strings.HasPrefix(c.protocol, "SASL") {
		var login kmsg.SASLAuthenticateResponse
		must.Succeed(t, call(conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, &kmsg.SASLHandshakeResponse{}))
		must.Succeed(t, call(conn, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00app\x00p")}, &login))
		must.Succeed(t, kerr.ErrorForCode(login.ErrorCode))
	}
	return conn
}

// large is a write that takes largeShare of queued.max.request.bytes.
func large() kmsg.ProduceRequestTopic {
	return kmsg.ProduceRequestTopic{Topic: "large", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batchOf(20_000)}}}
}

const largeShare = 64 << 10

// TestStalledClients has clients stop in the middle of a write, until they hold all memory for
// requests. Another client must get through, and the operator must learn what has happened.
func TestStalledClients(t *testing.T) {
	const stalled = 8
	c := startSecured(t, "SASL_SSL", stalled*largeShare)
	node := c.Nodes[0]
	c.writeAll(1, 1)
	doctor := func() string {
		out, _ := peer.Tool(peer.Highwater, "doctor", "--bootstrap-server", node.Addr()).CombinedOutput()
		return string(out)
	}
	metric := func(name string) float64 {
		metrics, _ := c.scrape(node)
		return metrics["highwater_request_memory_"+name]
	}
	conns := make([]net.Conn, stalled+2)
	for i := range conns {
		conns[i] = c.dial()
		must.Succeed(t, produce(conns[i], large()))
	}
	if out := doctor(); strings.Contains(out, "memory") || metric("waits_total") > 0 {
		t.Errorf("idle clients have caused waits:\n%s", out)
	}
	request := kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.ProduceRequest{Version: 8, Topics: []kmsg.ProduceRequestTopic{large()}}, 1)
	for _, conn := range conns[1:] {
		_, err := conn.Write(request[:len(request)-1])
		must.Succeed(t, err)
	}
	wait.Until(t, "one of them waits", func() bool { return metric("waits_total") > 0 })
	must.Succeed(t, produce(conns[0], large()))
	if out := doctor(); !strings.Contains(out, "has closed stalled connections") {
		t.Errorf("doctor says:\n%s", out)
	}
	if closed, waited := metric("closed_connections_total"), metric("waited_seconds_total"); closed == 0 || waited == 0 {
		t.Errorf("the metrics have %v closed connections, and %v s of waits", closed, waited)
	}
	wait.Until(t, "the log says why", func() bool {
		return strings.Contains(node.Output(), "stalls while others wait for memory") && strings.Contains(node.Output(), "requests wait for memory")
	})
}
