package tlsconf

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
)

// handshake connects a client to a server, and returns the errors of both.
func handshake(t *testing.T, accept func(net.Conn) error, client *tls.Config) (serverErr, clientErr error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dialed := make(chan error)
	go func() {
		c, err := tls.Dial("tcp", l.Addr().String(), client)
		if err == nil {
			_, _ = io.Copy(io.Discard, c)
			c.Close()
		}
		dialed <- err
	}()
	raw, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	serverErr = accept(raw)
	raw.Close()
	return serverErr, <-dialed
}

// listener returns a function that accepts only clients with a certificate.
func listener(t *testing.T, s *Settings) func(net.Conn) error {
	t.Helper()
	l, err := s.Server("required", "DEFAULT")
	if err != nil {
		t.Fatal(err)
	}
	return func(raw net.Conn) error { _, _, err := l.Accept(raw); return err }
}

// showing returns a client that always shows a certificate, and checks nothing.
func showing(chain *tls.Certificate) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return chain, nil }}
}

// serving returns a function that accepts any client.
func serving(chain *tls.Certificate) func(net.Conn) error {
	return func(raw net.Conn) error {
		return tls.Server(raw, &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return chain, nil }}).Handshake()
	}
}

func TestCases(t *testing.T) {
	ca := tlstest.Authority(t, "ca")
	own := ca.Issue(t, "broker").File
	for _, c := range tlstest.Cases(t) {
		t.Run(c.Name, func(t *testing.T) {
			s := load(t, "keystore.location="+own, "truststore.certificates="+ca.CertPEM+c.Trusted)
			var err error
			if c.Host == "" {
				err, _ = handshake(t, listener(t, s), showing(&c.Chain))
			} else {
				_, err = handshake(t, serving(&c.Chain), s.Client(c.Host))
			}
			contains(t, err, cmp.Or(c.Refusal, "<nil>"))
		})
	}
}

// inline returns the settings of a key with its chain, and more.
func inline(chain []*tlstest.Pair, more ...string) []string {
	certificates := "keystore.certificate.chain="
	for _, p := range chain {
		certificates += p.CertPEM
	}
	return append(more, "keystore.key="+chain[0].KeyPEM, certificates)
}

func noAddress(c *x509.Certificate) { c.IPAddresses = nil }

// A ticket from before a change of the trust store must not get around the constraints.
func TestConstraintsOfResumedSession(t *testing.T) {
	root := tlstest.Authority(t, "root")
	team := root.Issue(t, "team", tlstest.IsAuthority, tlstest.Constraints(false, "+dir:OU=Shop"))
	keys, own := load(t, inline([]*tlstest.Pair{team.Issue(t, "admin"), team})...).keys, root.Issue(t, "broker").File
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		client := showing(&keys[0])
		client.MaxVersion, client.ClientSessionCache = version, tls.NewLRUClientSessionCache(1)
		f := func(trusted *tlstest.Pair, want string) {
			t.Helper()
			l, _ := load(t, "keystore.location="+own, "truststore.certificates="+trusted.CertPEM).Server("required", "DEFAULT")
			conf, resumed := l.Config(), false
			conf.SetSessionTicketKeys([][32]byte{{1}})
			conf.VerifyConnection = func(state tls.ConnectionState) error {
				resumed = state.DidResume
				return l.conf.VerifyConnection(state)
			}
			err, _ := handshake(t, func(raw net.Conn) error { return tls.Server(raw, conf).Handshake() }, client)
			contains(t, fmt.Sprint(resumed, errors.Unwrap(err)), want)
		}
		f(team, "false <nil>")
		f(team, "true <nil>")
		f(root, `true certificate "CN=admin": its issuer "CN=team" may not issue the name "CN=admin"`)
	}
}

// One path that allows a name is enough, but it must allow the subject and the host.
func TestConstraintsOfSeveralPaths(t *testing.T) {
	root := tlstest.Authority(t, "root")
	team := root.Issue(t, "team", tlstest.IsAuthority)
	leaf := team.Issue(t, "*.ops.example.test", noAddress)
	variant := func(subtree string) *x509.Certificate {
		return root.Reissue(t, team, "team", tlstest.IsAuthority, tlstest.Constraints(true, subtree)).Cert
	}
	otherSubjects, otherHosts, fitting := variant("+dir:OU=Shop"), variant("+dns:shop.example.test"), variant("+dns:ops.example.test")
	s := load(t, "truststore.certificates="+root.CertPEM)
	f := func(want string, issuers ...*x509.Certificate) {
		t.Helper()
		contains(t, s.verifyServer(slices.Insert(issuers, 0, leaf.Cert), "b.ops.example.test", nil), want)
	}
	f("<nil>", otherSubjects, fitting, otherHosts)
	f("may not issue", otherSubjects, otherHosts)
}

