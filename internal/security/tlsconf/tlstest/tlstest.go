// Package tlstest issues certificates for tests.
package tlstest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Pair is a certificate with its private key.
type Pair struct {
	Cert *x509.Certificate
	key  *ecdsa.PrivateKey
	// CertPEM and KeyPEM contain the two parts. File is the path of a PEM file with both.
	CertPEM, KeyPEM, File string
}

// Authority returns a new root authority.
func Authority(t testing.TB, name string) *Pair {
	t.Helper()
	return (*Pair)(nil).Issue(t, name, IsAuthority)
}

// Issue returns a certificate for 127.0.0.1 with the common name, after applying the changes.
func (issuer *Pair) Issue(t testing.TB, name string, changes ...func(*x509.Certificate)) *Pair {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return issuer.Reissue(t, &Pair{key: key}, name, changes...)
}

// Reissue is like Issue, but keeps the key of another certificate.
func (issuer *Pair) Reissue(t testing.TB, old *Pair, name string, changes ...func(*x509.Certificate)) *Pair {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	key := old.key
	p := &Pair{key: key, File: filepath.Join(t.TempDir(), "pair.pem"), Cert: &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{{127, 0, 0, 1}},
		NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
	}}
	for _, change := range changes {
		change(p.Cert)
	}
	if issuer == nil {
		issuer = p
	}
	der, err := x509.CreateCertificate(rand.Reader, p.Cert, issuer.Cert, key.Public(), issuer.key)
	must(err)
	if parsed, err := x509.ParseCertificate(der); err == nil {
		p.Cert = parsed
	} else { // some tests need an irregular certificate
		p.Cert.Raw, p.Cert.PublicKey = der, key.Public()
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	must(err)
	p.CertPEM = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	p.KeyPEM = string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))
	must(os.WriteFile(p.File, []byte(p.KeyPEM+p.CertPEM), 0o600))
	return p
}

// Respelled returns an authority that writes its name differently into the certificates that it
// issues. The name has the format of Subject.
func (issuer *Pair) Respelled(name string) *Pair {
	p, cert := *issuer, *issuer.Cert
	cert.RawSubject, p.Cert = distinguishedName(name), &cert
	return &p
}

// IsAuthority is a change for Issue.
func IsAuthority(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true }

// Expired is a change for Issue.
func Expired(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }

// OnlyFor returns a change for Issue that limits the certificate to one use.
func OnlyFor(use x509.ExtKeyUsage) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{use} }
}
