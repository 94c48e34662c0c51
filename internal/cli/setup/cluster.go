package setup

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/kafka"
)

// cluster is the content of cluster.json. It never forgets a host, so no id is given twice.
type cluster struct {
	ID string `json:"id"`
	// Founder is the only host that may begin the cluster.
	Founder string `json:"founder"`
	// Replicas follows from the brokers of the first run. Later hosts get the same value, because
	// the nodes' files must agree.
	Replicas int    `json:"replicas"`
	Hosts    []host `json:"hosts"`
}

type host struct {
	Name       string `json:"name"` // as it was first written; also the name of its folder
	ID         int32  `json:"id"`
	Rack       string `json:"rack,omitempty"`
	Controller bool   `json:"controller"`
	Broker     bool   `json:"broker"`
}

// The first ids of brokers and of dedicated controllers, as in the manual's examples.
const (
	firstBroker     = 1
	firstController = 101
)

const (
	clientPort     = "9092"
	controllerPort = "9093"
	internalPort   = "9094"
	metricsPort    = "9404"
)

// parseHosts reads the values of --controllers and --brokers. The hosts have no ids yet.
func parseHosts(controllers, brokers []string) (hosts []host, founder string, err error) {
	for _, list := range []struct {
		option string
		values []string
		broker bool
	}{{"--brokers", brokers, true}, {"--controllers", controllers, false}} {
		if len(list.values) == 0 {
			continue
		}
		for item := range strings.SplitSeq(strings.Join(list.values, ","), ",") {
			h, err := parseHost(item)
			if err != nil {
				return nil, "", fmt.Errorf("%s: %w", list.option, err)
			}
			i := indexOf(hosts, h.Name)
			if i < 0 {
				i, hosts = len(hosts), append(hosts, h)
			}
			same := &hosts[i]
			switch {
			case same.Controller || (same.Broker && list.broker):
				return nil, "", fmt.Errorf("%s names %s twice", list.option, h.Name)
			case h.Rack != "" && same.Rack != "" && h.Rack != same.Rack:
				return nil, "", fmt.Errorf("%s has two racks, %q and %q", h.Name, same.Rack, h.Rack)
			case h.Rack != "":
				same.Rack = h.Rack
			}
			if list.broker {
				same.Broker = true
			} else {
				same.Controller, founder = true, same.Name
			}
		}
	}
	return hosts, founder, nil
}

func parseHost(item string) (host, error) {
	name, rack, hasRack := strings.Cut(item, "@")
	h := host{Name: strings.TrimSpace(name), Rack: strings.TrimSpace(rack)}
	if strings.HasPrefix(h.Name, "[") && strings.HasSuffix(h.Name, "]") {
		h.Name = h.Name[1 : len(h.Name)-1]
	}
	if hasRack && (h.Rack == "" || !utf8.ValidString(h.Rack) || strings.ContainsFunc(h.Rack, unicode.IsControl)) {
		return h, fmt.Errorf("%q: after @, write a rack without control characters", item)
	}
	return h, checkName(h.Name)
}

// hostName matches the names that a certificate can have, and that Java's clients accept.
var hostName = regexp.MustCompile(`^([a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?\.)*[a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?$`)

// maxName is DNS's limit, less room for the endings of the files that are named after a host.
const maxName = 240

// checkName also makes sure that the name is safe in a path, a URL and a properties file.
func checkName(name string) error {
	if ip, err := netip.ParseAddr(name); err == nil {
		if ip.Zone() != "" || ip.IsUnspecified() || ip.IsMulticast() || ip.Is4In6() {
			return fmt.Errorf("%q is no address at which others can reach a host", name)
		}
		return nil
	}
	lastLabel := name[strings.LastIndexByte(name, '.')+1:] // without a letter, it is a mistyped address
	switch {
	case len(name) > maxName || !hostName.MatchString(name) || !strings.ContainsFunc(lastLabel, unicode.IsLetter):
		return fmt.Errorf("%q is no host; write an IP address, or a name of ASCII letters, digits, hyphens and dots, without a port", name)
	case slices.Contains(reservedNames, strings.ToLower(name)):
		return fmt.Errorf("the cluster's directory needs the name %s for itself; write the host's full name or its address", name)
	}
	return nil
}

// indexOf finds a host, however its name or address is spelled.
func indexOf(hosts []host, name string) int {
	ip, err := netip.ParseAddr(name)
	return slices.IndexFunc(hosts, func(h host) bool {
		other, _ := netip.ParseAddr(h.Name) // a name gives the zero address
		return strings.EqualFold(h.Name, name) || (err == nil && ip == other)
	})
}

