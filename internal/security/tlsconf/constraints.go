package tlsconf

// This file checks the name constraints of authorities (RFC 5280, section 4.2.1.10).
//
// Package x509 only applies them to alternative names of four types. But the subject becomes the
// principal, and the common name can stand for a host. So each chain that package x509 has verified
// must also follow these rules:
//
//  1. Constraints bind the subject and the alternative names of every certificate below the
//     authority. An intermediate that only gives its issuer a new key is exempt.
//  2. As in Java, they bind the names that a subject implies: see impliedNames.
//  3. They bind the host that a client accepts the certificate for. Java misses wildcards here.
//  4. Java ignores the constraints of an authority in the trust store, and clusters rely on that.
//     So rule 2 never applies to such an authority. Rules 1 and 3 only do if it has a critical
//     constraint that package x509 would refuse, because that must not be accepted unchecked.
//     They also do if it has Windows' constraints. No peer can send such an intermediate, so the
//     trust store is the only place where they can bind.
//
// So each type of constraint binds these names:
//   - Directory names: the subject, the subjects of the authorities below, and alternative names of
//     this type.
//   - DNS names: DNS names, and the host that a client connects to. Without DNS names, also a
//     common name that could be a host. admin could, but Jane Doe, svc_orders and a number below
//     2³² could not.
//   - IP addresses: IP addresses. Without any, also a common name that is an address.
//   - Email addresses: email addresses. Without any alternative name, also those in the subject.
//   - URIs: URIs.
//   - Other types, such as UPNs: a certificate with a name of that type is refused.
//
// Windows writes two forms that Go can't parse. In a trust store, @example.com counts as the email
// constraint example.com, and an empty IP constraint as all addresses. As in Java, the empty one is
// refused in a critical extension.
//
// Two things below an intermediate are refused although Java lets them pass: a server whose host
// the authority is barred from, however the certificate writes it, as in CN=*.example.com; and an
// excluded subject in another string type, such as TeletexString.

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/security/principal"
)

var (
	oidAltNames    = asn1.ObjectIdentifier{2, 5, 29, 17}
	oidConstraints = asn1.ObjectIdentifier{2, 5, 29, 30}
	oidCommonName  = asn1.ObjectIdentifier{2, 5, 4, 3}
	oidEmail       = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}
)

// The tags of the types of names.
const (
	emailName     = 1
	dnsName       = 2
	directoryName = 4
	uriName       = 6
	ipName        = 7
)

var checkedByGo = []int{emailName, dnsName, uriName, ipName}

// name is a name of any type, or the base of a subtree.
type name struct {
	tag   int
	value []byte
	// implied is set for a name in a subject that may not be meant as a host or a mailbox.
	implied bool
}

func (n name) String() string {
	switch n.tag {
	case directoryName:
		text, _ := principal.DistinguishedName(n.value) // an empty text is good enough for an error
		return fmt.Sprintf("the name %.200q", text)
	case ipName:
		return fmt.Sprint("the address ", net.IP(n.value))
	case emailName:
		return fmt.Sprintf("the email address %.200q", n.value)
	}
	return fmt.Sprintf("the host name %.200q", n.value)
}

func hostName(host string) name {
	ip := net.ParseIP(strings.Trim(host, "[]"))
	if ip == nil {
		return name{tag: dnsName, value: []byte(strings.TrimSuffix(host, "."))}
	}
	if short := ip.To4(); short != nil {
		ip = short
	}
	return name{tag: ipName, value: ip}
}

// constraints contains the subtrees of an authority.
type constraints struct {
	Permitted []subtree `asn1:"optional,tag:0"`
	Excluded  []subtree `asn1:"optional,tag:1"`
}

type subtree struct {
	Base    asn1.RawValue
	Minimum int `asn1:"optional,tag:0"`
	Maximum int `asn1:"optional,tag:1,default:-1"`
}

func extension(c *x509.Certificate, id asn1.ObjectIdentifier) (value []byte, ok bool) {
	if i := slices.IndexFunc(c.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(id) }); i >= 0 {
		return c.Extensions[i].Value, true
	}
	return nil, false
}

// constraintsOf returns the constraints of an authority, which are empty if it has none.
func constraintsOf(authority *x509.Certificate) (k constraints, err error) {
	if value, ok := extension(authority, oidConstraints); ok && !decode(value, &k) {
		return k, errors.New("has name constraints that are damaged")
	}
	for _, t := range slices.Concat(k.Permitted, k.Excluded) {
		if t.Minimum != 0 || t.Maximum != -1 {
			return k, errors.New("has a name constraint with a minimum or maximum, which is not supported")
		}
		missedByGo := slices.Contains(checkedByGo, t.Base.Tag) && !knownToGo(t.Base)
		if missedByGo || (t.Base.Tag == directoryName && !decode(t.Base.Bytes, new([]namePartSET))) {
			return k, errors.New("has name constraints that are damaged")
		}
	}
	return k, nil
}

