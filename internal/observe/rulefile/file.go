package rulefile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/highwater/highwater/internal/observe/jolokia"
)

// Version is a major version of jmx_exporter. They differ in the suffixes of names, and in what
// happens if two attributes get the same series.
type Version int

const (
	V0 Version = iota
	V1
)

// File is a parsed rule file. It is immutable.
type File struct {
	// Server contains the values below httpServer, by paths such as ssl.keyStore.filename.
	Server map[string]string
	// Problems describes the parts of the file that don't work. The others do.
	Problems []string

	version Version
	switches
	rules                                []*rule
	include, exclude                     []jolokia.Name
	includeAttributes, excludeAttributes map[string][]string // by canonical name
}

type switches struct {
	LowerNames    bool `yaml:"lowercaseOutputName"`
	LowerLabels   bool `yaml:"lowercaseOutputLabelNames"`
	InferCounters bool `yaml:"inferCounterTypeFromName"`
}

// document is the file's layout. A list that is missing is nil, and differs from an empty one.
type document struct {
	Switches          switches            `yaml:",inline"`
	Rules             []ruleText          `yaml:"rules"`
	Include           []string            `yaml:"includeObjectNames"`
	Whitelist         []string            `yaml:"whitelistObjectNames"`
	Exclude           []string            `yaml:"excludeObjectNames"`
	Blacklist         []string            `yaml:"blacklistObjectNames"`
	IncludeAttributes map[string][]string `yaml:"includeObjectNameAttributes"`
	ExcludeAttributes map[string][]string `yaml:"excludeObjectNameAttributes"`
	Server            yaml.Node           `yaml:"httpServer"`
	Customizers       []any               `yaml:"metricCustomizers"`
	OpenTelemetry     yaml.Node           `yaml:"openTelemetry"`
}

// Parse parses a file in YAML or JSON. An error never quotes a password.
func Parse(text []byte, v Version) (*File, error) {
	f := &File{Server: map[string]string{}, version: v}
	d, err := decode(text, f.Server)
	if err != nil {
		return nil, errors.New(strings.Join(strings.Fields(quoted.ReplaceAllString(err.Error(), "")), " "))
	}
	f.switches = d.Switches
	if len(d.Customizers) > 0 {
		f.Problems = append(f.Problems, "metricCustomizers is not supported")
	}
	if !d.OpenTelemetry.IsZero() {
		f.Problems = append(f.Problems, "openTelemetry is not supported")
	}
	if d.Rules == nil {
		d.Rules = []ruleText{{}}
	}
	for i, text := range d.Rules {
		r, err := newRule(text)
		if err != nil {
			return nil, fmt.Errorf("rule %d: %w", i+1, err)
		}
		if err := r.checkReferences(); err != nil { // the agent only fails once the rule matches
			f.Problems = append(f.Problems, fmt.Sprintf("rule %d: %v", i+1, err))
		}
		f.rules = append(f.rules, r)
	}
	var errs [4]error
	f.include, errs[0] = parseNames(d.Include, d.Whitelist, []string{"*:*"})
	f.exclude, errs[1] = parseNames(d.Exclude, d.Blacklist, []string{})
	f.includeAttributes, errs[2] = byCanonicalName(d.IncludeAttributes)
	f.excludeAttributes, errs[3] = byCanonicalName(d.ExcludeAttributes)
	if err := cmp.Or(errs[:]...); err != nil {
		return nil, err
	}
	return f, nil
}

// quoted matches the parts of the library's errors that come from the file.
var quoted = regexp.MustCompile("(?s)`.*`|'[^' ]{2,}'")

func decode(text []byte, server map[string]string) (d document, err error) {
	root, err := onlyDocument(text)
	if err != nil || root.IsZero() {
		return d, err
	}
	if err := checkPlaces(&root, ""); err != nil {
		return d, err
	}
	dropRepeatedKeys(&root)
	// Decoding all of it also refuses aliases that contain themselves, or expand too much.
	if err := cmp.Or(root.Decode(new(any)), root.Decode(&d)); err != nil {
		return d, err
	}
	return d, flatten(&d.Server, "", server)
}

// onlyDocument parses the one document that isn't empty. yaml.Unmarshal would ignore all but the
// first, and with them a password.
func onlyDocument(text []byte) (root yaml.Node, _ error) {
	for documents := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var next yaml.Node
		switch err := documents.Decode(&next); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return root, err
		case len(next.Content) == 0 || next.Content[0].ShortTag() == "!!null":
		case root.IsZero():
			root = next
		default:
			return root, fmt.Errorf("line %d: a second document begins; remove the --- before it", next.Content[0].Line)
		}
	}
}

// dropRepeatedKeys keeps the last value of each key, as Java's parser does. Go's refuses the file.
func dropRepeatedKeys(n *yaml.Node) {
	if n.Kind == yaml.MappingNode {
		seen := map[string]bool{}
		for i := len(n.Content) - 2; i >= 0; i -= 2 {
			key := n.Content[i].Value
			if seen[key] && key != "<<" {
				n.Content = slices.Delete(n.Content, i, i+2)
			}
			seen[key] = true
		}
	}
	for _, child := range n.Content {
		dropRepeatedKeys(child)
	}
}

// flatten adds the values below a node. An empty section gets the value "".
func flatten(n *yaml.Node, path string, to map[string]string) error {
	n = cmp.Or(n.Alias, n)
	if n.Kind == yaml.ScalarNode && path != "" {
		var value string
		err := n.Decode(&value)
		to[path] = value
		return err
	}
	var section map[string]yaml.Node
	err := n.Decode(&section)
	if len(section) == 0 && path != "" {
		to[path] = ""
	}
	for key, child := range section {
		err = cmp.Or(err, flatten(&child, strings.TrimPrefix(path+"."+key, "."), to))
	}
	return err
}

// parseNames parses the first list that isn't nil.
func parseNames(lists ...[]string) (names []jolokia.Name, _ error) {
	for _, text := range lists[slices.IndexFunc(lists, func(l []string) bool { return l != nil })] {
		n, err := jolokia.ParseName(cmp.Or(text, "*:*"))
		if err != nil {
			return nil, fmt.Errorf("object name %s: %w", text, err)
		}
		names = append(names, n)
	}
	return names, nil
}

func byCanonicalName(attributes map[string][]string) (map[string][]string, error) {
	out := map[string][]string{}
	for text, list := range attributes {
		n, err := parseNames([]string{text})
		if err != nil {
			return nil, err
		}
		out[n[0].Canonical()] = append(out[n[0].Canonical()], list...)
	}
	return out, nil
}

// selects reports whether the file's lists let an attribute reach the rules.
func (f *File) selects(name jolokia.Name, attribute string) bool {
	matches := func(pattern jolokia.Name) bool { return pattern.Matches(name) }
	return slices.ContainsFunc(f.include, matches) && !slices.ContainsFunc(f.exclude, matches) &&
		(len(f.includeAttributes) == 0 || slices.Contains(f.includeAttributes[name.Canonical()], attribute)) &&
		(len(f.excludeAttributes) == 0 || !slices.Contains(f.excludeAttributes[name.Canonical()], attribute))
}
