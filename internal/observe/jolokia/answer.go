package jolokia

import (
	"context"
	"slices"
	"strconv"

	"github.com/highwater/highwater/internal/kafka"
)

type object = map[string]any

// answer returns the value for a valid request.
func (q *request) answer(ctx context.Context, b *Beans) (any, *failure) {
	if q.Type == "version" {
		// Clients choose their dialect by these versions.
		return object{"agent": "2.4.3", "protocol": "8.1", "config": object{"agentContext": Path},
			"info": object{"product": "highwater", "version": kafka.Release}}, nil
	}
	found, canonical := b.find(ctx, q.name), q.option("canonicalNaming") != "false"
	if q.Type != "read" {
		found = slices.DeleteFunc(found, q.agent.Policy.hides)
	} else if !q.agent.Policy.allows("read") { // the answer must not reveal which MBeans exist
		found = slices.DeleteFunc(found, func(m *bean) bool { return len(q.selected(m)) == 0 })
		if len(found) == 0 {
			return nil, forbidden("the policy doesn't allow reading that")
		}
	}
	switch {
	case q.Type == "search":
		names := make([]string, len(found))
		for i, m := range found {
			names[i] = m.name.text(canonical)
		}
		slices.Sort(names)
		return names, nil
	case q.Type == "list":
		return q.list(found, canonical)
	case q.name.IsPattern():
		return q.readAll(found, canonical)
	case len(found) == 0:
		return nil, notFound("Instance", "%s", q.MBean)
	}
	return q.read(found[0])
}

func (b *Beans) find(ctx context.Context, n Name) (found []*bean) {
	if !n.IsPattern() {
		if m := b.byName[n.text(true)]; m != nil {
			found = append(found, m)
		}
		return found
	}
	for _, m := range b.byName {
		if ctx.Err() != nil {
			return nil
		}
		if n.Matches(m.name) {
			found = append(found, m)
		}
	}
	return found
}

// selected returns the attributes of an MBean that the request asks for, and may read.
func (q *request) selected(m *bean) object {
	values := object{}
	for name, value := range m.attributes {
		if q.wants(name) && q.agent.Policy.mayRead(m.name, name) {
			values[name] = value
		}
	}
	return values
}

func (q *request) read(m *bean) (any, *failure) {
	values := q.selected(m)
	for _, name := range q.attributes {
		if _, ok := values[name]; ok {
			continue
		}
		f := notFound("Attribute", "No such attribute: %s", name)
		if !q.agent.Policy.mayRead(m.name, name) {
			f = forbidden("the policy doesn't allow reading %s", name)
		}
		if q.single || q.option("ignoreErrors") != "true" {
			return nil, f
		}
		values[name] = object{".error": true, "error_type": f.class, "error": f.text}
	}
	if q.single {
		return q.follow(values[q.attributes[0]], q.path)
	}
	return q.follow(values, q.path)
}

// readAll reads a pattern. It leaves out the MBeans that have none of the attributes.
func (q *request) readAll(found []*bean, canonical bool) (any, *failure) {
	if len(found) == 0 {
		return nil, notFound("Instance", "No MBean with pattern %s found for reading attributes", q.MBean)
	}
	all := object{}
	for _, m := range found {
		if values := q.selected(m); len(values) > 0 {
			all[m.name.text(canonical)] = values
		}
	}
	if len(all) == 0 {
		return nil, illegal("No matching attributes %v found on MBeans %s", q.attributes, q.MBean)
	}
	return q.follow(all, q.path)
}

// follow returns the part of a value that a path selects. A * keeps its level.
func (q *request) follow(value any, path []string) (any, *failure) {
	if len(path) == 0 {
		return value, nil
	}
	inner, _ := value.(object)
	if next, ok := inner[path[0]]; ok {
		return q.follow(next, path[1:])
	}
	kept := object{}
	if path[0] == "*" {
		for key, next := range inner {
			if v, f := q.follow(next, path[1:]); f == nil {
				kept[key] = v
			}
		}
	}
	if len(kept) == 0 {
		return nil, notFound("Attribute", "Path %s doesn't match", q.Path)
	}
	return kept, nil
}

// list describes MBeans in a tree of domains, property lists and facts. The path has already
// selected the MBeans, and it removes a level for each of its parts without a wildcard.
func (q *request) list(found []*bean, canonical bool) (any, *failure) {
	tree := object{}
	for _, m := range found {
		if tree[m.name.domain] == nil {
			tree[m.name.domain] = object{}
		}
		tree[m.name.domain].(object)[m.name.list(canonical)] = m.describe()
	}
	var value any = tree
	path := slices.Clone(q.path)
	if len(path) > 0 && (Name{domain: path[0]}).IsPattern() {
		path[0] = "*"
	}
	if len(path) > 1 && q.name.IsPattern() {
		path[1] = "*"
	} else if len(path) > 1 && len(found) > 0 {
		path[1] = found[0].name.list(canonical)
	}
	if len(found) > 0 {
		var f *failure
		if value, f = q.follow(tree, path); f != nil {
			return nil, f
		}
	}
	if depth, _ := strconv.Atoi(q.option("maxDepth")); depth > 0 {
		value = cut(value, depth-len(path))
	}
	return value, nil
}

func (m *bean) describe() object {
	attributes := object{}
	for name, value := range m.attributes {
		class := "java.lang.String"
		switch value.(type) {
		case int64:
			class = "long"
		case double:
			class = "double"
		}
		attributes[name] = object{"type": class, "desc": name, "r": true, "w": false, "rw": false}
	}
	return object{"attr": attributes, "class": "highwater", "desc": "See the monitoring chapter of Kafka's manual."}
}

// cut keeps depth levels of a tree. Jolokia puts a 1 in the place of the rest.
func cut(value any, depth int) any {
	inner, ok := value.(object)
	if !ok {
		return value
	}
	if depth <= 0 {
		return 1
	}
	for key, next := range inner {
		inner[key] = cut(next, depth-1)
	}
	return inner
}
