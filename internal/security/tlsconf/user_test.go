package tlsconf

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
)

func TestUserKeysAreCheap(t *testing.T) {
	usual, err := os.ReadFile("testdata/aes.pem")
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := LoadUser(string(usual), "key-secret"); err != nil {
		t.Error(err)
	}
	f := func(text, want string) {
		t.Helper()
		_, _, err := LoadUser(text, "key-secret")
		contains(t, err, want)
	}
	f(string(usual)+string(usual), "only one private key")
	f(string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: make([]byte, 7000)})), "only one private key")
	f(string(usual)+strings.Repeat(tlstest.Authority(t, "ca").CertPEM, strangerCerts), "at most 10")

	marshal := func(v any) []byte {
		der, err := asn1.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	algorithm := func(params any, id ...int) pkix.AlgorithmIdentifier {
		return pkix.AlgorithmIdentifier{Algorithm: id, Parameters: asn1.RawValue{FullBytes: marshal(params)}}
	}
	block := make([]byte, 16)
	modern := func(derivation pkix.AlgorithmIdentifier) pkix.AlgorithmIdentifier {
		return algorithm(twoSteps{derivation, algorithm(block, 2, 16, 840, 1, 101, 3, 4, 1, 2)}, 1, 2, 840, 113549, 1, 5, 13)
	}
	for _, scheme := range []pkix.AlgorithmIdentifier{
		modern(algorithm([]any{block, 1 << 15, 8, 1}, 1, 3, 6, 1, 4, 1, 11591, 4, 11)), // scrypt
		modern(algorithm([]any{block, 2, 1, 1 << 16}, 1, 3, 6, 1, 4, 1, 11591, 4, 11)),
		modern(algorithm([]any{block, 100_001}, 1, 2, 840, 113549, 1, 5, 12)), // PBKDF2
		algorithm([]any{block, 100_001}, 1, 2, 840, 113549, 1, 12, 1, 3),      // PKCS12 with 3DES
	} {
		f(string(pem.EncodeToMemory(&pem.Block{Type: encryptedKey, Bytes: marshal([]any{scheme, block})})), "takes too much work")
	}
}

// A listener that only requests certificates must not take a stranger for the anonymous user.
func TestUserAlwaysShowsCertificate(t *testing.T) {
	ca := tlstest.Authority(t, "ca")
	listener := load(t, "keystore.location="+ca.Issue(t, "broker").File, "truststore.certificates="+ca.CertPEM)
	server, err := listener.Server("requested", "DEFAULT")
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	f := func(issuer *tlstest.Pair, want string) {
		t.Helper()
		pair := issuer.Issue(t, "admin")
		user, _, err := LoadUser(pair.KeyPEM+pair.CertPEM, "")
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		defer func() { <-done }()
		go func() {
			defer close(done)
			if c, err := tls.Dial("tcp", l.Addr().String(), listener.For(user).Client("127.0.0.1")); err == nil {
				_, _ = c.Read(make([]byte, 1))
				c.Close()
			}
		}()
		raw, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer raw.Close()
		_, got, err := server.Accept(raw)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f(ca, "CN=admin")
	f(tlstest.Authority(t, "stranger"), "add its issuer")
}