// newCluster returns the cluster of a first run.
func newCluster(id, founder string, hosts []host) (cluster, error) {
	c := cluster{ID: id, Founder: founder, Replicas: replicasFor(hosts)}
	if founder == "" || c.Replicas == 0 {
		return c, errors.New("a new cluster needs --controllers and --brokers; to change a cluster, give --out its directory")
	}
	return c.with(hosts)
}

// with returns the cluster with more hosts. Those that it has already must stay as they are.
func (c cluster) with(hosts []host) (cluster, error) {
	c.Hosts = slices.Clone(c.Hosts)
	for _, h := range hosts {
		i := indexOf(c.Hosts, h.Name)
		if i < 0 {
			h.ID = c.freeID(h)
			c.Hosts = append(c.Hosts, h)
			continue
		}
		switch old := c.Hosts[i]; {
		case (h.Broker && !old.Broker) || (h.Controller && !old.Controller):
			return c, fmt.Errorf("%s is a %s, and init changes no host; add another host for the new role", old.Name, old.roles(" and "))
		case h.Rack != "" && h.Rack != old.Rack:
			return c, fmt.Errorf("%s has the rack %q, and init changes no host; edit broker.rack in its folder, and its rack in %s", old.Name, old.Rack, clusterFile)
		}
	}
	return c, c.check()
}

func (c cluster) freeID(h host) int32 {
	id := int32(firstController)
	if h.Broker {
		id = firstBroker
	}
	for slices.ContainsFunc(c.Hosts, func(other host) bool { return other.ID == id }) {
		id++
	}
	return id
}

// check also guards against a cluster.json that somebody has edited.
func (c cluster) check() error {
	if _, err := kafka.ParseUUID(c.ID); err != nil || c.Replicas < 1 || indexOf(c.Hosts, c.Founder) < 0 {
		return errors.New("the cluster's id, founder or replicas are missing or wrong")
	}
	var withRack, withoutRack string
	for i, h := range c.Hosts {
		if err := checkName(h.Name); err != nil {
			return err
		}
		ip, _ := netip.ParseAddr(h.Name) // a name gives the zero address
		switch {
		case slices.ContainsFunc(c.Hosts[:i], func(other host) bool { return other.ID == h.ID }):
			return fmt.Errorf("two hosts have the id %d", h.ID)
		case ip.IsLoopback() || strings.EqualFold(h.Name, "localhost"):
			return fmt.Errorf("other hosts can't reach %s; for a cluster that only this machine uses, run highwater dev", h.Name)
		case h.Broker && h.Rack != "":
			withRack = h.Name
		case h.Broker:
			withoutRack = h.Name
		}
	}
	if withRack != "" && withoutRack != "" {
		return fmt.Errorf("the broker %s has a rack, but %s has none; give one to all brokers, as HOST@RACK, or to none", withRack, withoutRack)
	}
	return nil
}

// replicasFor returns the number of replicas that the brokers among some hosts allow.
func replicasFor(hosts []host) (n int) {
	for _, h := range hosts {
		if h.Broker {
			n++
		}
	}
	return min(n, 3)
}

// inSync returns the minimum of replicas in sync that lets writes go on without one broker.
func inSync(replicas int) int { return max(replicas-1, 1) }

// addresses lists a port of the hosts that have a role.
func (c cluster) addresses(port string, hasRole func(host) bool) (list []string) {
	for _, h := range c.Hosts {
		if hasRole(h) {
			list = append(list, h.address(port))
		}
	}
	return list
}

func (c cluster) controllers() string {
	return strings.Join(c.addresses(controllerPort, func(h host) bool { return h.Controller }), ",")
}

// servers returns up to three brokers, which is enough for a client to find the others.
func (c cluster) servers() string {
	list := c.addresses(clientPort, func(h host) bool { return h.Broker })
	return strings.Join(list[:min(len(list), 3)], ",")
}

// subject is the common name of all nodes. It has the cluster's id, so that other certificates of a
// company's authority don't make a super user.
func (c cluster) subject() string { return "node-" + c.ID }

func (h host) address(port string) string { return net.JoinHostPort(h.Name, port) }

func (h host) roles(separator string) string {
	switch {
	case h.Broker && h.Controller:
		return "broker" + separator + "controller"
	case h.Broker:
		return "broker"
	}
	return "controller"
}

// identity is the content of node.json in a host's folder.
type identity struct {
	ClusterID string `json:"clusterId"`
	Host      string `json:"host"`
	Founder   bool   `json:"founder"`
	// Witnesses has all other hosts, in the founder's folder. See decide.go.
	Witnesses []string `json:"witnesses,omitempty"`
}

func (c cluster) identityOf(h host) identity {
	id := identity{ClusterID: c.ID, Host: h.Name, Founder: h.Name == c.Founder}
	for _, other := range c.Hosts {
		if id.Founder && other != h {
			id.Witnesses = append(id.Witnesses, other.Name)
		}
	}
	return id
}
