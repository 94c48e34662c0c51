package manifest

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/preview"
)

// Effect is a change of the configs in force for a topic.
type Effect struct {
	Topic         string
	Before, After preview.Settings // After is nil if the topic is deleted
	Warnings      []preview.Warning
}

// Consequence is what an Effect does to the records that the topic has now.
type Consequence struct {
	Topic    string          `json:"topic"`
	Deletes  bool            `json:"deletes"` // it needs --force
	Warnings []string        `json:"warnings"`
	Expiry   *preview.Expiry `json:"expiry"` // nil unless the topic goes, or retention gets stricter
}

// Partitions returns those of an existing topic.
func (c *Cluster) Partitions(topic string) (keys []kafka.TopicPartition) {
	for i := range c.Topics[topic].Replicas {
		keys = append(keys, kafka.TopicPartition{Topic: topic, Partition: int32(i)})
	}
	return keys
}

// Cut reports whether the effect can delete records, so that Consequence needs the topic's logs.
func (e Effect) Cut(now time.Time) (_ preview.Cut, deletes bool) {
	if e.After == nil {
		return preview.Deletion(e.Before), true
	}
	cut, stricter := preview.CutOf(e.Before, e.After, now)
	return cut, stricter || slices.ContainsFunc(e.Warnings, func(w preview.Warning) bool { return w.Deletes })
}

// Consequence lets the configs of an empty topic change without --force. A shorter retention needs
// it even if no record is too old yet, because the first may be a moment later.
func (e Effect) Consequence(now time.Time, partitions []kafka.TopicPartition, logs preview.Logs, someOf func([]string) string) Consequence {
	hasRecords := slices.ContainsFunc(partitions, func(key kafka.TopicPartition) bool {
		start, hasStart := logs.Starts[key]
		end, hasEnd := logs.Ends[key]
		return !hasStart || !hasEnd || end > start
	})
	cut, deletes := e.Cut(now)
	c := Consequence{Topic: e.Topic, Deletes: e.After == nil || (deletes && hasRecords)}
	if e.After == nil || (hasRecords && (cut.ByAge || cut.BySize)) {
		c.Expiry = preview.Expire(cut, partitions, logs, someOf)
	}
	for _, w := range e.Warnings {
		c.Warnings = append(c.Warnings, w.Text)
	}
	return c
}
