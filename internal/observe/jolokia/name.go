package jolokia

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode/utf8"
)

// Name is a JMX ObjectName, such as kafka.log:type=Log,name=Size, or a pattern for such names.
type Name struct {
	domain     string
	properties []property // in the order of the text
	more       bool       // the pattern allows further properties
}

// property is a key with its value. A quoted value keeps its quotes, because JMX compares them.
type property struct{ key, value string }

// ParseName parses a name or a pattern.
func ParseName(text string) (Name, error) {
	domain, rest, _ := strings.Cut(text, ":")
	if rest == "" {
		return Name{}, errors.New("Key properties cannot be empty")
	}
	n := Name{domain: domain}
	for {
		if rest == "*" || strings.HasPrefix(rest, "*,") {
			n.more, rest = true, rest[1:]
		} else {
			key, after, ok := strings.Cut(rest, "=")
			if _, repeated := n.value(key); !ok || key == "" || strings.ContainsAny(key, ",:*?\n") || repeated {
				return Name{}, fmt.Errorf("%q must begin with a new key and =", rest)
			}
			size := valueSize(after)
			if size < 0 {
				return Name{}, fmt.Errorf("the value of %s is not quoted correctly", key)
			}
			n.properties, rest = append(n.properties, property{key, after[:size]}), after[size:]
		}
		if rest == "" {
			return n, nil
		}
		rest = rest[1:] // the comma
	}
}

// valueSize returns the size of the value at the start of s, or -1 if it is malformed.
func valueSize(s string) int {
	if !strings.HasPrefix(s, `"`) {
		value, _, _ := strings.Cut(s, ",")
		if strings.ContainsAny(value, "=:\"\n") {
			return -1
		}
		return len(value)
	}
	for i := 1; i < len(s); i++ {
		switch {
		case s[i] == '\\':
			i++
		case s[i] == '"' && (i+1 == len(s) || s[i+1] == ','):
			return i + 1
		case s[i] == '"':
			return -1
		}
	}
	return -1
}

var quoter = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "*", `\*`, "?", `\?`)

// Quote returns a value as it appears in a name. Like Kafka, it only quotes unusual ones.
func Quote(value string) string {
	unusual := func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && !strings.ContainsRune("_-%. \t", c)
	}
	if !strings.ContainsFunc(value, unusual) {
		return value
	}
	return `"` + quoter.Replace(value) + `"`
}

func (n Name) value(key string) (string, bool) {
	for _, p := range n.properties {
		if p.key == key {
			return p.value, true
		}
	}
	return "", false
}

// IsPattern reports whether n has a wildcard.
func (n Name) IsPattern() bool {
	wild := func(p property) bool {
		for i := 0; i < len(p.value); i++ {
			switch p.value[i] {
			case '\\':
				i++
			case '*', '?':
				return true
			}
		}
		return false
	}
	return n.more || strings.ContainsAny(n.domain, "*?") || slices.ContainsFunc(n.properties, wild)
}

// Matches reports whether the pattern n includes a name.
func (n Name) Matches(name Name) bool {
	if !glob(n.domain, name.domain) || (!n.more && len(n.properties) != len(name.properties)) {
		return false
	}
	for _, p := range n.properties {
		if value, ok := name.value(p.key); !ok || !glob(p.value, value) {
			return false
		}
	}
	return true
}

// allows reports whether the pattern n may include a name with this property.
func (n Name) allows(key, value string) bool {
	if pattern, ok := n.value(key); ok {
		return glob(pattern, value)
	}
	return n.more
}

// glob matches s against a pattern with * and ?. After a backslash, they stand for themselves. The
// backslash must be in s too, since s is still quoted.
func glob(pattern, s string) bool {
	p, i, star, resume := 0, 0, -1, 0
	for i < len(s) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			p++
			star, resume = p, i
		case p < len(pattern) && pattern[p] == '?':
			_, size := utf8.DecodeRuneInString(s[i:])
			p, i = p+1, i+size
		case p+1 < len(pattern) && pattern[p] == '\\' && strings.HasPrefix(s[i:], pattern[p:p+2]):
			p, i = p+2, i+2
		case p < len(pattern) && pattern[p] == s[i] && (s[i] != '\\' || p+1 == len(pattern)):
			p, i = p+1, i+1
		case star >= 0:
			resume++
			p, i = star, resume
		default:
			return false
		}
	}
	return strings.Trim(pattern[p:], "*") == ""
}

// Domain returns the part before the colon.
func (n Name) Domain() string { return n.domain }

// Properties yields the keys and values in the order of the text.
func (n Name) Properties() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for _, p := range n.properties {
			if !yield(p.key, p.value) {
				return
			}
		}
	}
}

// Canonical returns a text that equal names share.
func (n Name) Canonical() string { return n.text(true) }

// text returns the whole name. The canonical form has the keys in order.
func (n Name) text(canonical bool) string { return n.domain + ":" + n.list(canonical) }

// list returns the part after the domain.
func (n Name) list(canonical bool) string {
	properties := n.properties
	if canonical {
		properties = slices.Clone(properties)
		slices.SortFunc(properties, func(a, b property) int { return strings.Compare(a.key, b.key) })
	}
	parts := make([]string, 0, len(properties)+1)
	for _, p := range properties {
		parts = append(parts, p.key+"="+p.value)
	}
	if n.more {
		parts = append(parts, "*")
	}
	return strings.Join(parts, ",")
}
