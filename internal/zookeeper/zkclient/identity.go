package zkclient

// This file identifies a server as ZooKeeper's own client does, which trusts DNS more than Kafka's
// clients do. The brokers' settings were written for that client.

import (
	"context"
	"crypto/x509"
	"net"
	"net/netip"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
)

type resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupAddr(ctx context.Context, address string) ([]string, error)
}

// identity is the server at the other end of a connection.
type identity struct {
	host    string // from zookeeper.connect; a name or an address
	address netip.Addr
	dns     resolver
}

func (c *Client) identityOf(conn net.Conn, server string) identity {
	host, _, _ := net.SplitHostPort(server)
	remote, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
	return identity{host, remote.Addr().Unmap().WithZone(""), c.dns}
}

// canonicalName returns the name of the server's address, if that name leads back to the address.
// Otherwise it returns the host.
func (id identity) canonicalName(ctx context.Context) string {
	names, _ := id.dns.LookupAddr(ctx, id.address.String()) // without an answer, the host stays
	if len(names) == 0 {
		return id.host
	}
	back, _ := id.dns.LookupNetIP(ctx, "ip", names[0])
	for _, address := range back {
		if address.Unmap() == id.address {
			return strings.TrimSuffix(names[0], ".")
		}
	}
	return id.host
}

// name returns the host if it is a name, and otherwise looks one up.
func (id identity) name(ctx context.Context) string {
	if _, err := netip.ParseAddr(id.host); err != nil {
		return id.host
	}
	return id.canonicalName(ctx)
}

// owns reports whether a certificate has the server's address or its name.
func (id identity) owns(ctx context.Context, cert *x509.Certificate, isFor, mayBeFor func(host string) bool) bool {
	onlySubject := len(cert.DNSNames)+len(cert.IPAddresses)+len(cert.URIs)+len(cert.EmailAddresses) == 0
	address := id.address.String()
	return isFor(address) || (onlySubject && cert.Subject.CommonName == address && mayBeFor(address)) || isFor(id.name(ctx))
}

// authenticate begins a login. Kerberos needs the host in the server's principal. If the KDC has no
// principal with the name from DNS, the host is tried as it was given.
func (id identity) authenticate(ctx context.Context, m sasl.Mechanism, canonical bool) (sasl.Session, []byte, error) {
	if m.Name() != "GSSAPI" {
		return m.Authenticate(ctx, id.host)
	}
	name := id.name
	if canonical {
		name = id.canonicalName
	}
	host := name(ctx)
	session, token, err := m.Authenticate(ctx, host)
	if err != nil && host != id.host {
		if session, token, givenErr := m.Authenticate(ctx, id.host); givenErr == nil {
			return session, token, nil
		}
	}
	return session, token, err
}
