package tlsconf

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
)

// properties returns a lookup function for "key=value" lines whose keys lack the prefix "ssl.".
func properties(lines ...string) func(string) string {
	m := map[string]string{"ssl.endpoint.identification.algorithm": "https"}
	for _, l := range lines {
		key, value, _ := strings.Cut(l, "=")
		m["ssl."+key] = value
	}
	return func(key string) string { return m[key] }
}

func load(t *testing.T, lines ...string) *Settings {
	t.Helper()
	s, err := Load(properties(lines...))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// connect runs a handshake, and returns the client's principal and the errors of both sides.
func connect(t *testing.T, server, client []string, host string) string {
	t.Helper()
	get := properties(server...)
	s, err := load(t, server...).Server(get("ssl.client.auth"), cmp.Or(get("ssl.principal.mapping.rules"), "DEFAULT"))
	if err != nil {
		return err.Error()
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conf, dialed := load(t, client...).Client(host), make(chan error)
	go func() {
		c, err := tls.Dial("tcp", l.Addr().String(), conf)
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
	_, principal, err := s.Accept(raw)
	raw.Close()
	return fmt.Sprintf("[%s] server: %v; client: %v", principal, err, <-dialed)
}

const connected = "] server: <nil>; client: <nil>"

func contains(t *testing.T, got any, want string) {
	t.Helper()
	if text := fmt.Sprint(got); !strings.Contains(text, want) || strings.Contains(text, "-secret") {
		t.Errorf("got %s, want %s and no password", text, want)
	}
}

// TestStores uses stores from keytool and openssl on both sides of a connection.
func TestStores(t *testing.T) {
	const javaName = `1.2.840.113549.1.9.1=#16056140622e63,CN=broker,OU=a+OU=b\=c,O=Acme\, Inc.,L=Köln,C=DE,DC=org` // printed by Java 17
	f := func(keys, trust string, more ...string) {
		t.Helper()
		both := append([]string{"keystore.location=testdata/" + keys, "truststore.location=testdata/" + trust, "client.auth=required",
			"keystore.password=store-secret", "truststore.password=store-secret", "key.password=key-secret"}, more...)
		contains(t, connect(t, both, both, "broker"), "[User:"+javaName+connected)
	}
	f("key.jks", "trust.jks")
	f("key.jks", "trust.jks", "truststore.password=")
	f("key.p12", "trust.p12")
	f("openssl.p12", "key.p12")
	f("pkcs1.pem", "ca.pem")
	f("aes.pem", "ca.pem")
	f("3des.pem", "ca.pem")
}

// TestKeyStoreAsTrustStore checks that the issuer of a key is trusted only if it was imported too.
func TestKeyStoreAsTrustStore(t *testing.T) {
	for name, want := range map[string]int{"openssl.p12": 1, "key.jks": 1, "key.p12": 2} {
		var st store
		if err := st.read("testdata/"+name, secrets{store: "store-secret"}); err != nil || len(st.certs) != want {
			t.Errorf("%s: %d trusted certificates, want %d; %v", name, len(st.certs), want, err)
		}
	}
}

func TestBadSettings(t *testing.T) {
	f := func(want string, lines ...string) {
		t.Helper()
		_, err := Load(properties(lines...))
		contains(t, err, want)
	}
	a, b := tlstest.Authority(t, "a"), tlstest.Authority(t, "b")
	for _, name := range []string{"key.jks", "key.p12"} {
		f("ssl.keystore.location=testdata/"+name+": the password is wrong, or the file is damaged; correct ssl.keystore.password",
			"keystore.location=testdata/"+name, "keystore.password=wrong-secret")
		f("correct ssl.truststore.password", "truststore.location=testdata/"+name, "truststore.password=wrong-secret")
	}
	for _, name := range []string{"key.jks", "aes.pem", "3des.pem"} {
		f("correct ssl.key.password", "keystore.location=testdata/"+name, "keystore.password=store-secret", "key.password=wrong-secret")
	}
	f("ssl.keystore.location=none: no such file", "keystore.location=none")
	f("ssl.keystore.type=PKCS11 is not supported", "keystore.type=PKCS11")
	f("are both set", "truststore.location="+a.File, "truststore.certificates="+b.CertPEM)
	f("are both set", "keystore.location="+a.File, "keystore.key="+b.KeyPEM)
	f("not a regular file", "keystore.location=testdata")
	f("neither JKS, PKCS12 nor PEM", "keystore.location=testdata/generate")
	f("no private key found", "keystore.location=testdata/trust.p12", "keystore.password=store-secret")
	f("no certificate belongs to the private key", "keystore.key="+a.KeyPEM, "keystore.certificate.chain="+b.CertPEM)
	f("ssl.truststore.certificates: no certificate found", "truststore.certificates=x")
	f("must contain TLSv1.2 or TLSv1.3", "enabled.protocols=TLSv1.1")
	f("ssl.cipher.suites has no supported suite", "enabled.protocols=TLSv1.2", "cipher.suites=TLS_AES_128_GCM_SHA256")
	f("com.acme.Engine is not supported", "engine.factory.class=com.acme.Engine")
	f("to what the plug-in enforced before you remove the key", "engine.factory.class=com.acme.Engine")
}

func TestTruncatedStores(t *testing.T) {
	for _, name := range []string{"key.jks", "key.p12", "aes.pem"} {
		data, err := os.ReadFile("testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), name)
		for n := 0; n < len(data)-30; n += 37 {
			if err := os.WriteFile(path, data[:n], 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := Load(properties("keystore.location="+path, "keystore.password=store-secret", "key.password=key-secret"))
			contains(t, err, path)
		}
	}
}

func TestHandshake(t *testing.T) {
	ca, foreign := tlstest.Authority(t, "ca"), tlstest.Authority(t, "ca")
	broker, alice := ca.Issue(t, "broker"), ca.Issue(t, "Alice")
	key := func(p *tlstest.Pair) string { return "keystore.location=" + p.File }
	f := func(host, server, client, want string) {
		t.Helper()
		trust := "truststore.certificates=" + strings.ReplaceAll(ca.CertPEM, "\n", " ") // as in a properties file
		contains(t, connect(t, []string{trust, key(broker), "client.auth=requested", server}, []string{trust, client}, host), want)
	}
	f("127.0.0.1", "", "", "["+connected)
	f("broker", "", key(alice), "[User:CN=Alice"+connected)
	f("broker", "client.auth=none", key(alice), "["+connected)
	f("broker", "principal.mapping.rules=RULE:^CN=(.*)$/$1/L", key(alice), "[User:alice"+connected)
	f("broker", "principal.mapping.rules=RULE:^O=(.*)$/$1/", key(alice), `no rule matches "CN=Alice"`)
	f("broker", "client.auth=required", "", "the client sent no certificate")
	f("broker", "", key(foreign.Issue(t, "Alice")), `add its issuer "CN=ca" to ssl.truststore.certificates`)
	f("broker", "", key(ca.Issue(t, "Alice", tlstest.Expired)), "renew the certificate")
	f("broker", "", key(ca.Issue(t, "Alice", func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} })), "needs the extended key usage")
	f("broker", key(ca.Issue(t, "broker", tlstest.Expired)), "", "renew the certificate")
	f("broker", key(foreign.Issue(t, "broker")), "endpoint.identification.algorithm=", "unknown authority")
	f("broker", key(ca.Issue(t, "broker", func(c *x509.Certificate) { c.DNSNames = []string{"other"} })), "", "valid for other, not broker")
	f("elsewhere", "", "", "the client rejected the certificate in ssl.keystore.location=")
	f("elsewhere", "", "endpoint.identification.algorithm=", connected)
	f("broker", "enabled.protocols=TLSv1.3", "enabled.protocols=TLSv1.2,TLSv1.1", "unsupported versions")
	f("broker", "cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "", connected)
	f("broker", "cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "no cipher suite")
	f("broker", "keystore.location=", "", "TLS needs a certificate")
}

func TestSuccessor(t *testing.T) {
	ca := tlstest.Authority(t, "ca")
	issue := func(name string, changes ...func(*x509.Certificate)) *Settings {
		return load(t, "keystore.location="+ca.Issue(t, name, changes...).File)
	}
	old, nameless := issue("a"), issue("a", func(c *x509.Certificate) { c.IPAddresses = nil })
	contains(t, old.CheckSuccessor(issue("a", func(c *x509.Certificate) { c.DNSNames = []string{"more"} }), false, false), "<nil>")
	contains(t, old.CheckSuccessor(issue("b"), false, true), "ssl.allow.dn.changes")
	contains(t, old.CheckSuccessor(issue("b"), true, false), "<nil>")
	contains(t, old.CheckSuccessor(nameless, true, false), "lacks the name 127.0.0.1")
	contains(t, old.CheckSuccessor(nameless, false, true), "<nil>")
	contains(t, old.CheckSuccessor(load(t), true, true), "has 0 keys")
	contains(t, old.CheckDates(time.Now()), "<nil>")
	contains(t, issue("a", tlstest.Expired).CheckDates(time.Now()), "is only valid from")
}
