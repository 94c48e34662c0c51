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
	_, err := s.verifyAt(chain, use, time.Now())
	return err
}

// verifyAt returns the paths from the first certificate to a trusted authority. There is at least
// one, or an error.
func (s *Settings) verifyAt(chain []*x509.Certificate, use x509.ExtKeyUsage, now time.Time) ([][]*x509.Certificate, error) {
	if s.unreadable != nil {
		return nil, fmt.Errorf("%s: %w", s.trustStore, s.unreadable)
	}
	paths, err := s.findPaths(chain, use, now)
	if errors.As(err, &x509.UnknownAuthorityError{}) {
		if respelled := respellIssuers(chain, s.anchors); !slices.Equal(respelled, chain) {
			paths, err = s.findPaths(respelled, use, now)
		}
	}
	if err != nil {
		return nil, s.explain(chain, use, err)
	}
	return s.allowedPaths(paths, "")
}

func (s *Settings) findPaths(chain []*x509.Certificate, use x509.ExtKeyUsage, now time.Time) ([][]*x509.Certificate, error) {
	roots := s.trusted
	adjusted, anchors := vouchForPSS(chain, s.anchors)
	if len(anchors) > 0 {
		roots = newPool(slices.Concat(s.anchors, anchors))
	}
	return verifyLeaf(handled(adjusted[0]), x509.VerifyOptions{Roots: roots, Intermediates: newPool(adjusted[1:]), KeyUsages: []x509.ExtKeyUsage{use}, CurrentTime: now})
}

// verifyLeaf handles URIs without a host, such as urn:uuid:… or Microsoft's tag:…:sid:…. Package
// x509 refuses those below any name constraint. A copy without URIs is tried then, but only the
// paths without a constraint on URIs count for it.
func verifyLeaf(leaf *x509.Certificate, options x509.VerifyOptions) ([][]*x509.Certificate, error) {
	paths, err := leaf.Verify(options)
	invalid, _ := errors.AsType[x509.CertificateInvalidError](err)
	if invalid.Reason != x509.CANotAuthorizedForThisName || len(leaf.URIs) == 0 {
		return paths, err
	}
	withoutURIs := *leaf
	withoutURIs.URIs = nil
	paths, otherErr := withoutURIs.Verify(options)
	if otherErr != nil {
		return nil, otherErr
	}
	bindsURIs := func(c *x509.Certificate) bool { return len(c.PermittedURIDomains)+len(c.ExcludedURIDomains) > 0 }
	paths = slices.DeleteFunc(paths, func(path []*x509.Certificate) bool { return slices.ContainsFunc(path[1:], bindsURIs) })
	if len(paths) == 0 {
		return nil, err
	}
	return paths, nil
}

// allowedPaths returns the paths whose name constraints hold, or an error if there are none.
func (s *Settings) allowedPaths(paths [][]*x509.Certificate, host string) (allowed [][]*x509.Certificate, err error) {
	work := workLeft(maxConstraintWork)
	for _, path := range paths {
		if refusal := s.checkConstraints(path, host, &work); refusal == nil {
			allowed = append(allowed, path)
		} else if err == nil { // later paths may only have run out of work
			err = refusal
		}
	}
	if len(allowed) == 0 {
		return nil, fmt.Errorf("certificate %.200q: %w", paths[0][0].Subject, err)
	}
	return allowed, nil
}

// handled returns a copy in which the names and their constraints don't count as unknown critical
// extensions, whatever their types. Only use it for paths that go to checkConstraints.
func handled(c *x509.Certificate) *x509.Certificate {
	if len(c.UnhandledCriticalExtensions) == 0 {
		return c
	}
	adjusted := *c
	adjusted.UnhandledCriticalExtensions = slices.DeleteFunc(slices.Clone(c.UnhandledCriticalExtensions), func(id asn1.ObjectIdentifier) bool {
		return id.Equal(oidAltNames) || id.Equal(oidConstraints)
	})
	return &adjusted
}

// respellIssuers handles certificates that spell their issuer's name differently than the issuer
// does. They are replaced with copies that have the issuer's spelling. The signed bytes stay.
func respellIssuers(chain, trusted []*x509.Certificate) []*x509.Certificate {
	if len(chain) > maxChain {
		return chain
	}
	adjusted, candidates := slices.Clone(chain), slices.Concat(trusted, chain)
	for i, c := range chain {
		if issuer := issuerOf(c, candidates); issuer != nil && !bytes.Equal(issuer.RawSubject, c.RawIssuer) {
			respelled := *c
			respelled.RawIssuer, adjusted[i] = issuer.RawSubject, &respelled
		}
	}
	return adjusted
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

// maxChain is Java's limit for the certificates of a peer. It bounds the work of adjusting them.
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
			vouched := *c
			vouched.SignatureAlgorithm, vouched.Signature = x509.PureEd25519, ed25519.Sign(private, c.RawTBSCertificate)
			adjusted[i], keys[i] = &vouched, public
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

// issued reports whether c has the issuer's signature, and its name in the same spelling.
func issued(issuer, c *x509.Certificate) bool {
	return bytes.Equal(issuer.RawSubject, c.RawIssuer) && signed(issuer, c)
}

// issuerOf returns the first candidate whose name and signature c has, or nil.
func issuerOf(c *x509.Certificate, candidates []*x509.Certificate) *x509.Certificate {
	named := equalTo(c.RawIssuer, javaSpelling)
	for _, issuer := range candidates {
		if named(issuer.RawSubject) && signed(issuer, c) {
			return issuer
		}
	}
	return nil
}

func signed(issuer, c *x509.Certificate) bool {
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

// verifyServer checks a server's chain. See ClientOr for other.
func (s *Settings) verifyServer(chain []*x509.Certificate, host string, other OtherHosts) error {
	paths, err := s.verifyAt(chain, x509.ExtKeyUsageServerAuth, time.Now())
	if err != nil || !s.checkHost {
		return err
	}
	check := func(host string) error {
		if err := verifyHost(chain[0], host); err != nil {
			return err
		}
		_, err := s.allowedPaths(paths, host)
		return err
	}
	isFor := func(host string) bool { return check(host) == nil }
	mayBeFor := func(host string) bool {
		_, err := s.allowedPaths(paths, host)
		return err == nil
	}
	if err = check(host); err != nil && other != nil && other(chain[0], isFor, mayBeFor) {
		return nil
	}
	return err
}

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
		pool.AddCert(handled(c))
	}
	return pool
}
