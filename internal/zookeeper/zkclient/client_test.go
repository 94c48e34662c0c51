package zkclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

func TestReconnectsWithoutRepeating(t *testing.T) {
	s := &server{}
	s.answer = func(r request) (int32, []byte, bool) {
		if r.opcode == opMulti {
			s.hangUp()
		}
		return 0, nil, false
	}
	c := s.start(t, "")
	for i := range 2 {
		err := c.Commit(t.Context(), []znode.Op{{Kind: znode.Delete, Path: "/a"}})
		wantError(t, err, "zookeeper.connect=", "delete /a: lost the connection", "has closed the connection")
		if _, err := c.Read(t.Context(), "/a"); err != nil {
			t.Fatal(err)
		}
		if n := len(s.seen(opMulti)); n != i+1 {
			t.Fatalf("%d calls have sent %d transactions", i+1, n)
		}
	}
}

func TestFrozenServer(t *testing.T) {
	// read calls frozen when the server has stopped in the middle of a read.
	read := func(ctx context.Context, frozen func(*Client), properties ...string) error {
		thaw, asked := make(chan struct{}), make(chan struct{})
		defer close(thaw)
		s := &server{answer: func(r request) (int32, []byte, bool) {
			if r.opcode == opSync {
				close(asked)
				<-thaw
			}
			return 0, nil, false
		}}
		c := s.start(t, "", properties...)
		var wg sync.WaitGroup
		defer wg.Wait()
		if frozen != nil {
			wg.Go(func() { <-asked; frozen(c) })
		}
		_, err := c.Read(ctx, "/a")
		return err
	}
	ctx, cancel := context.WithCancel(t.Context())
	if err := read(ctx, func(*Client) { cancel() }); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v after the end of the context", err)
	}
	wantError(t, read(t.Context(), (*Client).Close), "closed")
	wantError(t, read(t.Context(), nil, "zookeeper.session.timeout.ms", "50", "zookeeper.connection.timeout.ms", "600000"), "zookeeper.connect=", "doesn't answer")
}

func TestUnreachableServer(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // never accepts
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	address := silent.Addr().String()
	c := clientOf(t, "zookeeper.connect", address, "zookeeper.connection.timeout.ms", "50")
	_, err = c.Read(t.Context(), "/a")
	wantError(t, err, "zookeeper.connect="+address, "no connection within 50ms")

	silent.Close()
	c = new(server).start(t, "")
	c.options.Servers, c.next = append(c.options.Servers, address), 0 // begins with the second
	if _, err := c.Read(t.Context(), "/a"); err != nil {
		t.Errorf("with one of two servers: %v", err)
	}
	c.Close()
	_, err = c.Read(t.Context(), "/a")
	wantError(t, err, "the client is closed")
}

func TestTLS(t *testing.T) {
	ca, stranger := tlstest.Authority(t, "ca"), tlstest.Authority(t, "stranger")
	f := func(own *tlstest.Pair, properties ...string) error {
		pair, _ := tls.X509KeyPair([]byte(own.CertPEM), []byte(own.KeyPEM))
		s := &server{tls: &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert}}
		_, err := s.start(t, "", append(properties, "zookeeper.ssl.client.enable", "true", "zookeeper.set.acl", "true",
			"zookeeper.ssl.truststore.location", ca.File, "zookeeper.ssl.keystore.location", ca.Issue(t, "kafka").File)...).Read(t.Context(), "/a")
		return err
	}
	elsewhere := ca.Issue(t, "zk", func(c *x509.Certificate) { c.IPAddresses = nil })
	if err := errors.Join(f(ca.Issue(t, "zk")), f(elsewhere, "zookeeper.ssl.endpoint.identification.algorithm", "")); err != nil {
		t.Error(err)
	}
	wantError(t, f(elsewhere), "TLS was refused", "zookeeper.ssl.")
	wantError(t, f(stranger.Issue(t, "zk")), "TLS was refused", "zookeeper.ssl.truststore.location")
}

// ZooKeeper's client accepts a certificate for the server's address or for its name.
func TestTLSNames(t *testing.T) {
	ca := tlstest.Authority(t, "ca")
	f := func(host, commonName string, names []string, address net.IP, want bool) {
		t.Helper()
		own := ca.Issue(t, commonName, func(c *x509.Certificate) {
			c.DNSNames, c.IPAddresses = names, nil
			if address != nil {
				c.IPAddresses = []net.IP{address}
			}
		})
		pair, _ := tls.X509KeyPair([]byte(own.CertPEM), []byte(own.KeyPEM))
		s := &server{tls: &tls.Config{Certificates: []tls.Certificate{pair}}}
		s.start(t, "")
		_, port, _ := net.SplitHostPort(s.listener.Addr().String())
		c := clientOf(t, "zookeeper.connect", host+":"+port, "zookeeper.ssl.client.enable", "true", "zookeeper.ssl.truststore.location", ca.File)
		c.dns = testDNS
		if _, err := c.Read(t.Context(), "/a"); (err == nil) != want {
			t.Errorf("%s with a certificate for %s %v %v: %v", host, commonName, names, address, err)
		}
	}
	f("localhost", "zk", nil, net.IP{127, 0, 0, 1}, true)
	f("localhost", "127.0.0.1", nil, nil, true)
	f("localhost", "zk", []string{"localhost"}, nil, true)
	f("127.0.0.1", "zk", []string{"zk1.test"}, nil, true)
	f("localhost", "zk", nil, net.IP{127, 0, 0, 2}, false)
	f("localhost", "127.0.0.1", []string{"other.test"}, nil, false)
	f("localhost", "zk", []string{"zk1.test"}, nil, false) // DNS can't replace a name that was given
}

func TestRefusedLogin(t *testing.T) {
	file := filepath.Join(t.TempDir(), "jaas")
	if err := os.WriteFile(file, []byte(`Client { DigestLoginModule required username="kafka" password="secret"; };`), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("KAFKA_OPTS", "-Djava.security.auth.login.config="+file)
	f := func(challenge string, code int32, verdict, want string) {
		t.Helper()
		s := &server{answer: func(r request) (int32, []byte, bool) {
			if r.path == "" {
				return 0, encode(challenge), true
			}
			return code, encode(verdict), true
		}}
		_, err := s.start(t, "").Read(t.Context(), "/a")
		wantError(t, err, "the login with DIGEST-MD5 was refused", want)
		if len(s.seen(opSync)) > 0 {
			t.Error("the client has gone on without a login")
		}
	}
	f(`realm="zk-sasl-md5",nonce="n"`, codeAuthFailed, "", "doesn't accept the credentials")
	f(`realm="zk-sasl-md5",nonce="n"`, 0, "rspauth=00", "has not confirmed the password")
	f("", 0, "", "no DIGEST-MD5 challenge")
}
