package kept

import (
	"fmt"
	"regexp"
)

// Protection has the patterns of highwater.protected.topics. Each is a regular expression that must
// match a whole name.
type Protection []*regexp.Regexp

// NewProtection compiles the patterns.
func NewProtection(patterns []string) (p Protection, _ error) {
	for _, text := range patterns {
		re, err := regexp.Compile(text)
		if err != nil {
			return nil, fmt.Errorf("%q is not a regular expression, such as orders-.*", text)
		}
		re.Longest()
		p = append(p, re)
	}
	return p, nil
}

// Match returns the first pattern that protects a topic, or "".
func (p Protection) Match(topic string) string {
	for _, re := range p {
		if re.FindString(topic) == topic {
			return re.String()
		}
	}
	return ""
}
