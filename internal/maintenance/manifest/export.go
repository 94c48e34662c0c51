package manifest

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.yaml.in/yaml/v3"
)

// Export returns the resources of the topics and users with a prefix, which may be empty. The notes
// name what they can't express.
func Export(c *Cluster, prefix string) (text []byte, notes []string, err error) {
	x := &exporter{cluster: c, validName: regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`)}
	for _, name := range sortedKeys(c.Topics) {
		if strings.HasPrefix(name, prefix) && !isInternal(name) {
			x.topic(name, c.Topics[name])
		}
	}
	// A resource owns its twin too, so an export must have both names or none.
	chosen := map[string]bool{}
	for name := range c.Users { // in any order
		if hasPrefix(name, prefix) {
			chosen[withoutTLSPrefixes(name)] = true
		}
	}
	for _, name := range sortedKeys(c.Users) {
		if chosen[withoutTLSPrefixes(name)] {
			x.user(name, c.Users[name])
		}
	}
	if prefix == "" {
		x.notes = append(x.notes, slices.Sorted(slices.Values(c.Others))...)
	}
	return x.text.Bytes(), x.notes, x.err
}

func withoutTLSPrefixes(name string) string {
	for strings.HasPrefix(name, tlsPrefix) {
		name = name[len(tlsPrefix):]
	}
	return name
}

type exporter struct {
	cluster   *Cluster
	validName *regexp.Regexp // in Kubernetes
	text      bytes.Buffer
	notes     []string
	err       error
}

// fields is a mapping in the order of its keys and values. A value is a string, a *yaml.Node or
// fields. Empty fields are left out.
type fields []any

func (f fields) node() *yaml.Node {
	m := &yaml.Node{Kind: yaml.MappingNode}
	for pair := range slices.Chunk(f, 2) {
		var n *yaml.Node
		switch v := pair[1].(type) {
		case string:
			n = textNode(v)
		case *yaml.Node:
			n = v
		case fields:
			if len(v) == 0 {
				continue
			}
			n = v.node()
		}
		m.Content = append(m.Content, textNode(pair[0].(string)), n)
	}
	return m
}

// textNode quotes all but plain names, also those that only Kubernetes' YAML 1.1 would misread.
func textNode(s string) *yaml.Node {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_"
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
	isName := s != "" && strings.Contains(letters, s[:1]) && strings.Trim(s, letters+"0123456789.,-/") == ""
	if !isName || slices.Contains([]string{"y", "n", "yes", "no", "on", "off"}, strings.ToLower(s)) {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}

func plainNode(s string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: s} }

func (x *exporter) write(kind, name string, spec fields) {
	if x.text.Len() > 0 {
		x.text.WriteString("---\n")
	}
	e := yaml.NewEncoder(&x.text)
	e.SetIndent(2)
	if err := e.Encode(fields{"apiVersion", apiGroup + "/v1", "kind", kind, "metadata", fields{"name", name}, "spec", spec.node()}.node()); err != nil {
		x.err = fmt.Errorf("write %s %s: %w", kind, name, err)
	} else if err := e.Close(); err != nil {
		x.err = err
	}
}

func (x *exporter) topic(name string, t *LiveTopic) {
	var spec, configs fields
	resource := name
	if !x.validName.MatchString(name) {
		spec, resource = fields{"topicName", name}, resourceName(name)
	}
	spec = append(spec, "partitions", plainNode(strconv.Itoa(len(t.Replicas))))
	if factors := slices.Compact(slices.Clone(t.Replicas)); len(factors) == 1 {
		spec = append(spec, "replicas", plainNode(strconv.Itoa(factors[0])))
	} else {
		x.notes = append(x.notes, "the different numbers of replicas in topic "+name)
	}
	for _, key := range sortedKeys(t.Config) {
		value := t.Config[key]
		// Larger numbers lose digits in tools that read them as floats.
		n, err := strconv.ParseInt(value, 10, 53)
		switch {
		case x.cluster.ofRunningMove(t, key):
		case (err == nil && strconv.FormatInt(n, 10) == value) || value == "true" || value == "false":
			configs = append(configs, key, plainNode(value))
		default:
			configs = append(configs, key, value)
		}
	}
	x.write(topicKind, resource, append(spec, "config", configs))
}

// resourceName returns a name that Kubernetes accepts, and that no other topic gets.
func resourceName(topic string) string {
	plain := strings.Trim(strings.NewReplacer("_", "-", ".", "-").Replace(strings.ToLower(topic)), "-")
	sum := sha256.Sum256([]byte(topic))
	return strings.TrimPrefix(fmt.Sprintf("%.200s-%x", plain, sum[:4]), "-")
}

func (x *exporter) user(name string, u *LiveUser) {
	if !isUserName(name) || !utf8.ValidString(name) {
		x.notes = append(x.notes, fmt.Sprintf("the user %q", name))
		return
	}
	for _, what := range u.inexpressible() {
		x.notes = append(x.notes, fmt.Sprintf("of user %s, %s", name, what))
	}
	var spec, quotas fields
	if slices.Contains(u.Mechanisms, Scram512) {
		spec = fields{"authentication", fields{"type", "scram-sha-512"}}
	} else if subject, isTLS := strings.CutPrefix(name, tlsPrefix); isTLS && subject != "" {
		spec, name = fields{"authentication", fields{"type", "tls-external"}}, subject
	}
	if rules := aclRules(u.ACLs); len(rules.Content) > 0 {
		spec = append(spec, "authorization", fields{"type", "simple", "acls", rules})
	}
	for _, q := range quotaFields {
		if n, set := u.Quotas[q[1]]; set {
			quotas = append(quotas, q[0], plainNode(strconv.FormatFloat(n, 'f', -1, 64)))
		}
	}
	x.write(userKind, name, append(spec, "quotas", quotas))
}

// aclRules joins the ACLs that differ only in their operation.
func aclRules(acls []ACL) *yaml.Node {
	rules := &yaml.Node{Kind: yaml.SequenceNode}
	var operations *yaml.Node
	var last ACL
	for _, a := range sortedACLs(acls) {
		if !a.expressible() {
			continue
		}
		last.Operation = a.Operation
		if a != last {
			last, operations = a, &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
			resource := fields{"type", resourceNames[a.Type]}
			if a.Type != kmsg.ACLResourceTypeCluster {
				resource = append(resource, "name", a.Name)
			}
			if a.Prefix {
				resource = append(resource, "patternType", "prefix")
			}
			rule := fields{"resource", resource, "operations", operations}
			if a.Host != "*" {
				rule = append(rule, "host", a.Host)
			}
			if a.Deny {
				rule = append(rule, "type", "deny")
			}
			rules.Content = append(rules.Content, rule.node())
		}
		operations.Content = append(operations.Content, textNode(operationNames[a.Operation]))
	}
	return rules
}