// bindsWhenTrusted is the condition of rule 4.
func (s *Settings) bindsWhenTrusted(authority *x509.Certificate) bool {
	// Equal would miss the copies from vouchForPSS.
	if slices.ContainsFunc(s.repaired, func(c *x509.Certificate) bool { return bytes.Equal(c.RawTBSCertificate, authority.RawTBSCertificate) }) {
		return true
	}
	k, err := constraintsOf(authority)
	return authority.PermittedDNSDomainsCritical && // the flag of the whole extension
		(err != nil || slices.ContainsFunc(slices.Concat(k.Permitted, k.Excluded), func(t subtree) bool { return !knownToGo(t.Base) }))
}

// bindsSubjectsWhenTrusted reports whether an authority in the trust store limits principals.
func (s *Settings) bindsSubjectsWhenTrusted(authority *x509.Certificate) bool {
	k, err := constraintsOf(authority)
	onSubjects := func(t subtree) bool { return t.Base.Tag == directoryName }
	return s.bindsWhenTrusted(authority) && (err != nil || slices.ContainsFunc(slices.Concat(k.Permitted, k.Excluded), onSubjects))
}

func hasConstraints(authority *x509.Certificate) bool {
	_, ok := extension(authority, oidConstraints)
	return ok
}

// knownToGo reports whether package x509 handles a name.
func knownToGo(n asn1.RawValue) bool {
	return n.Class == asn1.ClassContextSpecific && !n.IsCompound && slices.Contains(checkedByGo, n.Tag)
}

// maxConstraintWork bounds the bytes that are read to check all paths of one chain. Each name is
// compared with all constraints above it, so a limited authority could otherwise keep a node busy
// for minutes. The value is a guess: it allows about ten names below 50 KB of constraints.
const maxConstraintWork = 512 << 10

// workLeft is what remains of maxConstraintWork.
type workLeft int

func (w *workLeft) take(bytes int) error {
	*w -= workLeft(bytes)
	if *w < 0 {
		return errors.New("its chain has too many name constraints for its names; reissue it with fewer names or authorities")
	}
	return nil
}

// checkConstraints checks a chain that package x509 has verified. host is "" if none is checked.
func (s *Settings) checkConstraints(chain []*x509.Certificate, host string, work *workLeft) error {
	for i := 1; i < len(chain); i++ {
		authority := chain[i]
		trusted := i == len(chain)-1 && !s.isOwnIntermediate(authority)
		encoded, ok := extension(authority, oidConstraints)
		if !ok {
			continue
		}
		if err := work.take(len(encoded)); err != nil {
			return err
		}
		if trusted && !s.bindsWhenTrusted(authority) {
			continue
		}
		k, err := constraintsOf(authority)
		if err != nil {
			return fmt.Errorf("its issuer %.200q %w; reissue that authority", authority.Subject, err)
		}
		var names []name
		for j, c := range chain[:i] {
			if j > 0 && isRoot(c) {
				continue
			}
			if err := work.take(len(c.RawTBSCertificate)); err != nil {
				return err
			}
			names = append(names, statedNames(c)...)
			if !trusted {
				names = append(names, impliedNames(c)...)
			}
		}
		if host != "" {
			names = append(names, hostName(host))
		}
		if err := work.take(len(names) * len(encoded)); err != nil {
			return err
		}
		for _, n := range names {
			if err := k.check(n); err != nil {
				return fmt.Errorf("its issuer %.200q %w", authority.Subject, err)
			}
		}
	}
	return nil
}

func altNames(c *x509.Certificate) (names []asn1.RawValue, ok bool) {
	value, ok := extension(c, oidAltNames)
	decode(value, &names) // package x509 has parsed it
	return names, ok
}

// statedNames returns the names of a certificate that package x509 doesn't check.
func statedNames(c *x509.Certificate) (out []name) {
	if len(c.Subject.Names) > 0 {
		out = append(out, name{tag: directoryName, value: c.RawSubject})
	}
	all, _ := altNames(c)
	for _, n := range all {
		if !slices.Contains(checkedByGo, n.Tag) {
			out = append(out, name{tag: n.Tag, value: n.Bytes})
		}
	}
	return out
}

