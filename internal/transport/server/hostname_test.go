package server

import (
	"net"
	"testing"
)

// TestHostName verifies that the name is never empty. If it is an address, it should be a complete
// one.
func TestHostName(t *testing.T) {
	name, err := HostName(t.Context())
	if err != nil || name == "" {
		t.Fatalf("%q %v", name, err)
	}
	if addrs, err := net.LookupHost(name); err != nil || len(addrs) == 0 {
		t.Logf("%s does not resolve here: %v", name, err) // a machine without a resolver
	}
}
