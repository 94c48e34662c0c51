package tlstest

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"slices"
	"testing"
)

// Case is a chain of certificates with the verdicts of Kafka and Highwater. The tests of package
// tlsconf check Highwater's verdict, and those in test/security ask the real Kafka for the other.
type Case struct {
	Name    string
	Host    string // for a server's certificate, the host that the client asks for
	Trusted string // the trust store, as PEM
	Chain   tls.Certificate

	KafkaAccepts bool
	Refusal      string // a part of Highwater's error, or "" if it accepts the chain
}

type (
	change = func(*x509.Certificate)
	// spec describes a certificate.
	spec []change
)

// caseList collects cases. Each has its own root, so one trust store can serve them all.
type caseList struct {
	t   testing.TB
	all []*Case
}

// Cases returns the certificates on which Go's library and Java differ, and their neighbors.
func Cases(t testing.TB) []*Case {
	l := &caseList{t: t}
	l.subjects()
	l.commonNames()
	l.otherNames()
	l.trustedAuthorities()
	l.hosts()
	l.irregular()
	return l.all
}

func named(subject string, more ...change) spec { return append(spec{Subject(subject)}, more...) }

// add adds a chain that both accept. The first certificate is the root.
func (l *caseList) add(name string, specs ...spec) *Case { return l.addTrusting(1, name, specs...) }

// addTrusting is like add, but the first n certificates are in the trust store.
func (l *caseList) addTrusting(n int, name string, specs ...spec) *Case {
	c := &Case{Name: name, KafkaAccepts: true}
	var last *Pair
	for i, changes := range specs {
		plain := func(c *x509.Certificate) {
			c.IPAddresses, c.IsCA, c.BasicConstraintsValid = nil, i < len(specs)-1, true
		}
		last = last.Issue(l.t, fmt.Sprintf("authority %d of case %d", i, len(l.all)), slices.Concat(spec{plain}, changes)...)
		if i < n {
			c.Trusted += last.CertPEM
		}
		if i > 0 {
			c.Chain = tls.Certificate{PrivateKey: last.key, Certificate: slices.Insert(c.Chain.Certificate, 0, last.Cert.Raw)}
		}
	}
	l.all = append(l.all, c)
	return c
}

func (c *Case) bothRefuse(why string) { c.KafkaAccepts, c.Refusal = false, why }
func (c *Case) weRefuse(why string)   { c.Refusal = why }
func (c *Case) at(host string) *Case  { c.Host = host; return c }

const (
	notPermitted = "may not issue"
	shop         = "dir:O=Example/OU=Shop"
	ops          = "dir:O=Example/OU=Ops"
)

func (l *caseList) subjects() {
	for _, critical := range []bool{false, true} {
		f := func(subtree, subject string) *Case {
			return l.add(fmt.Sprintf("%s under %s, critical %t", subject, subtree, critical), nil, spec{Constraints(critical, subtree)}, named(subject))
		}
		f("+"+shop, "O=Example/OU=Shop/CN=orders")
		f("+"+shop, "O=Example/OU=Ops/CN=admin").bothRefuse(notPermitted)
		f("-"+ops, "O=Example/OU=Shop/CN=orders")
		f("-"+ops, "O=Example/OU=Ops/CN=admin").bothRefuse(notPermitted)
	}
	f := func(subject string, subtrees ...string) *Case {
		return l.add(fmt.Sprint(subject, " under ", subtrees), nil, spec{Constraints(false, subtrees...)}, named(subject))
	}
	f("O=Example/OU=Shop", "+"+shop)
	f("O=Example/OU=Ops/CN=admin", "+"+shop, "+"+ops)
	f("O=Example/OU=Ops/CN=admin", "+dir:O=Example", "-"+ops).bothRefuse(notPermitted)
	f("O=Example", "+"+shop).bothRefuse(notPermitted)
	f("OU=Shop/O=Example/CN=orders", "+"+shop).bothRefuse(notPermitted)
	f("O=Example/OU=Shopping/CN=orders", "+"+shop).bothRefuse(notPermitted)
	f("O=Example/OU=Shop+CN=admin", "+"+shop).bothRefuse(notPermitted)
	f("O=Example/CN=a+OU=b/CN=orders", "+dir:O=Example/OU=b+CN=a")
	f("O(printable)=EXAMPLE/OU= the  shop /CN=orders", "+dir:O=Example/OU=The Shop")
	f("O=Ko\u0308ln/CN=orders", "+dir:O=KÖLN")
	f("O=STRASSE/CN=orders", "+dir:O=Straße")
	f("DC(ia5)=test/CN=orders", "+dir:DC(ia5)=test")
	f("DC(ia5)=TEST/CN=orders", "+dir:DC(ia5)=test").bothRefuse(notPermitted)
	f("O=Example/OU(t61)=Shop/CN=orders", "+"+shop).bothRefuse(notPermitted)
	f("O=Example/OU(printable)=OPS/CN=admin", "-"+ops).bothRefuse(notPermitted)
	f("O=Example/OU(t61)=Ops/CN=admin", "-"+ops).weRefuse(notPermitted) // the principal is the same

	limited, orders := named("CN=Shop CA", Constraints(false, "+"+shop)), named("O=Example/OU=Shop/CN=orders")
	l.add("two levels", nil, limited, named("O=Example/OU=Shop/CN=Team CA"), orders)
	l.add("an authority outside", nil, limited, named("CN=Team CA"), orders).bothRefuse(notPermitted)
	l.add("an authority with a new key", nil, limited, named("CN=Shop CA"), orders)
	l.add("a client with the name of its authority", nil, limited, named("CN=Shop CA")).bothRefuse(notPermitted)
	l.add("an authority that permits more than it may", nil, limited, named("O=Example/OU=Shop/CN=Team CA", Constraints(false, "+"+ops)),
		named("O=Example/OU=Ops/CN=admin")).bothRefuse(notPermitted)
}

