package auth

import (
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/metadata"
)

// Index arranges ACLs for decisions.
//
// A resource can match many patterns: its own name, each of its prefixes, and the wildcard. Looking
// up all of them would take one search per character. Instead, each pattern points to the next
// wider one. A decision searches only for the narrowest pattern, and then follows that chain. The
// wildcard is stored as the empty prefix.
type Index struct {
	types [kmsg.ACLResourceTypeUser + 1]patterns
}

// patterns contains the ACLs of one resource type.
type patterns struct {
	literal, prefixed map[string]*pattern
	prefixes          []string              // the keys of prefixed, sorted
	byPrincipal       map[string][]*pattern // the patterns in which a principal has a rule
}

// pattern contains the ACLs of one name or prefix.
type pattern struct {
	name       string
	wider      *pattern // the longest other prefix that matches everything this pattern does
	principals []string // sorted
	rules      [][]rule // for each of principals
	everyone   []rule
}

// rule is a parsed ACL.
type rule struct {
	acl        *metadata.ACL
	operations uint32 // bit set, including the implied operations
	allow      bool
	anyHost    bool
	hosts      netip.Prefix
}

// Wildcards for resource names and hosts, and for principals of any type.
const (
	wildcard = "*"
	everyone = "User:*"
)

// NewIndex returns an index of the ACLs. It ignores resource types that this version doesn't know.
func NewIndex(acls iter.Seq[*metadata.ACL]) *Index {
	x := new(Index)
	for i := range x.types {
		x.types[i] = patterns{literal: map[string]*pattern{}, prefixed: map[string]*pattern{}, byPrincipal: map[string][]*pattern{}}
	}
	byPrincipal := func(a, b *metadata.ACL) int { return strings.Compare(a.Principal, b.Principal) }
	for _, a := range slices.SortedFunc(acls, byPrincipal) {
		if a.ResourceType >= 0 && int(a.ResourceType) < len(x.types) {
			x.types[a.ResourceType].add(a)
		}
	}
	for i := range x.types {
		x.types[i].link()
	}
	return x
}

// add adds an ACL. ACLs must be added in the order of their principals.
func (t *patterns) add(a *metadata.ACL) {
	name, prefixed := a.ResourceName, a.PatternType == int8(kmsg.ACLResourcePatternTypePrefixed)
	if !prefixed && name == wildcard {
		name, prefixed = "", true
	}
	in := t.literal
	if prefixed {
		in = t.prefixed
	}
	p := in[name]
	if p == nil {
		p = &pattern{name: name}
		in[name] = p
		if prefixed {
			t.prefixes = append(t.prefixes, name)
		}
	}
	rules := &p.everyone
	if a.Principal != everyone {
		if n := len(p.principals); n == 0 || p.principals[n-1] != a.Principal {
			p.principals, p.rules = append(p.principals, a.Principal), append(p.rules, nil)
		}
		rules = &p.rules[len(p.rules)-1]
	}
	if len(*rules) == 0 {
		t.byPrincipal[a.Principal] = append(t.byPrincipal[a.Principal], p)
	}
	*rules = append(*rules, newRule(a))
}

// link connects each pattern to the next wider one.
func (t *patterns) link() {
	slices.Sort(t.prefixes)
	var previous *pattern
	for _, name := range t.prefixes {
		p := t.prefixed[name]
		p.wider, previous = previous.widen(name), p
	}
	for name, p := range t.literal { // in any order, because no pattern points to a literal one
		p.wider = t.longestPrefix(name)
	}
}

// find returns the narrowest pattern that matches a name, or nil.
func (t *patterns) find(name string) *pattern {
	if p := t.literal[name]; p != nil {
		return p
	}
	return t.longestPrefix(name)
}

// longestPrefix relies on the sort order: every string between a prefix and the name also starts
// with that prefix. All prefixes of the name are therefore in the chain of its predecessor.
func (t *patterns) longestPrefix(name string) *pattern {
	i := floor(t.prefixes, name)
	if i < 0 {
		return nil
	}
	return t.prefixed[t.prefixes[i]].widen(name)
}

// floor returns the index of the last string that is not greater than s, or -1.
func floor(sorted []string, s string) int {
	low, high := 0, len(sorted)
	for low < high {
		if middle := (low + high) / 2; sorted[middle] <= s {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low - 1
}

// widen returns the first pattern in the chain from p that is a prefix of name, or nil.
func (p *pattern) widen(name string) *pattern {
	for p != nil && !strings.HasPrefix(name, p.name) {
		p = p.wider
	}
	return p
}

func (p *pattern) rulesOf(principal string) []rule {
	if i := floor(p.principals, principal); i >= 0 && p.principals[i] == principal {
		return p.rules[i]
	}
	return nil
}

func newRule(a *metadata.ACL) rule {
	r := rule{acl: a, operations: 1 << uint8(a.Operation), allow: a.Permission == int8(kmsg.ACLPermissionTypeAllow), anyHost: a.Host == wildcard}
	if !r.anyHost {
		r.hosts = ParseHosts(a.Host)
	}
	switch op := kmsg.ACLOperation(a.Operation); {
	case op == kmsg.ACLOperationAll:
		r.operations = ^uint32(0)
	case !r.allow:
	case op == kmsg.ACLOperationRead, op == kmsg.ACLOperationWrite, op == kmsg.ACLOperationDelete, op == kmsg.ACLOperationAlter:
		r.operations |= 1 << kmsg.ACLOperationDescribe
	case op == kmsg.ACLOperationAlterConfigs:
		r.operations |= 1 << kmsg.ACLOperationDescribeConfigs
	}
	return r
}
