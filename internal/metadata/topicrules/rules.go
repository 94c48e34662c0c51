package topicrules

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Shape is what the rules see of a topic.
type Shape struct {
	Replicas   int // of the partition with the fewest
	MinISR     int // in force for that partition, so at most Replicas
	Partitions int
	Retention  int64 // see Retention
	Unclean    bool
}

// forever is the Retention of a topic that deletes nothing by age.
const forever = math.MaxInt64

// Retention returns the milliseconds for which a topic keeps its records. It is 0 for a topic that
// is only compacted, because its keys limit its size, and retention.ms has no effect there.
func Retention(policy []string, retentionMS int64) int64 {
	deletes := slices.Contains(policy, "delete")
	switch {
	case !deletes && slices.Contains(policy, "compact"):
		return 0
	case !deletes || retentionMS < 0:
		return forever
	}
	return retentionMS
}

// Rule is one rule that is set.
type Rule struct {
	Setting string // as KEY=VALUE
	// excess says how far a shape is beyond the limit. It is 0 or less if the shape meets the rule.
	excess func(Shape) int64
	fault  func(Shape) string
}

// BrokenBy reports whether a shape breaks the rule.
func (r Rule) BrokenBy(s Shape) bool { return r.excess(s) > 0 }

// All returns the rules that are set.
func (r Rules) All() (all []Rule) {
	add := func(isSet bool, key string, limit any, excess func(Shape) int64, fault func(Shape) string) {
		if isSet {
			all = append(all, Rule{fmt.Sprintf("%s=%v", key, limit), excess, fault})
		}
	}
	add(r.MinReplicas > 0, MinReplicasKey, r.MinReplicas,
		func(s Shape) int64 { return int64(r.MinReplicas - s.Replicas) },
		func(s Shape) string { return fmt.Sprintf("have a replication factor of %d", s.Replicas) })
	add(r.MinISR > 0, MinISRKey, r.MinISR,
		func(s Shape) int64 { return int64(r.MinISR - s.MinISR) },
		func(s Shape) string {
			if s.Replicas < r.MinISR {
				return fmt.Sprintf("have a replication factor of only %d", s.Replicas)
			}
			return fmt.Sprintf("have min.insync.replicas=%d", s.MinISR)
		})
	add(r.MaxPartitions > 0, MaxPartitionsKey, r.MaxPartitions,
		func(s Shape) int64 { return int64(s.Partitions - r.MaxPartitions) },
		func(s Shape) string { return fmt.Sprintf("have %d partitions", s.Partitions) })
	add(r.MaxRetentionMS > 0, MaxRetentionKey, r.MaxRetentionMS,
		func(s Shape) int64 { return s.Retention - r.MaxRetentionMS },
		func(s Shape) string {
			if s.Retention == forever {
				return "keep its records forever"
			}
			return fmt.Sprintf("have retention.ms=%d", s.Retention)
		})
	add(r.NoUnclean, UncleanKey, false,
		func(s Shape) int64 {
			if s.Unclean {
				return 1
			}
			return 0
		},
		func(Shape) string { return "have unclean.leader.election.enable=true" })
	return all
}

// Covers reports whether any rule applies to a topic.
func (r Rules) Covers(topic string) bool {
	isSet := r.MinReplicas > 0 || r.MinISR > 0 || r.MaxPartitions > 0 || r.MaxRetentionMS > 0 || r.NoUnclean
	isInternal := kafka.IsInternalTopic(topic) || topic == kafka.RemoteLogMetadata || topic == cruiseControlMetrics
	return isSet && !isInternal && !slices.ContainsFunc(r.Exempt, func(prefix string) bool { return strings.HasPrefix(topic, prefix) })
}

// cruiseControlMetrics is the default name of a topic that the brokers create for themselves.
const cruiseControlMetrics = "__CruiseControlMetrics"

// Check returns POLICY_VIOLATION if a change brings a topic beyond a limit, or further beyond it.
// before is nil for a new topic.
func (r Rules) Check(topic string, before *Shape, after Shape) error {
	if !r.Covers(topic) {
		return nil
	}
	var broken []string
	for _, rule := range r.All() {
		if rule.BrokenBy(after) && (before == nil || rule.excess(after) > rule.excess(*before)) {
			broken = append(broken, fmt.Sprintf("%s, against the rule %s", rule.fault(after), rule.Setting))
		}
	}
	if broken == nil {
		return nil
	}
	return kerr.PolicyViolation.With("The topic %s would %s. An operator can make an exception with %s.", topic, strings.Join(broken, ", and "), ExemptKey)
}
