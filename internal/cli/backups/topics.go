package backups

import (
	"fmt"
	"regexp"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
)

// patterns is the value of --topics or --exclude-topics.
type patterns []*pattern

type pattern struct {
	text    string
	whole   *regexp.Regexp
	matched atomic.Bool
}

var (
	// listItem ends at a comma or a blank, except in braces, as in a{1,3}.
	listItem = regexp.MustCompile(`(?:\{[^}]*\}|[^,\s"'])+`)
	// shellStar finds a star that is meant as in a shell. As a regular expression, orders-* would
	// silently leave orders-eu out.
	shellStar = regexp.MustCompile(`^\*|(?:^|[^\\])[\w-]\*`)
)

// parsePatterns reads a list of names and regular expressions. In a name, a dot is only a dot.
func parsePatterns(list string) (out patterns, _ error) {
	for _, text := range listItem.FindAllString(list, -1) {
		expression := text
		if kafka.CheckTopicName(text) == "" {
			expression = regexp.QuoteMeta(text)
		}
		if shellStar.MatchString(text) {
			return nil, fmt.Errorf("%s is read as a regular expression, so write .* for any text", text)
		}
		whole, err := regexp.Compile("^(?:" + expression + ")$")
		if err != nil {
			return nil, err
		}
		out = append(out, &pattern{text: text, whole: whole})
	}
	if out == nil {
		return nil, fmt.Errorf("%q names no topic", list)
	}
	return out, nil
}

// match also notes which patterns have matched.
func (list patterns) match(topic string) (found bool) {
	for _, p := range list {
		if p.whole.MatchString(topic) {
			p.matched.Store(true)
			found = true
		}
	}
	return found
}

// unmatched leaves out the names of internal topics, which a backup copies without asking.
func (list patterns) unmatched() (texts []string) {
	for _, p := range list {
		if !p.matched.Load() && !kafka.IsInternalTopic(p.text) {
			texts = append(texts, p.text)
		}
	}
	return texts
}

// topicFilter returns nil if all topics are wanted.
func topicFilter(include, exclude patterns) func(string) bool {
	if include == nil && exclude == nil {
		return nil
	}
	return func(topic string) bool {
		included, excluded := include == nil || include.match(topic), exclude.match(topic)
		return included && !excluded
	}
}
