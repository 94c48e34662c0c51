package principal

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// rule rewrites the names that match it. The zero value leaves every name as it is.
type rule struct {
	match   *regexp.Regexp // must match the whole name; nil matches any
	from    *regexp.Regexp // nil replaces nothing
	to      string         // a template for regexp.Expand
	all     bool           // replace every match of from, not only the first
	letters string         // "L" for lower case, "U" for upper case
}

// javaReference matches the special sequences in a Java replacement string.
var javaReference = regexp.MustCompile(`\\.|\$\d+`)

// compile sets the rule's expressions. Empty ones are left out. to has Java's syntax.
func (r *rule) compile(match, from, to string) (err error) {
	if match != "" {
		r.match, err = regexp.Compile("^(?:" + match + ")$")
	}
	if err == nil && from != "" {
		r.from, err = regexp.Compile(from)
	}
	if err != nil {
		return fmt.Errorf("%w; lookarounds and backreferences are not supported", err)
	}
	r.to = javaReference.ReplaceAllStringFunc(to, func(s string) string {
		if s[0] == '\\' {
			return strings.ReplaceAll(s[1:], "$", "$$")
		}
		// Java takes as many digits as still name a group.
		for end := len(s); end > 1 && r.from != nil; end-- {
			if n, err := strconv.Atoi(s[1:end]); err == nil && n <= r.from.NumSubexp() {
				return fmt.Sprintf("${%d}%s", n, s[end:])
			}
		}
		return "$" + s
	})
	return nil
}

func (r *rule) apply(name string) (string, bool) {
	switch {
	case r.match != nil && !r.match.MatchString(name):
		return "", false
	case r.from == nil:
	case r.all:
		name = r.from.ReplaceAllString(name, r.to)
	default:
		if m := r.from.FindStringSubmatchIndex(name); m != nil {
			name = string(r.from.ExpandString([]byte(name[:m[0]]), r.to, name, m)) + name[m[1]:]
		}
	}
	switch r.letters {
	case "L":
		name = strings.ToLower(name)
	case "U":
		name = strings.ToUpper(name)
	}
	return name, true
}