// ZooKeeper's client tries further hosts, and the console trusts the listener's own intermediate.
func TestConstraintsOfOtherClients(t *testing.T) {
	root := tlstest.Authority(t, "root")
	team := root.Issue(t, "team", tlstest.IsAuthority, tlstest.Constraints(true, "-dns:b.example.test"))
	chain := []*x509.Certificate{team.Issue(t, "*.example.test", noAddress).Cert, team.Cert}
	s := load(t, "truststore.certificates="+root.CertPEM)
	console := load(t, inline([]*tlstest.Pair{team.Issue(t, "a.example.test"), team}, "truststore.location=testdata/ca.pem")...).For(nil)
	for host, allowed := range map[string]bool{"a.example.test": true, "b.example.test": false, "B.example.test.": false} {
		other := func(_ *x509.Certificate, isFor, _ func(string) bool) bool { return isFor(host) }
		if err := s.verifyServer(chain, "alias", other); (err == nil) != allowed {
			t.Errorf("as another host, %s: %v", host, err)
		}
		if err := console.verifyServer(chain, host, nil); (err == nil) != allowed {
			t.Errorf("the console, %s: %v", host, err)
		}
	}
}

// Java's verdict on these depends on its version. Some versions crash on the empty one.
func TestUnusualDomains(t *testing.T) {
	root := tlstest.Authority(t, "root")
	s := load(t, "truststore.certificates="+root.CertPEM)
	f := func(subtree, name, want string) {
		t.Helper()
		team := root.Issue(t, "team", tlstest.IsAuthority, tlstest.Constraints(true, subtree))
		contains(t, s.verify([]*x509.Certificate{team.Issue(t, name).Cert, team.Cert}, x509.ExtKeyUsageClientAuth), want)
	}
	f("+dns:.example.test", "a.example.test", "<nil>")
	f("+dns:.example.test", "example.test", "may not issue")
	f("-dns:.example.test", "a.example.test", "may not issue")
	f("-dns:", "jane", "<nil>")
	people := root.Issue(t, "people", tlstest.IsAuthority, tlstest.Constraints(true, "-dns:"))
	contains(t, s.verifyServer([]*x509.Certificate{people.Issue(t, "broker").Cert, people.Cert}, "broker", nil), "may not issue")
}

// A limited authority must not be able to keep a node busy with the certificates that it issues.
func TestWorkOfConstraints(t *testing.T) {
	root := tlstest.Authority(t, "root")
	s := load(t, "truststore.certificates="+root.CertPEM)
	var excluded []string
	for i := range 500 {
		excluded = append(excluded, fmt.Sprint("-dir:O=", i))
	}
	team := root.Issue(t, "team", tlstest.IsAuthority, tlstest.Constraints(false, excluded...))
	verify := func(changes ...func(*x509.Certificate)) func() error {
		leaf := team.Issue(t, "", changes...)
		return func() error { return s.verify([]*x509.Certificate{leaf.Cert, team.Cert}, x509.ExtKeyUsageClientAuth) }
	}
	allocations := func(subject string) float64 {
		f := verify(tlstest.Subject(subject))
		return testing.AllocsPerRun(1, func() { contains(t, f(), "<nil>") })
	}
	if short, long := allocations("O=a"), allocations("O=a"+strings.Repeat("/O=a", 100)); long > 2*short {
		t.Errorf("a long subject takes %v allocations, and a short one %v", long, short)
	}
	contains(t, verify(tlstest.Subject("O=a"+strings.Repeat("/E(ia5)=a@b", 100)), noAddress)(), "too many name constraints")

	// Each of these authorities alone stays within the bound.
	chain, issuer := []*x509.Certificate{team.Cert}, team
	for i := range 8 {
		issuer = issuer.Issue(t, fmt.Sprint("level ", i), tlstest.IsAuthority, tlstest.Constraints(false, excluded...))
		chain = slices.Insert(chain, 0, issuer.Cert)
	}
	contains(t, s.verify(slices.Insert(chain, 0, issuer.Issue(t, "orders").Cert), x509.ExtKeyUsageClientAuth), "too many name constraints")
}

