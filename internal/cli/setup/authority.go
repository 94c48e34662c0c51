package setup

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

const (
	authorityYears   = 10
	certificateYears = 1
	// backdated lets a host whose clock is behind accept a new certificate. It is a guess.
	backdated = time.Hour
)

// authority signs the nodes' certificates.
type authority struct {
	certificate *x509.Certificate
	key         crypto.PrivateKey
	all         []*x509.Certificate // of its file
}

// newAuthority returns the contents of ca.pem and ca.key.
func newAuthority(clusterID string, now time.Time) (certificate, key []byte, err error) {
	return sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: "highwater-ca-" + clusterID}, NotBefore: now.Add(-backdated), NotAfter: now.AddDate(authorityYears, 0, 0),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}, nil)
}

// parseAuthority finds the certificate that belongs to a key. A file has several ones if it has a
// chain, or while the cluster moves to a new authority.
func parseAuthority(certificates, key []byte) (*authority, error) {
	all, err := parseCertificates(certificates)
	if err != nil {
		return nil, err
	}
	if bytes.Contains(key, []byte("ENCRYPTED")) {
		return nil, errors.New("the key has a password; give a copy without one, as in --ca-key <(openssl pkey -in FILE)")
	}
	for _, c := range all {
		var pair tls.Certificate
		if pair, err = tls.X509KeyPair(encodeCertificates(c), withoutBOM(key)); err != nil {
			continue
		}
		if !c.IsCA {
			return nil, fmt.Errorf("the certificate of %q is no authority's: it lacks CA:TRUE", c.Subject)
		}
		return &authority{c, pair.PrivateKey, all}, nil
	}
	return nil, fmt.Errorf("the key belongs to none of the certificates: %w", err)
}

// issue returns the content of a host's node.pem: its key, its certificate and the intermediates.
func (a *authority) issue(subject, host string, now time.Time) ([]byte, error) {
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: subject}, NotBefore: now.Add(-backdated), NotAfter: now.AddDate(certificateYears, 0, 0),
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: nodeUsages,
	}
	if c.NotAfter.After(a.certificate.NotAfter) { // so that the alert for the certificate comes in time
		c.NotAfter = a.certificate.NotAfter
	}
	if ip := net.ParseIP(host); ip != nil {
		c.IPAddresses = []net.IP{ip}
	} else {
		c.DNSNames = []string{host}
	}
	certificate, key, err := sign(c, a)
	return slices.Concat(key, certificate, encodeCertificates(a.intermediates()...)), err
}

// intermediates returns the authority's chain in its order, without the root.
func (a *authority) intermediates() (chain []*x509.Certificate) {
	for c := a.certificate; !bytes.Equal(c.RawIssuer, c.RawSubject) && !slices.Contains(chain, c); {
		chain = append(chain, c)
		if i := slices.IndexFunc(a.all, func(parent *x509.Certificate) bool { return c.CheckSignatureFrom(parent) == nil }); i >= 0 {
			c = a.all[i]
		}
	}
	return chain
}

var nodeUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}

// sign makes a key and its certificate. Without an authority, the certificate signs itself.
func sign(template *x509.Certificate, by *authority) (certificate, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if by == nil {
		by = &authority{certificate: template, key: private}
	}
	if certificate, err = x509.CreateCertificate(rand.Reader, template, by.certificate, private.Public(), by.key); err != nil {
		return nil, nil, err
	}
	key, err = x509.MarshalPKCS8PrivateKey(private)
	return encodeCertificates(&x509.Certificate{Raw: certificate}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), err
}

// verifyKeystore checks a node.pem as the other nodes will, and returns when it expires.
func verifyKeystore(keystore, trust []byte, host string, now time.Time) (time.Time, error) {
	chain, err := parseCertificates(keystore)
	if err != nil {
		return time.Time{}, err
	}
	o := x509.VerifyOptions{DNSName: host, CurrentTime: now, Roots: pool(trust), Intermediates: pool(keystore)}
	for _, usage := range nodeUsages { // one call would be content with either usage
		o.KeyUsages = []x509.ExtKeyUsage{usage}
		if _, err := chain[0].Verify(o); err != nil {
			return time.Time{}, err
		}
	}
	return chain[0].NotAfter, nil
}

func pool(text []byte) *x509.CertPool {
	p := x509.NewCertPool()
	p.AppendCertsFromPEM(withoutBOM(text))
	return p
}

// parseCertificates returns at least one certificate. It skips keys.
func parseCertificates(text []byte) (all []*x509.Certificate, err error) {
	for block, rest := pem.Decode(withoutBOM(text)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	if all == nil {
		return nil, errors.New("there is no certificate in PEM")
	}
	return all, nil
}

func encodeCertificates(all ...*x509.Certificate) (text []byte) {
	for _, c := range all {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}

func withoutBOM(text []byte) []byte { return bytes.TrimPrefix(text, []byte("\uFEFF")) }
