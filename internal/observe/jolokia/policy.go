package jolokia

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Policy is the content of a jolokia-access.xml. The zero value allows everything.
type Policy struct {
	// Names lists the hosts that the policy admits by name. Clients' names are not looked up, so
	// these admit nobody.
	Names []string

	sections          []string // that the file has; an empty one allows nothing
	networks          []netip.Prefix
	methods, commands []string
	origins           []string
	strictOrigins     bool
	allow, deny       []attributes
	hidden            []Name // from search and list
}

// attributes stands for some attributes of some MBeans.
type attributes struct {
	beans Name
	globs []string
}

type element struct {
	XMLName  xml.Name
	Text     string    `xml:",chardata"`
	Children []element `xml:",any"`
}

// ParsePolicy parses a policy. It refuses what it doesn't know, since that may be a restriction.
func ParsePolicy(r io.Reader) (p Policy, _ error) {
	var root element
	if err := xml.NewDecoder(r).Decode(&root); err != nil {
		return p, err
	}
	if root.XMLName.Local != "restrict" {
		return p, errors.New("the root element must be <restrict>")
	}
	for _, s := range root.Children {
		section := s.XMLName.Local
		if !slices.Contains(strings.Fields("remote http commands cors allow mbeans deny filter"), section) {
			return p, fmt.Errorf("<%s> is not supported", section)
		}
		p.sections = append(p.sections, section)
		for _, e := range s.Children {
			if err := p.add(section, e); err != nil {
				return p, fmt.Errorf("<%s> in <%s>: %w", e.XMLName.Local, section, err)
			}
		}
	}
	return p, nil
}

func (p *Policy) add(section string, e element) (err error) {
	text := strings.TrimSpace(e.Text)
	switch lower := strings.ToLower(text); section + " " + e.XMLName.Local {
	case "remote host":
		return p.addHost(strings.Trim(lower, "[]"))
	case "http method":
		p.methods = append(p.methods, lower)
	case "commands command":
		p.commands = append(p.commands, lower)
	case "cors allow-origin":
		p.origins = append(p.origins, lower)
	case "cors strict-checking":
		p.strictOrigins = true
	case "cors ignore-scheme":
	case "allow mbean", "mbeans mbean":
		a, err := parseAttributes(e)
		p.allow = append(slices.DeleteFunc(p.allow, a.sameName), a) // as in Jolokia, the last one wins
		return err
	case "deny mbean":
		a, err := parseAttributes(e)
		p.deny = append(p.deny, a) // unlike in Jolokia, a later entry lifts no denial
		return err
	case "filter mbean":
		n := Name{domain: text}
		if strings.Contains(text, ":") {
			n, err = ParseName(text)
		}
		n.more = true
		p.hidden = append(p.hidden, n)
	default:
		return errors.New("it is not supported")
	}
	return err
}

func (p *Policy) addHost(text string) error {
	host, bits, subnet := strings.Cut(text, "/")
	switch a, err := netip.ParseAddr(host); {
	case text == "localhost":
		return errors.Join(p.addHost("127.0.0.1"), p.addHost("::1"))
	case !subnet && err != nil:
		p.Names = append(p.Names, text)
		return nil
	case !subnet:
		bits = strconv.Itoa(a.BitLen())
	}
	if ones, size := net.IPMask(net.ParseIP(bits).To4()).Size(); size > 0 {
		bits = strconv.Itoa(ones)
	}
	network, err := netip.ParsePrefix(host + "/" + bits)
	p.networks = append(p.networks, network)
	return err
}

func (a attributes) sameName(b attributes) bool {
	return a.beans.more == b.beans.more && a.beans.Canonical() == b.beans.Canonical()
}

func parseAttributes(bean element) (a attributes, err error) {
	var name string
	for _, e := range bean.Children {
		switch tag, text := e.XMLName.Local, strings.TrimSpace(e.Text); {
		case tag == "name" && name == "":
			name = text
		case tag == "attribute" && strings.Contains(text, "*") && strings.ContainsAny(text, `.?+|\([{^$`):
			return a, fmt.Errorf("the attribute %s is a regular expression; use only *", text)
		case tag == "attribute":
			a.globs = append(a.globs, text)
		case tag != "operation":
			return a, fmt.Errorf("<%s> is repeated or not supported", tag)
		}
	}
	a.beans, err = ParseName(name)
	return a, err
}

// Empty reports whether the policy has no sections.
func (p *Policy) Empty() bool { return len(p.sections) == 0 }

func (p *Policy) has(section string) bool { return slices.Contains(p.sections, section) }

func (p *Policy) allows(command string) bool {
	return !p.has("commands") || slices.Contains(p.commands, command)
}

func forbidden(format string, args ...any) *failure {
	return &failure{"java.lang.SecurityException", fmt.Sprintf(format, args...), http.StatusForbidden}
}

// checkClient returns a failure if the policy refuses a whole HTTP request.
func (p *Policy) checkClient(r *http.Request) *failure {
	client, _ := netip.ParseAddrPort(r.RemoteAddr) // no network contains an invalid address
	from, origin := client.Addr().Unmap().WithZone(""), r.Header.Get("Origin")
	if origin == "" {
		origin = r.Referer()
	}
	switch {
	case p.has("remote") && !slices.ContainsFunc(p.networks, func(n netip.Prefix) bool { return n.Contains(from) }):
		return forbidden("the policy doesn't allow the client %s", from)
	case p.has("http") && !slices.Contains(p.methods, strings.ToLower(r.Method)):
		return forbidden("the policy doesn't allow the method %s", r.Method)
	case p.strictOrigins && (origin == "" || (len(p.origins) > 0 && !anyGlob(p.origins, origin))):
		return forbidden("the policy doesn't allow the origin %q", origin)
	}
	return nil
}

// mayRead reports whether an attribute may be read. deny has the exceptions if the command read is
// allowed, and allow if it isn't.
func (p *Policy) mayRead(bean Name, attribute string) bool {
	names := func(a attributes) bool { return a.beans.Matches(bean) && anyGlob(a.globs, attribute) }
	if p.allows("read") {
		return !slices.ContainsFunc(p.deny, names)
	}
	// Jolokia looks at one entry: that with the exact name, or else any that matches.
	if i := slices.IndexFunc(p.allow, func(a attributes) bool { return !a.beans.IsPattern() && a.beans.Matches(bean) }); i >= 0 {
		return names(p.allow[i])
	}
	return slices.ContainsFunc(p.allow, names)
}

func (p *Policy) hides(m *bean) bool {
	return slices.ContainsFunc(p.hidden, func(n Name) bool { return n.Matches(m.name) })
}

func anyGlob(patterns []string, s string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return glob(pattern, s) })
}
