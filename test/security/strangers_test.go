//go:build integration

package security

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

var strangers = flag.Int("strangers", 1000, "how many connections of each kind never log in")

// exposed is a node with a listener of each kind.
type exposed struct {
	peer.Node
	sasl, secure string // SASL_PLAINTEXT and SASL_SSL
	client       string // the properties file of a client of secure
}

func startExposed(t *testing.T) *exposed {
	ports, err := freeport.Find(2)
	must.Succeed(t, err)
	ca := tlstest.Authority(t, "authority")
	n := &exposed{
		Node: peer.New(t, peer.Options{Software: peer.Highwater, Home: t.TempDir()}),
		sasl: fmt.Sprint("127.0.0.1:", ports[0]), secure: fmt.Sprint("127.0.0.1:", ports[1]),
		client: file(t, "security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", plainModule+`username="alice" password="secret";`,
			"ssl.truststore.type=PEM", "ssl.truststore.location="+file(t, ca.CertPEM)),
	}
	text, err := os.ReadFile(n.Config())
	must.Succeed(t, err)
	listeners := fmt.Sprintf("listeners=PLAINTEXT://%s,SASL://%s,SECURE://%s", n.Addr(), n.sasl, n.secure)
	must.Succeed(t, os.Rename(file(t, string(text), "advertised."+listeners, listeners+",CONTROLLER://"+n.Controller(),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT,SECURE:SASL_SSL",
		"ssl.keystore.type=PEM", "ssl.keystore.location="+ca.Issue(t, "broker").File, "sasl.enabled.mechanisms=PLAIN", "socket.listen.backlog.size=4096",
		"listener.name.sasl.plain."+plainModule+`user_alice="secret";`, "listener.name.secure.plain."+plainModule+`user_alice="secret";`), n.Config()))
	_, err = n.Start()
	must.Succeed(t, err)
	return n
}

// peakMB returns the most memory that the node has used.
func (n *exposed) peakMB(t *testing.T) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	must.Succeed(t, err)
	_, rest, _ := bytes.Cut(status, []byte("VmHWM:"))
	var kb int
	_, err = fmt.Sscan(string(rest), &kb)
	must.Succeed(t, err)
	return kb >> 10
}

// crowd opens many connections and sends the same bytes on each. A client with a password must
// still be served, and the node's memory must stay below 100 KB per connection plus its budgets.
func (n *exposed) crowd(t *testing.T, addr string, sent []byte) []net.Conn {
	conns := make([]net.Conn, *strangers)
	for i := range conns {
		c, err := net.Dial("tcp", addr)
		must.Succeed(t, err)
		t.Cleanup(func() { c.Close() })
		must.Succeed(t, c.(*net.TCPConn).SetLinger(0)) // leave no port in TIME_WAIT
		must.Succeed(t, c.SetDeadline(time.Now().Add(2*time.Minute)))
		conns[i] = c
	}
	for _, c := range conns {
		c.Write(sent) // the node may close the connection before the end
	}
	list := func(args ...string) time.Duration {
		begin := time.Now()
		run(t, peer.Tool(peer.Highwater, "topics", append(args, "--list")...))
		return time.Since(begin).Round(time.Millisecond)
	}
	plain, secure := list("--bootstrap-server", n.Addr()), list("--bootstrap-server", n.secure, "--command-config", n.client)
	mb := n.peakMB(t)
	t.Logf("%d connections: peak memory %d MB; a plain client took %v, a new TLS client %v", len(conns), mb, plain, secure)
	if most := 100 + len(conns)/10; mb > most {
		t.Errorf("the node used more than %d MB", most)
	}
	return conns
}

// clientHello returns the first message of a TLS client.
func clientHello(t *testing.T) []byte {
	near, far := net.Pipe()
	defer far.Close()
	go tls.Client(near, &tls.Config{ServerName: "broker"}).Handshake() // ends when far is closed
	hello := make([]byte, 16<<10)
	n, err := far.Read(hello)
	must.Succeed(t, err)
	return hello[:n]
}

func frameSize(n int32) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }

// TestUnfinishedHandshakes stops clients at each point where the node has to keep something.
func TestUnfinishedHandshakes(t *testing.T) {
	f := func(name string, secure bool, sent []byte) {
		t.Run(name, func(t *testing.T) {
			n := startExposed(t)
			n.crowd(t, map[bool]string{false: n.sasl, true: n.secure}[secure], sent)
		})
	}
	record := append([]byte{0x16, 3, 1, 0x40, 0}, make([]byte, 0x4000)...)
	largest := slices.Repeat(record, 4)
	copy(largest[5:], []byte{1, 0, 0xff, 0xff}) // a ClientHello that is three bytes longer
	f("silent", true, nil)
	f("record header", true, record[:5])
	f("hello", true, clientHello(t))
	f("most of the largest hello", true, largest)
	f("start of the largest SASL frame", false, append(frameSize(512<<10), make([]byte, 16<<10)...))
}

// TestWrongProtocol checks that bytes which aren't a request only close their own connection.
func TestWrongProtocol(t *testing.T) {
	n := startExposed(t)
	f := func(name, addr string, sent []byte) {
		t.Run(name, func(t *testing.T) {
			for _, c := range n.crowd(t, addr, sent) {
				if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
					t.Fatal("a connection stays open")
				}
			}
		})
	}
	metadata := append(frameSize(14), 0, 3, 0, 1, 0, 0, 0, 1, 0, 0, 0x7f, 0xff, 0xff, 0xff)
	f("HTTP", n.Addr(), []byte("GET / HTTP/1.1\r\n\r\n"))
	f("TLS to a plain listener", n.Addr(), clientHello(t))
	f("plain to a TLS listener", n.secure, metadata)
	f("largest size", n.Addr(), frameSize(1<<31-1))
	f("negative size", n.Addr(), frameSize(-1))
	f("empty frame", n.Addr(), frameSize(0))
	f("two billion topics", n.Addr(), metadata)
	f("1 MB before the login", n.sasl, frameSize(1<<20))
}
