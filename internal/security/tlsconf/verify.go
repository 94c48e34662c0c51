package tlsconf

// This file verifies certificates. Package x509 does the work. Where it is stricter than Java for
// no gain, it is given adjusted copies of the certificates.

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"net"
	"path"
	"slices"
	"strings"
	"time"
)

// verify checks that a trusted authority has issued a chain for the given use.
func (s *Settings) verify(chain []*x509.Certificate, use x509.ExtKeyUsage) error {
	return s.verifyAt(chain, use, time.Now())
}

func (s *Settings) verifyAt(chain []*x509.Certificate, use x509.ExtKeyUsage, now time.Time) error {
	if s.unreadable != nil {
		return fmt.Errorf("%s: %w", s.trustStore, s.unreadable)
	}
	roots := s.trusted
	adjusted, anchors := vouchForPSS(chain, s.anchors)
	if len(anchors) > 0 {
		roots = newPool(slices.Concat(s.anchors, anchors))
	}
	_, err := adjusted[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: newPool(adjusted[1:]), KeyUsages: []x509.ExtKeyUsage{use}, CurrentTime: now})
	if err != nil {
		return s.explain(chain, use, err)
	}
	return nil
}

// timeless returns copies of trusted certificates that never expire. Java takes only the name and
// the key from them (RFC 5280, section 6.1.1), so a root that was reissued with the same key needs
// no new trust stores.
func timeless(certs []*x509.Certificate) (out []*x509.Certificate) {
	for _, c := range certs {
		c := *c
		c.NotBefore, c.NotAfter = time.Time{}, time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)
		out = append(out, &c)
	}
	return out
}

// maxChain is Java's limit for the certificates of a peer. It bounds the work of vouchForPSS.
const maxChain = 10

// vouchForPSS handles RSA-PSS signatures whose salt is not as long as their hash. That is openssl's
// default, but package x509 can't verify them. If such a signature is right, the certificate is
// replaced with a copy that a new key has signed, and a copy of its issuer gets that key. Package
// x509 then checks everything else as usual. anchors contains the copies of trusted issuers.
func vouchForPSS(chain, trusted []*x509.Certificate) (adjusted, anchors []*x509.Certificate) {
	adjusted = slices.Clone(chain)
	if len(chain) > maxChain {
		return adjusted, nil
	}
	keys := map[int]ed25519.PublicKey{}
	for i, c := range chain {
		if _, ok := pssHash(c); ok {
			public, private, _ := ed25519.GenerateKey(nil) // never fails
			signed := *c
			signed.SignatureAlgorithm, signed.Signature = x509.PureEd25519, ed25519.Sign(private, c.RawTBSCertificate)
			adjusted[i], keys[i] = &signed, public
		}
	}
	for i, key := range keys {
		standIn := func(issuer x509.Certificate) *x509.Certificate {
			issuer.PublicKey, issuer.PublicKeyAlgorithm = key, x509.Ed25519
			issuer.Raw = slices.Concat(issuer.Raw, key) // a pool drops certificates with the same bytes
			return &issuer
		}
		for j, issuer := range chain {
			if j != i && issued(issuer, chain[i]) {
				adjusted = append(adjusted, standIn(*adjusted[j]))
			}
		}
		for _, issuer := range trusted {
			if issued(issuer, chain[i]) {
				anchors = append(anchors, standIn(*issuer))
			}
		}
	}
	return adjusted, anchors
}

// issued reports whether c has the issuer's name and signature.
func issued(issuer, c *x509.Certificate) bool {
	if !bytes.Equal(issuer.RawSubject, c.RawIssuer) {
		return false
	}
	hash, isPSS := pssHash(c)
	key, isRSA := issuer.PublicKey.(*rsa.PublicKey)
	if !isPSS || !isRSA {
		return issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
	}
	h := hash.New()
	h.Write(c.RawTBSCertificate)
	return rsa.VerifyPSS(key, hash, h.Sum(nil), c.Signature, &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthAuto}) == nil
}

// pssHash returns the hash function of an RSA-PSS signature that package x509 doesn't know.
func pssHash(c *x509.Certificate) (crypto.Hash, bool) {
	var shell certificateShell
	var params struct {
		Hash pkix.AlgorithmIdentifier `asn1:"explicit,tag:0"`
	}
	if c.SignatureAlgorithm != x509.UnknownSignatureAlgorithm || !decode(c.Raw, &shell) ||
		shell.Algorithm.Algorithm.String() != "1.2.840.113549.1.1.10" || !decode(shell.Algorithm.Parameters.FullBytes, &params) {
		return 0, false
	}
	hash, ok := map[string]crypto.Hash{
		"2.16.840.1.101.3.4.2.1": crypto.SHA256, "2.16.840.1.101.3.4.2.2": crypto.SHA384, "2.16.840.1.101.3.4.2.3": crypto.SHA512,
	}[params.Hash.Algorithm.String()]
	return hash, ok
}

