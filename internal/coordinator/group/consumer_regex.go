package group

import (
	"errors"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// minRegexRefresh is the minimum time between two searches for topics matching a group's regular
// expressions. The value is Kafka's.
const minRegexRefresh = 10 * time.Second

// regexChange describes how a request changes a member's regular expression.
type regexChange int8

const (
	regexSame     regexChange = iota
	regexChanged              // but its topics aren't known yet
	regexResolved             // and its topics are already known
)

// setRegex writes the consequences of a change to the member's regular expression, except for the
// subscription itself. If necessary, it starts a search for the topics of all regular expressions
// in the group. As in Kafka, the search runs after the request.
func (c *consumerChange) setRegex(mayDescribe func(topic string) bool) (regexChange, error) {
	g, old, now := c.g, c.before.regex(), c.m.regex()
	change, search := regexSame, false
	if old != now {
		change = regexChanged
		if old != "" && g.regexes[old] == 1 {
			c.add(&schema.ConsumerGroupRegularExpressionKey{GroupID: g.id, RegularExpression: old}, nil)
		}
		switch {
		case now == "":
			change = regexResolved
		case g.regexes[now] == 0:
			if _, err := compileTopics(now); err != nil {
				return 0, err
			}
			search = true
		case g.resolved[now] != nil:
			change = regexResolved
		}
	}
	if !search && len(g.regexes) == 0 {
		return change, nil
	}

	key := timer{kind: consumerRegex, group: g.id}
	last, version := int64(-1), int64(0)
	for _, r := range g.resolved { // any order yields the same maximum
		last, version = max(last, r.Timestamp), max(version, r.Version)
	}
	age := c.now.Sub(time.UnixMilli(last))
	if age < 0 {
		last = -1 // written by a coordinator whose clock was ahead
	}
	if c.s.timers.Has(key) || (last >= 0 && age <= minRegexRefresh) {
		return change, nil
	}
	after := maps.Clone(g.regexes)
	if old != "" {
		count(after, old, -1)
	}
	if now != "" {
		count(after, now, 1)
	}
	mayMissTopics := g.foreignSearch || kafka.Offset(version) < c.s.consumers.newTopics
	search = search || len(after) != len(g.resolved) || mayMissTopics ||
		last < 0 || age > c.s.opts.Config().GroupConsumerRegexRefreshInterval()
	if search && len(after) > 0 {
		c.s.timers.Set(key, c.now, func(now time.Time) coordinator.Result {
			return c.s.findTopics(now, g.id, sortedKeys(after), mayDescribe)
		})
	}
	return change, nil
}

// compileTopics compiles a regular expression that must match a whole topic name. Kafka uses RE2/J,
// which has the same syntax as Go.
func compileTopics(regex string) (*regexp.Regexp, error) {
	if _, err := regexp.Compile(regex); err != nil {
		why := err.Error()
		var e *syntax.Error
		if errors.As(err, &e) {
			why = e.Code.String()
		}
		return nil, kerr.InvalidRegularExpression.With("SubscribedTopicRegex `%s` is not a valid regular expression: %s.", regex, why)
	}
	return regexp.Compile(`\A(?:` + regex + `)\z`)
}

// findTopics writes the topics matching a group's regular expressions.
func (s *Shard) findTopics(now time.Time, group string, regexes []string, mayDescribe func(topic string) bool) coordinator.Result {
	g := s.consumerGroup(group)
	if g == nil {
		return coordinator.Result{}
	}
	g.foreignSearch = false
	var out coordinator.Result
	topics := maps.Clone(g.topics)
	bump := false
	allowed := map[string]bool{}
	for _, regex := range regexes {
		re, err := compileTopics(regex)
		if err != nil || g.regexes[regex] == 0 {
			continue // no member subscribes to it anymore
		}
		v := &schema.ConsumerGroupRegularExpressionValue{Topics: []string{}, Version: int64(s.image.Provenance().Offset), Timestamp: now.UnixMilli()}
		for t := range s.image.Topics() {
			if !re.MatchString(t.Name) {
				continue
			}
			ok, known := allowed[t.Name]
			if !known {
				ok = mayDescribe == nil || mayDescribe(t.Name)
				allowed[t.Name] = ok
			}
			if ok {
				v.Topics = append(v.Topics, t.Name)
			}
		}
		var before []string
		if r := g.resolved[regex]; r != nil {
			before = r.Topics
		}
		if !slices.Equal(before, v.Topics) {
			bump = true
			for _, t := range before {
				count(topics, t, -1)
			}
			for _, t := range v.Topics {
				count(topics, t, 1)
			}
		}
		out.Records = append(out.Records, coordinator.Record{Key: &schema.ConsumerGroupRegularExpressionKey{GroupID: group, RegularExpression: regex}, Value: v})
	}
	hash := s.metadataHash(topics)
	if bump || hash != g.hash {
		epoch := g.epoch + 1
		out.Records = append(out.Records, coordinator.Record{Key: &schema.ConsumerGroupMetadataKey{GroupID: group}, Value: &schema.ConsumerGroupMetadataValue{Epoch: epoch, MetadataHash: hash}})
		g.refreshAt, g.refreshEpoch = now.Add(refreshInterval), epoch
		s.note(now, group, "consumer group needs a new assignment", "epoch", epoch)
	}
	return out
}
