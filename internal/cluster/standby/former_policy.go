package standby

// A former primary may have compacted a topic after the fork, and changed its policy since. A
// replica that has only copied that compaction can't tell. So the primary notes such changes.

import (
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
)

const (
	topicPolicyKey = "cleanup.policy"
	// compactedPrefix is followed by a topic's name, or by nothing for the default. The value is
	// the time until which that policy may have included compaction.
	compactedPrefix = pair.Prefix + "compacted/"
	// cutMargin is how far a promotion's cut may go back before a complete copy. It is a guess.
	cutMargin = 24 * time.Hour
)

// noteRecord sets a key of the pair, or removes it if value is nil.
func noteRecord(key string, value *string) *schema.ConfigRecord {
	return &schema.ConfigRecord{ResourceType: int8(pair.Resource.Type), ResourceName: pair.Resource.Name, Name: key, Value: value}
}

// NotePolicy returns a note for each change that may end a compaction. Together with those, it
// removes the notes of deleted topics.
func NotePolicy(img *metadata.Image, changes []*schema.ConfigRecord, now int64) (out []*schema.ConfigRecord) {
	for _, r := range changes {
		of, topic := topicResource(r.ResourceName), r.ResourceName
		if r.Name == policyKey {
			of.Type, topic = metadata.ResourceBroker, ""
		} else if r.Name != topicPolicyKey || img.Topic(topic) == nil {
			continue
		}
		// An unset value may have come from a broker's file, which the controller doesn't know.
		if old, isSet := img.ConfigValue(of, r.Name); !isSet || strings.Contains(old, "compact") {
			out = append(out, noteRecord(compactedPrefix+topic, new(strconv.FormatInt(now, 10))))
		}
	}
	if out == nil {
		return nil
	}
	for _, e := range img.Config(pair.Resource).Under(compactedPrefix) {
		if topic := strings.TrimPrefix(e.Name, compactedPrefix); topic != "" && img.Topic(topic) == nil {
			out = append(out, noteRecord(e.Name, nil))
		}
	}
	return out
}

// compactionEndedAfter reports whether a topic that is no longer compacted may have been after a
// fork. own has the cluster's defaults.
func compactionEndedAfter(img *metadata.Image, own defaults, topic string, f pair.Fork) bool {
	config := img.Config(topicResource(topic))
	if own.compactsTopic(config) {
		return false
	}
	noted := func(name string) bool {
		until, ok := img.ConfigValue(pair.Resource, compactedPrefix+name)
		return ok && millis(until) >= f.Complete-cutMargin.Milliseconds()
	}
	_, hasOwnPolicy := config.Get(topicPolicyKey)
	return noted(topic) || !hasOwnPolicy && noted("")
}