func (l *caseList) commonNames() {
	f := func(subtree, subject string, names ...string) *Case {
		leaf := named(subject)
		if names != nil {
			leaf = append(leaf, altNames(false, names...))
		}
		return l.add(fmt.Sprint(subject, names, " under ", subtree), nil, spec{Constraints(true, subtree)}, leaf)
	}
	const domain, network = "dns:shop.example.test", "ip:10.0.0.0/255.0.0.0"
	f("+"+domain, "CN=App.Shop.example.test")
	f("+"+domain, "CN=shop.example.test")
	f("+"+domain, "CN=broker1.ops.example.test").bothRefuse(notPermitted)
	f("+"+domain, "CN=workshop.example.test").bothRefuse(notPermitted)
	f("+"+domain, "CN=admin").bothRefuse(notPermitted)
	f("+"+domain, "CN(t61)=admin").bothRefuse(notPermitted)
	f("+"+domain, "CN=admin", "email:a@example.test").bothRefuse(notPermitted)
	f("+"+domain, "CN=app.shop.example.test/CN=admin").bothRefuse(notPermitted)
	f("+"+domain, "CN=app.shop.example.test", "dns:ops.example.test").bothRefuse("is not permitted")
	f("-"+domain, "CN=app.shop.example.test").bothRefuse(notPermitted)
	f("-"+domain, "CN=orders")
	// A constraint on hosts says nothing about these.
	f("+"+domain, "CN=admin", "dns:app.shop.example.test")
	f("+"+domain, "CN=Users/CN=app.shop.example.test")
	f("+"+domain, "CN=Jane Doe")
	f("+"+domain, "CN=svc_orders")
	f("+"+domain, "CN=*.example.test")
	f("+"+domain, "CN=192.0.2.1")
	f("+"+domain, "O=Example")
	// Java takes a number for a short form of an address.
	f("+"+domain, "CN=100234")
	f("+"+domain, "CN=12.34")
	f("+"+domain, "CN=4294967296").bothRefuse(notPermitted)
	f("+"+domain, "CN=256.1").bothRefuse(notPermitted)
	f("+"+network, "CN=10.258")
	f("+"+network, "CN=12.34").bothRefuse(notPermitted)
	f("+"+network, "CN=100234") // but no constraint binds one without a dot

	f("+"+network, "CN=10.1.2.3")
	f("+"+network, "CN=192.0.2.1").bothRefuse(notPermitted)
	f("+"+network, "CN=2001:db8::1").bothRefuse(notPermitted)
	f("+"+network, "CN=192.0.2.1", "ip:10.1.2.3")
	f("+"+network, "CN=orders")
	f("-"+network, "CN=10.1.2.3").bothRefuse(notPermitted)

	f("+email:example.test", "E(ia5)=jane@Example.test/CN=jane")
	f("+email:example.test", "E(ia5)=jane@ops.example.test/CN=jane").bothRefuse(notPermitted)
	f("+email:example.test", "E(ia5)=jane@other.test/CN=jane", "dns:example.test")
	f("+email:.example.test", "E(ia5)=jane@ops.example.test/CN=jane")
	f("-email:example.test", "E(ia5)=jane@ops.example.test/CN=jane")
	f("-email:jane@example.test", "E(ia5)=jane@example.test/CN=jane").bothRefuse(notPermitted)
	f("-email:jane@example.test", "E(ia5)=mary-jane@example.test/CN=jane")
}

