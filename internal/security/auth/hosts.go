package auth

import (
	"net/netip"
	"regexp"
	"strings"
)

var leadingZeros = regexp.MustCompile(`\b0+([0-9a-f])`)

// ParseHosts returns the addresses that the host of an ACL stands for: one address, or a range in
// CIDR notation. For any other text the result is invalid and contains no address.
//
// Kafka compares single addresses as text, so "0:0:0:0:0:0:0:1" matches a client, but "::1"
// doesn't. The same applies here. Otherwise an ACL could allow more after a migration than before.
func ParseHosts(host string) netip.Prefix {
	if strings.Contains(host, "/") {
		p, _ := netip.ParsePrefix(leadingZeros.ReplaceAllString(host, "$1")) // Java accepts 010.0.0.0/8
		return p
	}
	a, err := netip.ParseAddr(host)
	if err != nil || (a.Is6() && leadingZeros.ReplaceAllString(a.StringExpanded(), "$1") != host) {
		return netip.Prefix{}
	}
	return netip.PrefixFrom(a, a.BitLen())
}
