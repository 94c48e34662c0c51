package manifest

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// reader walks the YAML of one file. After an error it goes on with zero values, so that one run
// shows all mistakes. Messages repeat no value that could be a password.
type reader struct {
	*Files
	path string
	// budget counts the nodes that may still be visited. Aliases can multiply them, or form a loop.
	budget int
}

// value is a node without its alias. The zero value stands for a field that is missing or null.
type value struct {
	*yaml.Node
	name string // spec.config, for messages
}

// maxDepth bounds merges within merges, and lists within lists.
const maxDepth = 32

func (r *reader) place(v value) Place { return Place{r.path, v.Line} }

func (r *reader) fail(v value, format string, args ...any) {
	if r.budget >= 0 {
		r.Errors = append(r.Errors, r.place(v).Errorf(format, args...))
	}
}

func (r *reader) resolve(n *yaml.Node, name string, depth int) value {
	if r.budget == 0 || depth > maxDepth {
		r.fail(value{n, name}, "the aliases here refer to themselves, or repeat too much; write the values out")
		r.budget = 0
	}
	r.budget--
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if r.budget < 0 || n.ShortTag() == "!!null" {
		return value{}
	}
	return value{n, name}
}

// mapping has the fields of a value, without those that are null.
type mapping struct {
	value
	fields map[string]value
	keys   map[string]*yaml.Node
}

// mapping also follows the merge key <<, whose fields give way to the mapping's own.
func (r *reader) mapping(v value) mapping { return r.merged(v, 0) }

func (r *reader) merged(v value, depth int) mapping {
	m := mapping{v, map[string]value{}, map[string]*yaml.Node{}}
	if v.Node == nil {
		return m
	}
	if v.Kind != yaml.MappingNode {
		r.fail(v, "%s must have fields, such as \"name: value\"", v.title())
		return mapping{}
	}
	var bases []value
	for pair := range slices.Chunk(v.Content, 2) {
		key := r.resolve(pair[0], v.name, depth)
		switch {
		case key.Node == nil || key.Kind != yaml.ScalarNode:
			r.fail(value{Node: pair[0]}, "a key of %s is not a name; if this file is a template, render it first", v.title())
		case key.ShortTag() == "!!merge":
			base := r.resolve(pair[1], v.name, depth)
			if base.Node != nil && base.Kind == yaml.SequenceNode {
				bases = append(bases, r.list(base)...)
			} else {
				bases = append(bases, base)
			}
		case m.keys[key.Value] != nil:
			r.fail(key, "%s has %q twice; remove this one or that in line %d", v.title(), key.Value, m.keys[key.Value].Line)
		default:
			m.keys[key.Value] = key.Node
			m.fields[key.Value] = r.resolve(pair[1], strings.TrimPrefix(v.name+"."+key.Value, "."), depth)
		}
	}
	for _, base := range bases {
		inherited := r.merged(base, depth+1)
		for _, key := range sortedKeys(inherited.keys) {
			if m.keys[key] == nil {
				m.keys[key], m.fields[key] = inherited.keys[key], inherited.fields[key]
			}
		}
	}
	return m
}

func (v value) title() string {
	if v.name == "" {
		return "a resource"
	}
	return v.name
}

// object is a mapping that may have only the known fields.
func (r *reader) object(v value, known ...string) mapping {
	m := r.mapping(v)
	r.only(m, known...)
	return m
}

func (r *reader) only(m mapping, known ...string) {
	for _, key := range sortedKeys(m.keys) {
		if !slices.Contains(known, key) {
			r.fail(value{Node: m.keys[key]}, "%s has no field %q; its fields are %s", m.title(), key, strings.Join(known, ", "))
		}
	}
}

// need returns a field that an existing mapping must have.
func (r *reader) need(m mapping, key string) value {
	if m.Node != nil && m.fields[key].Node == nil {
		r.fail(m.value, "%s needs the field %s", m.title(), key)
	}
	return m.fields[key]
}

func (r *reader) list(v value) (items []value) {
	if v.Node == nil {
		return nil
	}
	if v.Kind != yaml.SequenceNode {
		r.fail(v, "%s must be a list; begin each entry with \"- \"", v.name)
		return nil
	}
	for _, n := range v.Content {
		if item := r.resolve(n, v.name, 0); item.Node != nil {
			items = append(items, item)
		}
	}
	return items
}

func (r *reader) text(v value) string {
	if v.Node == nil {
		return ""
	}
	if v.Kind != yaml.ScalarNode {
		r.fail(v, "%s must be a single value; if this file is a template, render it first", v.name)
	}
	return v.Value
}

// nonEmpty is text for a field that may be missing, but not empty.
func (r *reader) nonEmpty(v value) string {
	s := r.text(v)
	if v.Node != nil && v.Kind == yaml.ScalarNode && s == "" {
		r.fail(v, "%s is empty", v.name)
	}
	return s
}

func (r *reader) oneOf(v value, choices ...string) string {
	s := r.text(v)
	if v.Node != nil && v.Kind == yaml.ScalarNode && !slices.Contains(choices, s) {
		r.fail(v, "%s can't be %q; write one of %s", v.name, s, strings.Join(choices, ", "))
	}
	return s
}

// named returns the key of a name.
func named[K ~int8](r *reader, v value, names map[K]string) K {
	s := r.oneOf(v, slices.Sorted(maps.Values(names))...)
	for _, k := range slices.Sorted(maps.Keys(names)) {
		if names[k] == s {
			return k
		}
	}
	return 0
}

// number also reads one in quotes. ok is false for anything else.
func (v value) number() (n float64, ok bool) {
	plain := yaml.Node{Kind: v.Kind, Value: v.Value}
	ok = v.Kind == yaml.ScalarNode && plain.ShortTag() != "!!null" && plain.Decode(&n) == nil
	return n, ok
}

// count returns a whole number from 1 to most, or 0 if the field is missing.
func (r *reader) count(v value, most int) int {
	if v.Node == nil {
		return 0
	}
	n, ok := v.number()
	if !ok || n < 1 || n > float64(most) || n != float64(int(n)) {
		r.fail(v, "%s must be a whole number from 1 to %d", v.name, most)
		return 0
	}
	return int(n)
}