func (l *caseList) otherNames() {
	f := func(subtree, name string) *Case {
		return l.add(name+" under "+subtree, nil, spec{Constraints(true, subtree)}, named("O=Example/OU=Shop/CN=the orders", altNames(false, name)))
	}
	f("+"+shop, shop+"/CN=orders")
	f("+"+shop, ops).bothRefuse(notPermitted)
	f("+"+shop, "upn:orders@example.test")
	f("+dns:example.test", "uri:urn:uuid:f81d4fae-7dec-11d0-a765-00a0c91e6bf6")
	f("+dns:example.test", "uri:tag:microsoft.com,2022-09-14:sid:S-1-5-21-1")
	f("+uri:.example.test", "uri:spiffe://shop.example.test/orders")
	f("+uri:.example.test", "uri:spiffe://other.test/orders").bothRefuse("is not permitted")
	f("+uri:.example.test", "uri:urn:uuid:f81d4fae-7dec-11d0-a765-00a0c91e6bf6").bothRefuse("URI with empty host")
	f("+upn:@example.test", "dns:example.test")
	f("+upn:@example.test", "upn:orders@example.test").bothRefuse("are not supported")
	f("-upn:@example.test", "upn:orders@example.test").bothRefuse("are not supported")

	withDistance := func(distance ...byte) spec {
		return spec{Extension(asn1.ObjectIdentifier{2, 5, 29, 30}, true, element(sequence, element(0xa0, element(sequence, generalName("dir:O=Example"), distance))))}
	}
	l.add("a minimum distance of 0", nil, withDistance(0x80, 1, 0), named("O=Example/CN=orders"))
	l.add("a maximum distance", nil, withDistance(0x81, 1, 0), named("O=Example/CN=orders")).bothRefuse("minimum or maximum")
}

// Java ignores the constraints of an authority that is in the trust store.
func (l *caseList) trustedAuthorities() {
	orders, admin := named("O=Example/OU=Shop/CN=orders"), named("O=Example/OU=Ops/CN=admin")
	critical, lax, domain := spec{Constraints(true, "+"+shop)}, spec{Constraints(false, "+"+shop)}, spec{Constraints(true, "+dns:shop.example.test")}
	l.add("inside a root's critical constraint", critical, orders)
	l.add("outside a root's critical constraint", critical, admin).weRefuse(notPermitted)
	l.add("excluded by a root's critical constraint", spec{Constraints(true, "-"+ops)}, nil, admin).weRefuse(notPermitted)
	l.add("outside a root's other constraint", lax, admin)
	l.add("a user under a root for a domain", domain, orders)
	l.add("a user under a root for subjects and a domain", spec{Constraints(true, "+"+shop, "+dns:shop.example.test")}, orders)
	l.add("an alternative name outside a root's domain", domain, named("CN=a", altNames(false, "dns:ops.example.test"))).weRefuse("is not permitted")
	l.addTrusting(2, "outside a trusted intermediate's constraint", nil, lax, admin)
	l.addTrusting(2, "outside a trusted intermediate's critical constraint", nil, critical, admin).weRefuse(notPermitted)
	l.add("a common name outside a root's domain", domain, named("CN=b.ops.example.test")).at("b.ops.example.test")
	l.add("a common name outside a root for subjects and a domain", spec{Constraints(true, "+"+shop, "+dns:shop.example.test")},
		named("O=Example/OU=Shop/CN=b.ops.example.test")).at("b.ops.example.test").weRefuse(notPermitted)
}

func (l *caseList) hosts() {
	f := func(subtree, host string, leaf spec) *Case {
		return l.add(fmt.Sprintf("server %d for %s under %s", len(l.all), host, subtree), nil, spec{Constraints(true, subtree)}, leaf).at(host)
	}
	const domain, inside, outside = "+dns:shop.example.test", "b.shop.example.test", "b.ops.example.test"
	f(domain, inside, named("CN="+inside))
	f(domain, inside, named("CN=*.shop.example.test"))
	f(domain, inside, named("CN=broker", altNames(false, "dns:"+inside)))
	f(domain, "127.0.0.1", named("CN=*.example.test", altNames(false, "ip:127.0.0.1")))
	f(domain, outside, named("CN="+outside)).bothRefuse(notPermitted)
	f("-dns:ops.example.test", outside, named("CN="+outside)).bothRefuse(notPermitted)
	f("+"+shop, inside, named("O=Example/OU=Shop/CN="+inside))
	f("+"+shop, inside, named("O=Example/OU=Ops/CN="+inside)).bothRefuse(notPermitted)
	// With a wildcard, an authority could otherwise pose as any host.
	f(domain, outside, named("CN=*.ops.example.test")).weRefuse(notPermitted)
	f("-dns:"+outside, outside, named("CN=broker", altNames(false, "dns:b*.ops.example.test"))).weRefuse(notPermitted)
}