// Package x509 skips a constraint in another encoding, and nobody else would apply it.
func TestDamagedConstraint(t *testing.T) {
	root := tlstest.Authority(t, "root")
	team := root.Issue(t, "team", tlstest.IsAuthority, tlstest.Extension(oidConstraints, true, []byte("\x30\x09\xa1\x07\x30\x05\xa2\x03\x16\x01a")))
	leaf := team.Issue(t, "b", func(c *x509.Certificate) { c.DNSNames = []string{"a"} })
	contains(t, load(t, "truststore.certificates="+root.CertPEM).verify([]*x509.Certificate{leaf.Cert, team.Cert}, x509.ExtKeyUsageClientAuth), "are damaged")
}

// Our own client must find the chain in its store, and show it to a server that announces the root.
func TestRespelledIssuer(t *testing.T) {
	root := tlstest.Authority(t, "root")
	middle := root.Respelled("CN=ROOT").Issue(t, "middle", tlstest.IsAuthority)
	settings := inline([]*tlstest.Pair{middle.Respelled("CN=middle").Issue(t, "broker"), middle}, "truststore.certificates="+root.CertPEM, "client.auth=required")
	contains(t, connect(t, settings, settings, "127.0.0.1"), "[User:CN=broker"+connected)

	forged := tlstest.Authority(t, "root").Respelled("CN=ROOT").Issue(t, "admin")
	contains(t, load(t, settings...).verify([]*x509.Certificate{forged.Cert}, x509.ExtKeyUsageClientAuth), "unknown authority")
}

func TestWarnings(t *testing.T) {
	good := tlstest.Authority(t, "good")
	own := good.Issue(t, "broker")
	root := func(changes ...func(*x509.Certificate)) *tlstest.Pair {
		return (*tlstest.Pair)(nil).Issue(t, "odd", append(changes, tlstest.IsAuthority)...)
	}
	f := func(auth, trusted, want string) {
		t.Helper()
		l, _ := load(t, "keystore.location="+own.File, "truststore.certificates="+good.CertPEM+trusted).Server(auth, "DEFAULT")
		contains(t, l.Warnings(), want)
	}
	underscore, at := root(tlstest.Subject("O=Example/CN(printable)=Corp_CA")), root(tlstest.Subject("CN(printable)=ca@corp"))
	f("required", "", "[]")
	f("none", underscore.CertPEM+at.CertPEM, `ssl.truststore.certificates: the certificate "CN=Corp_CA,O=Example" is skipped: x509: `)
	f("none", underscore.CertPEM+at.CertPEM, `"CN=ca@corp" is skipped`)
	f("none", root(tlstest.Extension(asn1.ObjectIdentifier{1, 2, 3}, true, asn1.NullBytes)).CertPEM, `"CN=odd" can't be used, because it has the critical extension 1.2.3`)
	f("required", root(tlstest.Constraints(false, "+dir:OU=Shop")).CertPEM, `"CN=odd" can issue any subject`)
	f("none", root(tlstest.Constraints(false, "+dir:OU=Shop")).CertPEM, "[]")
	limited := root(tlstest.Constraints(true, "+dir:OU=Shop"))
	f("required", limited.CertPEM, "[]")
	f("required", root(tlstest.Constraints(true, "+upn:@shop.test", "+dns:shop.test")).CertPEM, `"CN=odd" can issue any subject`)
	issuing := limited.Issue(t, "", tlstest.Subject("OU=Shop/CN=Issuing"), tlstest.IsAuthority)
	f("required", limited.CertPEM+issuing.CertPEM, `"CN=Issuing,OU=Shop" can issue any subject despite the name constraints of its issuer`)
	below := issuing.Issue(t, "", tlstest.Subject("OU=Shop/CN=Below"), tlstest.IsAuthority)
	f("required", below.CertPEM+limited.CertPEM+issuing.CertPEM, `"CN=Below,OU=Shop" can issue any subject despite the name constraints of its issuer "CN=odd"`)
	f("required", good.Issue(t, "issuing", tlstest.IsAuthority).CertPEM, "[]")
	contains(t, load(t, inline([]*tlstest.Pair{own, at})...).Warnings(), `ssl.keystore.certificate.chain: the certificate "CN=ca@corp" is skipped`)

	// The certificate itself can be read, because it spells the name in another way.
	leaf := at.Respelled("CN=ca@corp").Issue(t, "orders")
	contains(t, load(t, "truststore.certificates="+good.CertPEM+at.CertPEM).verify([]*x509.Certificate{leaf.Cert}, x509.ExtKeyUsageClientAuth),
		`its issuer is in ssl.truststore.certificates, but the certificate "CN=ca@corp" is skipped`)
}
