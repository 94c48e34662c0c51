package console

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/security/auth"
)

// Target is the Kafka listener through which the console reaches the brokers. With only Listener
// and Seeds, it is a listener without TLS and logins.
type Target struct {
	Listener string
	Seeds    []string
	// NoAuthorizer is set if the brokers' config is at hand, and names none. A question about ACLs
	// would then only count as an error of the console.
	NoAuthorizer bool

	protocol    string
	mechanisms  []string // those that the console can use
	certificate bool     // users show a certificate
	security    func(key string) string
	// direct maps this node's advertised address to its socket. In a container, the former often
	// works only from outside.
	direct     map[string]string
	names      []string // this node's advertised hosts
	acls       iter.Seq[*metadata.ACL]
	superUsers []string  // in this node's file
	role       pair.Role // of the cluster
	partitions int       // in this node's image

	betweenBrokers bool
	// guesses has all listeners to choose from, if they are another node's. This node's settings
	// for them may be wrong.
	guesses []*Target
}

// protocols has the names of the protocols in a broker's registration, by number.
var protocols = []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

// mechanisms lists what a form can log in with, the best first.
var mechanisms = []string{"SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", "OAUTHBEARER"}

func (t *Target) needsLogin() bool { return config.UsesSASL(t.protocol) || t.certificate }

// TargetOf chooses a listener from the brokers' registrations. bound returns the socket's address
// of one of this node's listeners.
func TargetOf(c *config.Broker, image *metadata.Image, bound func(listener string) string) (*Target, error) {
	self := image.Broker(kafka.BrokerID(c.NodeID))
	brokers := slices.SortedStableFunc(image.Brokers(), func(a, b *metadata.Broker) int {
		return cmp.Or(first(a == self, b == self), first(!a.Fenced, !b.Fenced))
	})
	if len(brokers) == 0 || len(brokers[0].Endpoints) == 0 {
		return nil, errors.New("this node knows no broker yet; the console needs one")
	}
	var candidates []*Target
	for _, e := range brokers[0].Endpoints {
		if want := c.HighwaterConsoleListenerName(); want == "" || strings.EqualFold(want, e.Name) {
			candidates = append(candidates, describeListener(c, e))
		}
	}
	if len(candidates) == 0 {
		return nil, fmt.Errorf("highwater.console.listener.name: broker %d advertises no listener %s", brokers[0].ID, c.HighwaterConsoleListenerName())
	}
	for _, t := range candidates {
		t.acls, t.betweenBrokers = image.ACLs(), t.Listener == c.InterBrokerListener
		t.role, t.partitions = pair.Of(image).Role, image.NumPartitions()
		t.NoAuthorizer = brokers[0] == self && c.AuthorizerClassName() == ""
		t.addBrokers(brokers, self, bound)
	}
	t := best(candidates)
	if brokers[0] != self {
		t.guesses = candidates
	}
	return t, nil
}

// best returns the most protected listener.
func best(candidates []*Target) *Target {
	return slices.MinFunc(candidates, func(a, b *Target) int {
		// Users have their logins for the clients' listener. Without logins, all listeners give the
		// same rights, and the one between brokers is sure to be reachable.
		suits := func(t *Target) bool { return t.betweenBrokers != t.needsLogin() }
		return cmp.Or(first(a.needsLogin(), b.needsLogin()), first(suits(a), suits(b)),
			first(len(a.mechanisms) > 0, len(b.mechanisms) > 0), first(config.UsesTLS(a.protocol), config.UsesTLS(b.protocol)))
	})
}

func (t *Target) addBrokers(brokers []*metadata.Broker, self *metadata.Broker, bound func(listener string) string) {
	for _, b := range brokers {
		for _, e := range b.Endpoints {
			if b == self {
				t.names = append(t.names, e.Host)
			}
			if e.Name != t.Listener || len(t.Seeds) == 2 { // seeds share a timeout
				continue
			}
			addr := client.JoinAddress(e.Host, int32(e.Port))
			t.Seeds = append(t.Seeds, addr)
			if socket, err := netip.ParseAddrPort(bound(e.Name)); err == nil && b == self {
				if socket.Addr().IsUnspecified() {
					socket = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), socket.Port())
				}
				t.direct = map[string]string{addr: socket.String()}
			}
		}
	}
}

// first sorts true before false.
func first(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

func describeListener(c *config.Broker, e metadata.Endpoint) *Target {
	t := &Target{Listener: e.Name, security: c.Security(e.Name, ""), superUsers: c.SuperUsers()}
	t.protocol = protocols[min(max(int(e.Protocol), 0), len(protocols)-1)]
	clientAuth := strings.ToLower(t.security("ssl.client.auth"))
	t.certificate = (config.UsesTLS(t.protocol) && clientAuth == "required") || (t.protocol == "SSL" && clientAuth == "requested")
	if config.UsesSASL(t.protocol) {
		enabled, _ := c.ForListener(e.Name, "sasl.enabled.mechanisms")
		t.mechanisms = slices.DeleteFunc(slices.Clone(mechanisms), func(m string) bool {
			return c.IsBroker && !slices.Contains(enabled.List, m) // a controller doesn't know them
		})
	}
	return t
}

// checkACLHosts returns an error if an ACL might give a user more at this node's addresses, from
// which the console connects, than at the browser's. The browser may be anywhere, because a request
// may have come through a proxy. An empty principal may be anybody.
func (t *Target) checkACLHosts(principal string, own func() []netip.Addr) error {
	if t.acls == nil || slices.Contains(t.superUsers, principal) {
		return nil
	}
	for a := range t.acls {
		if a.Host == "*" || (principal != "" && a.Principal != principal && a.Principal != "User:*") {
			continue
		}
		hosts := auth.ParseHosts(a.Host)
		allows := a.Permission == int8(kmsg.ACLPermissionTypeAllow)
		if hosts.IsValid() && slices.ContainsFunc(own(), func(here netip.Addr) bool { return hosts.Contains(here) == allows }) {
			return refuse(http.StatusForbidden, "an ACL may give this user more rights from this node's address than from yours. "+
				"The console connects from this node, so it can't act for you; use the command-line tools")
		}
	}
	return nil
}

// ownAddresses returns the addresses of this machine.
func ownAddresses() []netip.Addr {
	own := []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	addrs, _ := net.InterfaceAddrs() // without them, loopback remains
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own = append(own, p.Addr().Unmap())
		}
	}
	return own
}