// certificateShell is the outer structure of a certificate.
type certificateShell struct {
	Raw       asn1.RawContent
	Content   asn1.RawValue
	Algorithm pkix.AlgorithmIdentifier
	Signature asn1.BitString
}

// explain adds the certificate's subject and the fix to an error of its verification.
func (s *Settings) explain(chain []*x509.Certificate, use x509.ExtKeyUsage, err error) error {
	cert, fix := chain[0], "replace the certificate"
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case errors.As(err, &x509.UnknownAuthorityError{}):
		fix = s.fixOfUnknown(chain)
	case isInvalid && invalid.Reason == x509.Expired && !bytes.Equal(invalid.Cert.RawTBSCertificate, cert.RawTBSCertificate):
		fix = fmt.Sprintf("renew its issuer %.200q, or correct the clock", invalid.Cert.Subject)
	case isInvalid && invalid.Reason == x509.Expired:
		fix = "renew the certificate, or correct the clock"
	case isInvalid && invalid.Reason == x509.IncompatibleUsage:
		fix = "a client needs the extended key usage clientAuth, and a server needs serverAuth"
		above := slices.Concat(chain[1:], s.anchorsOf(chain))
		if i := slices.IndexFunc(above, func(c *x509.Certificate) bool { return !allows(c, use) }); i >= 0 && allows(cert, use) {
			fix = fmt.Sprintf("its issuer %.200q lacks the extended key usage %v; reissue that with this usage", above[i].Subject, use)
		}
	}
	return fmt.Errorf("certificate %.200q: %w; %s", cert.Subject, err, fix)
}

// anchorsOf returns the trusted certificates that the end of a chain names as its issuer.
func (s *Settings) anchorsOf(chain []*x509.Certificate) []*x509.Certificate {
	return slices.DeleteFunc(slices.Clone(s.anchors), func(c *x509.Certificate) bool { return !bytes.Equal(c.RawSubject, chain[len(chain)-1].RawIssuer) })
}

// fixOfUnknown returns the fix for a chain that leads to no trusted authority. Package x509 also
// says that if it can't use a signature.
func (s *Settings) fixOfUnknown(chain []*x509.Certificate) string {
	for _, c := range chain {
		_, isPSS := pssHash(c)
		switch algorithm := c.SignatureAlgorithm; {
		case bytes.Equal(c.RawSubject, c.RawIssuer): // nobody checks a root's signature
		case algorithm == x509.UnknownSignatureAlgorithm && !isPSS:
			return fmt.Sprintf("%.200q is signed with an algorithm that is not supported; reissue it with RSA or ECDSA and SHA-256", c.Subject)
		case slices.Contains([]x509.SignatureAlgorithm{x509.MD5WithRSA, x509.SHA1WithRSA, x509.ECDSAWithSHA1, x509.DSAWithSHA1, x509.DSAWithSHA256}, algorithm):
			return fmt.Sprintf("%.200q is signed with %v, which is not supported; reissue it with RSA or ECDSA and SHA-256", c.Subject, algorithm)
		}
	}
	fix := fmt.Sprintf("add its issuer %.200q to %s", chain[0].Issuer, s.trustStore)
	fix += ", but only if you trust every certificate from that issuer, under any name" // a stranger may have sent it
	if s.skipped != nil {
		fix += fmt.Sprintf(" (a certificate in it was skipped: %v)", s.skipped)
	}
	return fix
}

// allows reports whether a certificate's extended key usages include one.
func allows(c *x509.Certificate, use x509.ExtKeyUsage) bool {
	return len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) == 0 || slices.Contains(c.ExtKeyUsage, use) || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
}

// verifyHost checks that a certificate is for host. Like Java and unlike Go, it uses the common
// name if there are no DNS names, and allows wildcards inside the first label.
func verifyHost(cert *x509.Certificate, host string) error {
	named := *cert
	if len(named.DNSNames) == 0 {
		named.DNSNames = []string{cert.Subject.CommonName}
	}
	err := named.VerifyHostname(host)
	if err != nil && !slices.ContainsFunc(named.DNSNames, func(name string) bool { return matchesInLabel(name, host) }) {
		return fmt.Errorf("%w; add %s to the certificate's alternative names, or connect to one of its names", err, host)
	}
	return nil
}

// IsFor reports whether a certificate names a host or an address.
func IsFor(cert *x509.Certificate, host string) bool { return verifyHost(cert, host) == nil }

// matchesInLabel reports whether a name such as kafka-*.example.com matches a host.
func matchesInLabel(name, host string) bool {
	pattern, domain, _ := strings.Cut(strings.ToLower(name), ".")
	label, hostDomain, _ := strings.Cut(strings.ToLower(strings.TrimSuffix(host, ".")), ".")
	if domain == "" || domain != hostDomain || label == "" || net.ParseIP(host) != nil || strings.ContainsAny(pattern, `?[\`) {
		return false
	}
	ok, _ := path.Match(pattern, label)
	return ok
}

func newPool(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
	}
	return pool
}
