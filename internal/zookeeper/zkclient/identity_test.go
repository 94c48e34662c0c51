package zkclient

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sasl"
)

// hosts maps names to an address, and addresses to a name.
type hosts map[string]string

var testDNS = hosts{"127.0.0.1": "zk1.test.", "zk1.test.": "127.0.0.1", "127.0.0.2": "zk1.test."}

func (h hosts) LookupNetIP(_ context.Context, _, name string) ([]netip.Addr, error) {
	address, err := netip.ParseAddr(h[name])
	return []netip.Addr{address}, err
}

func (h hosts) LookupAddr(_ context.Context, address string) ([]string, error) {
	return strings.Fields(h[address]), nil
}

// principals is Kerberos with a KDC that knows these hosts. Its token is the host.
type principals []string

func (principals) Name() string { return "GSSAPI" }

func (p principals) Authenticate(_ context.Context, host string) (sasl.Session, []byte, error) {
	if !slices.Contains(p, host) {
		return nil, nil, errors.New("unknown principal")
	}
	return nil, []byte(host), nil
}

func TestKerberosName(t *testing.T) {
	kdc := principals{"zk1.test", "alias", "127.0.0.1"}
	f := func(host, address, want string) {
		t.Helper()
		o, err := OptionsOf(propertiesOf("zookeeper.connect", host))
		if err != nil {
			t.Fatal(err)
		}
		id := identity{host, netip.MustParseAddr(address), testDNS}
		if _, got, err := id.authenticate(t.Context(), kdc, o.CanonicalHost); string(got) != want {
			t.Errorf("%s at %s: got %q, %v", host, address, got, err)
		}
	}
	f("alias", "127.0.0.1", "zk1.test")
	f("127.0.0.1", "127.0.0.1", "zk1.test")
	f("alias", "127.0.0.2", "alias") // the name doesn't lead back to the address
	f("alias", "127.0.0.3", "alias")

	t.Setenv("KAFKA_OPTS", "-Dzookeeper.sasl.client.canonicalize.hostname=false")
	f("alias", "127.0.0.1", "alias")
	f("127.0.0.1", "127.0.0.1", "zk1.test")

	t.Setenv("KAFKA_OPTS", "")
	kdc = principals{"alias"}
	f("alias", "127.0.0.1", "alias")
}
