//go:debug x509negativeserial=1

package tlsconf

// These tests use stores and certificates that are rare, but that Java accepts.

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
)

const unusual = "testdata/unusual/"

// both returns the settings of a client and a server that check each other's certificate.
func both(keys, trust string, more ...string) []string {
	return append([]string{"keystore.location=" + keys, "truststore.location=" + trust, "client.auth=required",
		"keystore.password=store-secret", "truststore.password=store-secret", "key.password=key-secret"}, more...)
}

func TestUnusualStores(t *testing.T) {
	f := func(keys, trust string, more ...string) {
		t.Run(filepath.Base(keys)+","+filepath.Base(trust), func(t *testing.T) {
			settings := both(keys, trust, more...)
			contains(t, connect(t, settings, settings, "broker"), connected)
		})
	}
	names, _ := filepath.Glob(unusual + "key-*")
	if len(names) == 0 {
		t.Fatal("no stores")
	}
	for _, name := range names {
		f(name, unusual+"ca.pem")
		_, err := Load(properties("keystore.location="+name, "keystore.password=wrong", "key.password=wrong"))
		contains(t, err, "; correct ssl.key")
	}
	f(unusual+"empty-password.p12", unusual+"ca.pem", "keystore.password=", "key.password=")
	f(unusual+"pss.pem", unusual+"trust.p12")
	f(unusual+"negative.pem", unusual+"trust.pem")
	f(unusual+"key-plain.p12", unusual+"key-several.p12", "client.auth=none")
	f(unusual+"key-plain.p12", unusual+"key-plain.p12", "client.auth=none", "truststore.password=")
}

// An error must name the real cause.
func TestUnsupportedStores(t *testing.T) {
	_, err := Load(properties(both(unusual+"camellia.pem", "")...))
	contains(t, err, "1.2.392.200011.61.1.1.1.2 is not supported")
	_, err = Load(properties(both("", unusual+"unmarked.p12")...))
	contains(t, err, "no certificate is marked as trusted")
	_, err = Load(properties(both("", unusual+"trust.p12", "truststore.password=")...))
	contains(t, err, "correct ssl.truststore.password")
	_, err = Load(properties(both("", "testdata/trust.jks", "truststore.password=€")...))
	contains(t, err, "beyond Latin-1")
	settings := both(unusual+"sha1.pem", unusual+"ca.pem")
	contains(t, connect(t, settings, settings, "broker"), "signed with SHA1-RSA")
}

// A signature that we verify ourselves must be checked as strictly as any other.
func TestForgedPSS(t *testing.T) {
	s := load(t, both(unusual+"pss.pem", unusual+"ca.pem")...)
	leaf := *s.keys[0].Leaf
	verify := func(s *Settings) error { return s.verify([]*x509.Certificate{&leaf}, x509.ExtKeyUsageServerAuth) }
	contains(t, verify(s), "<nil>")
	contains(t, verify(load(t, "truststore.location=testdata/ca.pem")), "unknown authority") // the same name
	leaf.RawTBSCertificate = append([]byte{0}, leaf.RawTBSCertificate...)
	contains(t, verify(s), "unknown authority")
}

func TestAuthorities(t *testing.T) {
	isCA := func(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true }
	f := func(root *tlstest.Pair, change func(*x509.Certificate), want string) {
		t.Helper()
		middle := root.Issue(t, "middle", isCA, change)
		leaf := middle.Issue(t, "broker")
		settings := []string{"keystore.key=" + leaf.KeyPEM, "keystore.certificate.chain=" + leaf.CertPEM + middle.CertPEM,
			"truststore.certificates=" + root.CertPEM, "client.auth=required"}
		contains(t, connect(t, settings, settings, "127.0.0.1"), want)
	}
	f((*tlstest.Pair)(nil).Issue(t, "root", isCA, tlstest.Expired), isCA, connected)
	f(tlstest.Authority(t, "root"), tlstest.Expired, `renew its issuer "CN=middle"`)
	f(tlstest.Authority(t, "root"), tlstest.OnlyFor(x509.ExtKeyUsageServerAuth), `its issuer "CN=middle" lacks`)
}

// The log gives this advice for any stranger, and it lets in all of the stranger's certificates.
func TestAdviceToTrustAnIssuer(t *testing.T) {
	ca, other := tlstest.Authority(t, "ca"), tlstest.Authority(t, "other")
	broker := ca.Issue(t, "broker").File
	f := func(trusted, name, want string) {
		t.Helper()
		contains(t, connect(t, []string{"keystore.location=" + broker, "truststore.certificates=" + trusted, "client.auth=required"},
			[]string{"keystore.location=" + other.Issue(t, name).File, "truststore.certificates=" + ca.CertPEM}, "127.0.0.1"), want)
	}
	f(ca.CertPEM+tlstest.Authority(t, "other").CertPEM, "guest", "only if you trust every certificate from that issuer, under any name")
	f(ca.CertPEM+other.CertPEM, "admin", "CN=admin")
}