func (l *caseList) irregular() {
	orders := named("CN=orders")
	l.add("a critical alternative name with only a UPN", nil, named("CN=orders", altNames(true, "upn:orders@example.test")))

	// Package x509 takes the issuer's name from its certificate.
	respelled := func(name, subject, asIssuer string, intermediate bool) *Case {
		c := l.add(name, nil, orders)
		var root *Pair
		if intermediate {
			root = Authority(l.t, name)
		}
		issuer := root.Issue(l.t, "", Subject(subject), IsAuthority)
		leaf := issuer.Respelled(asIssuer).Issue(l.t, "orders")
		c.Trusted, c.Chain = issuer.CertPEM, tls.Certificate{PrivateKey: leaf.key, Certificate: [][]byte{leaf.Cert.Raw}}
		if intermediate {
			c.Trusted, c.Chain.Certificate = root.CertPEM, append(c.Chain.Certificate, issuer.Cert.Raw)
		}
		return c
	}
	respelled("a root's name in another string type", "CN=Root A", "CN(printable)=Root A", false)
	respelled("a root's name in another case", "CN=Root B", "CN=ROOT  b", false).at("127.0.0.1")
	respelled("an intermediate's name in another string type", "CN(printable)=Issuing", "CN=Issuing", true)
	respelled("a root's name in an old string type", "CN=Root C", "CN(t61)=Root C", false).bothRefuse("spells the name of its issuer")
	respelled("another root's name", "CN=Root D", "CN=Root E", false).bothRefuse("add its issuer")

	// Package tls parses a peer's certificates itself, so no copy can help.
	const printable = "as UTF8String"
	l.add("_ in a PrintableString", nil, named("CN(printable)=svc_orders")).weRefuse(printable)
	l.add("@ in a server's PrintableString", nil, named("O(printable)=a@b/CN=b.shop.example.test")).at("b.shop.example.test").weRefuse("invalid PrintableString")
	l.add("_ in a root's PrintableString", named("CN(printable)=Corp_CA"), orders).weRefuse(printable)
	below := l.addTrusting(2, "a trusted intermediate of such a root", named("CN(printable)=Other_CA"), nil, orders)
	below.Chain.Certificate = below.Chain.Certificate[:1]
	l.add("a URI with a blank", nil, named("CN=orders", altNames(false, "uri:spiffe://the shop/orders"))).weRefuse("cannot parse URI")

	// These limits are in the certificates for a reason.
	noIntermediates := func(c *x509.Certificate) { c.MaxPathLenZero = true }
	unknown := Extension(asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 32473, 1}, true, asn1.NullBytes)
	l.add("a root's path length", spec{noIntermediates}, nil, orders).weRefuse("allows at most 0 authorities below it")
	l.add("an intermediate's path length", nil, spec{noIntermediates}, nil, orders).bothRefuse("allows at most 0 authorities below it")
	l.add("a root with an unknown critical extension", spec{unknown}, orders).weRefuse("critical extension 1.3.6.1.4.1.32473.1")
	l.add("an intermediate with an unknown critical extension", nil, spec{unknown}, orders).bothRefuse("critical extension 1.3.6.1.4.1.32473.1")
	l.add("a client with an unknown critical extension", nil, named("CN=orders", unknown)).bothRefuse("critical extension 1.3.6.1.4.1.32473.1")
	noAuthority := func(c *x509.Certificate) { c.IsCA = false }
	mayNotSign := func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageDigitalSignature }
	l.add("a root that is no authority", spec{noAuthority}, orders).bothRefuse("is not marked as an authority")
	l.add("an intermediate that is no authority", nil, spec{noAuthority}, orders).bothRefuse("is not marked as an authority")
	l.add("a root that may not sign", spec{mayNotSign}, orders).bothRefuse("lacks the key usage keyCertSign")
	l.add("an intermediate that may not sign", nil, spec{mayNotSign}, orders).bothRefuse("lacks the key usage keyCertSign")
}
