package mirror

import (
	"regexp"
	"strings"

	"github.com/dlclark/regexp2/v2"
)

// pattern reports whether a whole name matches one of a list of Java's regular expressions.
type pattern func(name string) bool

// compilePattern compiles a list. An empty list matches nothing.
func compilePattern(list []string) (pattern, error) {
	if len(list) == 0 {
		return func(string) bool { return false }, nil
	}
	text := `\A(?:` + strings.Join(list, "|") + `)\z`
	if re, err := regexp.Compile(text); err == nil {
		return re.MatchString, nil
	}
	// Go's engine runs in linear time, but lacks the lookahead that people use to exclude names.
	re, err := regexp2.Compile(text)
	if err != nil {
		return nil, err
	}
	return func(name string) bool {
		matches, err := re.MatchString(name)
		return matches && err == nil
	}, nil
}

// filter selects names.
type filter struct{ include, exclude pattern }

func (f filter) passes(name string) bool { return f.include(name) && !f.exclude(name) }