func TestWildcards(t *testing.T) {
	f := func(name, host string, want bool) {
		t.Helper()
		if err := verifyHost(&x509.Certificate{DNSNames: []string{name}}, host); (err == nil) != want {
			t.Errorf("%s for %s: %v", name, host, err)
		}
	}
	f("kafka-*.example.test", "Kafka-1.example.test.", true)
	f("*-broker-*.example.test", "a-broker-1.example.test", true)
	f("kafka-*.example.test", "kafka-1.evil.example.test", false)
	f("kafka-*.example.test", "other-1.example.test", false)
	f("kafka-*.example.test", "kafka-1.example.test.evil", false)
	f("k?fka-*.example.test", "kafka-1.example.test", false)
	f("kafka.*.test", "kafka.example.test", false)
	f("kafka*", "kafka1", false)
	f("1*.0.0.1", "127.0.0.1", false)
}

func TestJavaTrustStore(t *testing.T) {
	t.Setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStore="+unusual+"trust.p12 -Djavax.net.ssl.trustStorePassword=store-secret")
	server := both(unusual+"key-plain.p12", "", "client.auth=none")
	contains(t, connect(t, server, nil, "broker"), connected)
	contains(t, connect(t, server, []string{"truststore.location=testdata/ca.pem"}, "broker"), "unknown authority")
	t.Setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStore=NONE")
	contains(t, connect(t, server, nil, "broker"), "no authority is trusted")
}

// Java's option may be meant for something else. A listener that checks no certificates must start
// although the store can't be read. Whoever does check them must trust nobody, and say why.
func TestUnreadableJavaTrustStore(t *testing.T) {
	t.Setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStore="+unusual+"trust.p12")
	server := both(unusual+"key-plain.p12", "", "client.auth=none")
	contains(t, connect(t, server, []string{"truststore.location=" + unusual + "ca.pem"}, "broker"), connected)
	contains(t, connect(t, server, nil, "broker"), "correct -Djavax.net.ssl.trustStorePassword")
}

// A certificate that Go can't parse only matters if it is needed.
func TestUnreadableAuthority(t *testing.T) {
	good, bad := tlstest.Authority(t, "good"), tlstest.Authority(t, "bad")
	raw := bad.Issue(t, "other", func(c *x509.Certificate) { c.DNSNames = []string{"koeln"} }).Cert.Raw
	unreadable := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte(strings.Replace(string(raw), "koeln", "köln", 1))}))
	f := func(issuer *tlstest.Pair, want string) {
		t.Helper()
		contains(t, connect(t, []string{"keystore.location=" + issuer.Issue(t, "broker").File},
			[]string{"truststore.certificates=" + unreadable + good.CertPEM}, "127.0.0.1"), want)
	}
	f(good, connected)
	f(bad, "a certificate in it was skipped: x509: ")
}

func TestDamagedPKCS12(t *testing.T) {
	data, err := os.ReadFile(unusual + "key-plain.p12")
	if err != nil {
		t.Fatal(err)
	}
	parse := func(data []byte) error {
		return new(store).parsePKCS12(data, secrets{store: "store-secret", wantKeys: true})
	}
	for n := range data {
		if parse(data[:n]) == nil {
			t.Errorf("no error for the first %d bytes", n)
		}
	}
	contains(t, parse([]byte(strings.Replace(string(data), "broker", "brokex", 1))), "the file is damaged")
	// Windows and Bouncy Castle write indefinite lengths.
	contains(t, parse([]byte("\x30\x80"+string(data[4:])+"\x00\x00")), "<nil>")
	der, _, err := toDER([]byte("\x30\x80\x24\x80\x04\x01a\x04\x81\x01b\x00\x00\x00\x00"), 0)
	if string(der) != "\x30\x04\x04\x02ab" {
		t.Errorf("got %x, %v", der, err)
	}
}

// FuzzStore checks that no store or encrypted key causes a panic. Without a password, a trust store
// is parsed even if its MAC is wrong.
func FuzzStore(f *testing.F) {
	names, _ := filepath.Glob(unusual + "key-*")
	for _, name := range append(names, unusual+"trust.p12", unusual+"empty-password.p12") {
		data, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		if block, _ := pem.Decode(data[max(bytes.Index(data, []byte("-----BEGIN "+encryptedKey)), 0):]); block != nil {
			data = block.Bytes
		}
		f.Add(data)
	}
	f.Fuzz(func(_ *testing.T, data []byte) {
		var st store
		if st.parsePKCS12(data, secrets{store: "store-secret", key: "key-secret", wantKeys: true}) == nil {
			_, _ = st.pairs()
		}
		_ = new(store).parsePKCS12(data, secrets{})
		_ = new(store).addKey(encryptedKey, data, newPassword("key-secret"))
	})
}
