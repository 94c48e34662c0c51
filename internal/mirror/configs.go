package mirror

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicConfig is one config of a topic, as DescribeConfigs returns it.
type TopicConfig = kmsg.DescribeConfigsResponseResourceConfig

// ConfigChange sets or deletes a config of a topic.
type ConfigChange = kmsg.IncrementalAlterConfigsRequestResourceConfig

// ConfigPlan makes the configs of a copy follow those of its source.
type ConfigPlan struct {
	Changes []ConfigChange
	// Followed has the sorted keys whose overrides on the copy come from the source. It must be
	// saved before the changes are made.
	Followed []string
}

// timestampLimits are measured from the moment of a write. A source has applied them to its records
// already, and a copy is written later and by another clock.
var timestampLimits = []string{"message.timestamp.before.max.ms", "message.timestamp.after.max.ms"}

// PlanConfigs compares a copy with its source. followed is from the previous plan.
//
// As in Kafka, a value from the source's server.properties isn't copied, and the copy may have an
// override of its own for that key, such as a longer retention. So only an override that came from
// the source is removed then.
func (f *Flow) PlanConfigs(source, target []TopicConfig, followed []string) (p ConfigPlan) {
	overrides, ofCopy := make(map[string]string), make(map[string]TopicConfig)
	for _, c := range target {
		ofCopy[c.Name] = c
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig && c.Value != nil {
			overrides[c.Name] = *c.Value
		}
	}
	for _, c := range source {
		if c.ReadOnly || c.IsSensitive || f.excludedConfigs(c.Name) {
			continue
		}
		value, set := overrides[c.Name]
		switch wanted := f.valueForCopy(c, ofCopy[c.Name]); {
		case wanted != nil:
			p.Followed = append(p.Followed, c.Name)
			if !set || value != *wanted {
				p.Changes = append(p.Changes, ConfigChange{Name: c.Name, Op: kmsg.IncrementalAlterConfigOpSet, Value: wanted})
			}
		case set && slices.Contains(followed, c.Name):
			p.Followed = append(p.Followed, c.Name) // until the removal is seen
			fallthrough
		case set && c.Source != kmsg.ConfigSourceStaticBrokerConfig:
			p.Changes = append(p.Changes, ConfigChange{Name: c.Name, Op: kmsg.IncrementalAlterConfigOpDelete})
		}
	}
	slices.Sort(p.Followed)
	return p
}

// valueForCopy returns the override that a config of the source asks for, or nil.
func (f *Flow) valueForCopy(c, ofCopy TopicConfig) *string {
	leftToTarget := c.Source == kmsg.ConfigSourceDefaultConfig && !f.sourceDefaults
	switch {
	case slices.Contains(timestampLimits, c.Name) && (!leftToTarget || mayDiffer(c, ofCopy)):
		return new(strconv.FormatInt(math.MaxInt64, 10))
	case leftToTarget, c.Source == kmsg.ConfigSourceStaticBrokerConfig:
		return nil
	}
	return c.Value
}

// mayDiffer reports whether a copy without an override may have another value than its source.
// Kafka 4, for one, limits timestamps by default, and Kafka 3 doesn't. An override hides the
// target's default, so it must stay.
func mayDiffer(c, ofCopy TopicConfig) bool {
	return ofCopy.Source == kmsg.ConfigSourceDynamicTopicConfig || (c.Value != nil && ofCopy.Value != nil && *c.Value != *ofCopy.Value)
}

// followedPrefix begins the key of a record in the status topic. Kafka's MirrorMaker skips it.
const followedPrefix = "highwater-configs-"

// FollowedRecord returns the record that saves ConfigPlan.Followed for a copy.
func FollowedRecord(copyName string, keys []string) Record {
	r := Record{Key: []byte(followedPrefix + copyName)}
	if len(keys) > 0 {
		r.Value = []byte(strings.Join(keys, ","))
	}
	return r
}

// ParseFollowed reverses FollowedRecord. It returns false for other records.
func ParseFollowed(r Record) (copyName string, keys []string, ok bool) {
	copyName, ok = strings.CutPrefix(string(r.Key), followedPrefix)
	if !ok {
		return "", nil, false
	}
	return copyName, splitList(string(r.Value)), true
}
