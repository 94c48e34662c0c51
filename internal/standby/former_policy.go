package standby

// A former primary may have compacted a topic after the fork, and changed its policy since. A
// replica that has only copied that compaction can't tell. So the primary notes such changes.
//
// If a topic is no longer compacted, but may have been after the fork or in the day before it, a
// rejoin saves its partitions whole, and copies them again. For a partition that was offline or out
// of sync during the promotion, any earlier time counts. This assumes that all brokers' files have
// had the same log.cleanup.policy all along.

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
)

const (
	topicPolicyKey = "cleanup.policy"
	policyPrefix   = pair.Prefix + "policies/"
	// These keys are followed by a topic's name, or by nothing for the default. Their value is the
	// time until which that policy included compaction, or wasn't set.
	wasCompact = policyPrefix + "compact/"
	wasUnset   = policyPrefix + "unset/"
	// retiredPrefix has the notes of 0.6.0 about delete.retention.ms. Nothing reads them.
	retiredPrefix = pair.Prefix + "tombstones/"
	// cutMargin is how far a promotion's cut may go back before a complete copy. It is a guess.
	cutMargin = 24 * time.Hour
)

// millis returns the largest number for a value that isn't set.
func millis(value string) int64 {
	if n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err == nil {
		return n
	}
	return math.MaxInt64
}

// noteRecord sets a key of the pair, or removes it if value is nil.
func noteRecord(key string, value *string) *schema.ConfigRecord {
	return &schema.ConfigRecord{ResourceType: int8(pair.Resource.Type), ResourceName: pair.Resource.Name, Name: key, Value: value}
}

// NotePolicy returns a note for each change that may end a compaction. Together with those, it
// removes the notes of deleted topics, and the retired ones.
func NotePolicy(img *metadata.Image, changes []*schema.ConfigRecord, now int64) (out []*schema.ConfigRecord) {
	for _, r := range changes {
		of, topic := topicResource(r.ResourceName), r.ResourceName
		if r.Name == policyKey {
			of.Type, topic = metadata.ResourceBroker, ""
		} else if r.Name != topicPolicyKey || img.Topic(topic) == nil {
			continue
		}
		until := strconv.FormatInt(now, 10)
		switch old, isSet := img.ConfigValue(of, r.Name); {
		case !isSet: // a broker's file may decide, which the controller doesn't know
			out = append(out, noteRecord(wasUnset+topic, &until))
		case strings.Contains(old, "compact"):
			out = append(out, noteRecord(wasCompact+topic, &until))
		}
	}
	if out == nil {
		return nil
	}
	for _, e := range img.Config(pair.Resource).Under(policyPrefix) {
		if _, topic, _ := strings.Cut(strings.TrimPrefix(e.Name, policyPrefix), "/"); topic != "" && img.Topic(topic) == nil {
			out = append(out, noteRecord(e.Name, nil))
		}
	}
	for _, e := range img.Config(pair.Resource).Under(retiredPrefix) {
		out = append(out, noteRecord(e.Name, nil))
	}
	return out
}

// compactionEndedAfter returns a function that reports whether a topic that is no longer compacted
// may have been after a fork.
func compactionEndedAfter(v *View) func(topic string, f pair.Fork) bool {
	own := defaults(defaultsOf(v.Image, v.StaticConfig))
	return func(topic string, f pair.Fork) bool {
		config := v.Image.Config(topicResource(topic))
		if own.compactsTopic(config) {
			return false
		}
		noted := func(key string) bool {
			until, ok := v.Image.ConfigValue(pair.Resource, key)
			return ok && millis(until) >= f.CaughtUpAt-cutMargin.Milliseconds()
		}
		_, hasOwnPolicy := config.Get(topicPolicyKey)
		inherited := !hasOwnPolicy || noted(wasUnset+topic)
		fileCompacted := noted(wasUnset) && defaults(v.StaticConfig).compacts()
		defaultCompacted := own.compacts() || noted(wasCompact) || fileCompacted
		return noted(wasCompact+topic) || (inherited && defaultCompacted)
	}
}
