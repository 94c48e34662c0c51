package server

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"
	"time"
)

// lookupTime limits how long HostName waits for the resolver.
const lookupTime = 10 * time.Second

// HostName returns the name under which other machines can probably reach this one. A listener
// without a host advertises it. It is the same as Java's canonical host name: HostName resolves the
// host's own name to an address, and that address back to a name. If the host's own name can't be
// resolved, it returns that name. If the address has no name, or one that doesn't resolve to the
// same address, it returns the address.
func HostName(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	name, err := os.Hostname()
	if err != nil {
		return "", err
	}
	addrs, err := net.DefaultResolver.LookupHost(ctx, name)
	if err != nil || len(addrs) == 0 {
		return name, nil
	}
	names, err := net.DefaultResolver.LookupAddr(ctx, addrs[0])
	if err != nil || len(names) == 0 {
		return addrs[0], nil
	}
	canonical := strings.TrimSuffix(names[0], ".")
	if back, err := net.DefaultResolver.LookupHost(ctx, canonical); err != nil || !slices.Contains(back, addrs[0]) {
		return addrs[0], nil
	}
	return canonical, nil
}