// likeHost matches the common names that Java takes for host names. "admin" is one of them.
var likeHost = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9-]*(\.[a-zA-Z0-9][a-zA-Z0-9-]*)*$`)

// impliedNames returns the last common name, if it looks like a host or an address, and the
// certificate has no alternative name of that type. If it has none at all, the email addresses in
// the subject count too.
func impliedNames(c *x509.Certificate) (out []name) {
	if all := subjectValues(c, oidCommonName); len(all) > 0 {
		host, ok := hostIn(all[len(all)-1][0])
		if ok && ((host.tag == ipName && len(c.IPAddresses) == 0) || (host.tag == dnsName && len(c.DNSNames) == 0)) {
			out = append(out, name{host.tag, host.value, true})
		}
	}
	if _, ok := altNames(c); !ok {
		for _, address := range slices.Concat(subjectValues(c, oidEmail)...) {
			out = append(out, name{emailName, []byte(address), true})
		}
	}
	return out
}

// hostIn returns the host name or the address that Java sees in a common name. A single number of
// up to 32 bits, such as that of an employee or a device, is neither.
func hostIn(common string) (_ name, ok bool) {
	if address, ok := shortAddress(common); ok {
		return name{tag: ipName, value: address}, strings.Contains(common, ".")
	}
	return hostName(common), net.ParseIP(common) != nil || likeHost.MatchString(common)
}

// shortAddress parses an IPv4 address as Java does. It may have fewer than four numbers, and the
// last one then fills the rest.
func shortAddress(text string) (_ net.IP, ok bool) {
	numbers := strings.Split(text, ".")
	if len(text) > len("255.255.255.255") || len(numbers) > net.IPv4len {
		return nil, false
	}
	var address uint64
	for i, number := range numbers {
		bits := 8
		if i == len(numbers)-1 {
			bits = 32 - 8*i
		}
		n, err := strconv.ParseUint(number, 10, bits)
		if err != nil {
			return nil, false
		}
		address = address<<bits | n
	}
	return binary.BigEndian.AppendUint32(nil, uint32(address)), true
}

// check returns an error that continues a sentence about the authority.
func (k constraints) check(n name) error {
	ofType := func(all []subtree) (bases [][]byte) {
		for _, t := range all {
			if t.Base.Tag == n.tag {
				bases = append(bases, t.Base.Bytes)
			}
		}
		return bases
	}
	permitted, excluded := ofType(k.Permitted), ofType(k.Excluded)
	if len(permitted)+len(excluded) == 0 {
		return nil
	}
	if !slices.Contains([]int{emailName, dnsName, directoryName, ipName}, n.tag) {
		return errors.New("has name constraints for an alternative name such as a UPN, and those are not supported; reissue the certificate without that name")
	}
	isPermitted := len(permitted) == 0 || slices.ContainsFunc(permitted, n.within(javaSpelling))
	// Another string type gives the same principal, so it must not evade an exclusion. An authority
	// for people may exclude all hosts with an empty base, and still issue CN=jane.
	within := n.within(anySpelling)
	isExcluded := slices.ContainsFunc(excluded, func(base []byte) bool { return within(base) && (len(base) > 0 || !n.implied) })
	if isPermitted && !isExcluded {
		return nil
	}
	text := n.String()
	if n.implied {
		text += ", which the subject implies without such an alternative name"
	}
	return fmt.Errorf("may not issue %s; use names within that authority's name constraints, or another authority", text)
}

// within returns a function that reports whether the name is in the subtree below a base. It reads
// the name only once.
func (n name) within(spelling func(namePart) string) func(base []byte) bool {
	switch n.tag {
	case directoryName:
		own, ok := components(n.value, spelling)
		return func(base []byte) bool {
			prefix, _ := components(base, spelling) // constraintsOf has checked it
			return ok && len(prefix) <= len(own) && slices.Equal(own[:len(prefix)], prefix)
		}
	case ipName:
		return func(base []byte) bool { // an address and a mask
			size := len(n.value)
			return len(base) == 2*size && net.IP(n.value).Mask(base[size:]).Equal(net.IP(base[:size]).Mask(base[size:]))
		}
	}
	own := strings.ToLower(string(n.value))
	return func(base []byte) bool {
		switch suffix := strings.ToLower(string(base)); {
		case suffix == "" || suffix[0] == '.':
			return strings.HasSuffix(own, suffix)
		case n.tag == emailName:
			return own == suffix || strings.HasSuffix(own, "@"+suffix)
		default:
			return own == suffix || strings.HasSuffix(own, "."+suffix)
		}
	}
}
