package mirror

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
)

// literal returns the topic that a pattern spells out, or "".
func literal(selection string) string {
	if name := strings.ReplaceAll(selection, `\.`, "."); kafka.CheckTopicName(name) == "" {
		return name
	}
	return ""
}

// leftOut says why the flow doesn't copy a topic that the file asks for. It is silent about what a
// wide pattern is expected to leave out: excluded and internal topics, and the copies of mirrors.
func (f *Flow) leftOut(topic string) (why, fix string) {
	name, passed := f.Policy.Original(topic)
	if f.Copies(topic) || !f.topics.include(topic) || name == HeartbeatsTopic {
		return "", ""
	}
	switch named := slices.ContainsFunc(f.selections, func(s string) bool { return literal(s) == topic }); {
	case f.Policy.internal(topic) && named:
		return "its name is that of an internal topic", "Remove it from topics."
	case f.topics.exclude(topic) && named:
		return "topics.exclude matches it", "Change topics.exclude, or remove it from topics."
	case f.Policy.internal(topic) || f.topics.exclude(topic) || (f.returns && slices.Contains(passed, f.targetAlias)):
		return "", ""
	case f.comesBack(topic):
		return "both directions would copy it under the same name, so its records would run in circles", "Give each flow topics of its own."
	}
	return "its name has the alias of one of the two clusters, like a copy that runs in a circle",
		"If it is no copy, run a second mirror for it, with other aliases. Exclude it in this file."
}

// TopicOmissions returns a sentence for each of the source's topics that is asked for and left
// out, and for each pattern that matches none.
func (f *Flow) TopicOmissions(topics []string) (out []string) {
	for _, topic := range topics {
		if why, fix := f.leftOut(topic); why != "" {
			out = append(out, fmt.Sprintf("the topic %s is left out, because %s. %s", topic, why, fix))
		}
	}
	return append(out, f.unmatched("topics", f.selections, topics)...)
}

// GroupOmissions returns a sentence for each pattern that matches none of the source's groups,
// and for each group that is asked for and left out.
func (f *Flow) GroupOmissions(groups []string) (out []string) {
	for _, group := range f.ExcludedGroups() {
		out = append(out, fmt.Sprintf("the group %s is left out, because groups.exclude matches it. %s", group, excludedGroupFix))
	}
	return append(out, f.unmatched("groups", f.groupSelections, groups)...)
}

const excludedGroupFix = "Change groups.exclude, or remove it from groups."

// ExcludedGroups returns the groups that the key groups spells out, and groups.exclude matches.
func (f *Flow) ExcludedGroups() (names []string) {
	for _, s := range f.groupSelections {
		if name := literal(s); name != "" && f.groups.exclude(name) {
			names = append(names, name)
		}
	}
	return names
}

func (f *Flow) unmatched(key string, selections, names []string) (out []string) {
	for _, s := range selections {
		if matches, err := compilePattern([]string{s}); err == nil && s != ".*" && !slices.ContainsFunc(names, matches) {
			out = append(out, fmt.Sprintf("%s in the key %s matches nothing on %s. Check the spelling, and the permission to describe it.", s, key, f.Source))
		}
	}
	return out
}

// CheckPositionsTopic returns a sentence if retention can remove positions, or else "".
func (f *Flow) CheckPositionsTopic(cleanupPolicy string) string {
	return unless(!strings.Contains(cleanupPolicy, "delete"), fmt.Sprintf(
		"%s on %s has cleanup.policy=%s, so it loses positions. Set cleanup.policy=compact with kafka-configs.sh.", f.Topics.Positions.Name, f.Target, cleanupPolicy))
}

// SkipAdvice says how an operator skips the record at an offset.
func (f *Flow) SkipAdvice(tp kafka.TopicPartition, offset kafka.Offset) string {
	return fmt.Sprintf(`to skip the record, stop the mirror and write {"offset":%d} %s`, offset, f.PositionPlace(tp))
}

// PositionPlace says where an operator writes the position of a partition.
func (f *Flow) PositionPlace(tp kafka.TopicPartition) string {
	return fmt.Sprintf("with the key %s to %s on %s", f.PositionKey(tp), f.Topics.Positions.Name, f.Target)
}

// DamageAdvice returns the remedy for a damaged batch at an offset. source may be nil. It tries one
// offset after another, because a jump could pass healthy records between two damaged batches.
func DamageAdvice(source *Log, from kafka.Offset) error {
	const advice = "let a healthy replica lead; or, to skip the damaged batch, "
	end, err := from, ErrDamaged
	for source != nil && end < source.Stable {
		if _, _, err = source.Read(end); !errors.Is(err, ErrDamaged) {
			break
		}
		end++
	}
	if end > from && (err == nil || end == source.Stable) {
		return fmt.Errorf(advice+`%w {"offset":%d}`, ErrNeedsPosition, end-1)
	}
	return fmt.Errorf(advice+`find its lastOffset N with kafka-dump-log.sh, %w {"offset":N}`, ErrNeedsPosition)
}
