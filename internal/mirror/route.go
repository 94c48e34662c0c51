package mirror

import (
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
)

// Route says where the records of a topic are in another cluster.
type Route struct {
	// Flow is the flow that copies between the two topics.
	Flow *Flow
	// From is the side of Flow that the consumers leave. It is Downstream on the way back.
	From Side
	// Topic is the name in the cluster that the consumers move to, and Upstream the name on the
	// source of Flow.
	Topic, Upstream string
}

// Route returns the route for consumers of a topic that move between two clusters. It returns false
// if the other cluster doesn't have the topic's records.
func (c *Config) Route(from, to, topic string) (Route, bool) {
	if f := c.Flow(from, to); f.Enabled && f.Copies(topic) {
		return Route{f, Upstream, f.Remote(topic), topic}, true
	}
	// A prefix shows that a topic is a copy, even if its flow has been turned off since.
	f := c.Flow(to, from)
	source, upstream, prefixed := f.Policy.Origin(topic)
	if f.Policy.keepsName(topic) && f.Enabled && f.Copies(topic) {
		return Route{f, Downstream, topic, topic}, true
	}
	return Route{f, Downstream, upstream, upstream}, prefixed && source == f.sourceAlias
}

// UnmovedOffset returns a warning if a group that moves has an offset in a partition of its new
// cluster, and none in the partition that corresponds to it. Nothing would replace that offset.
func (c *Config) UnmovedOffset(from, to, group string, here map[kafka.TopicPartition]Commit, there kafka.TopicPartition, offset kafka.Offset) string {
	r, ok := c.Route(to, from, there.Topic)
	tp := kafka.TopicPartition{Topic: r.Topic, Partition: there.Partition}
	if _, moves := here[tp]; moves || !ok || offset == 0 {
		return ""
	}
	return fmt.Sprintf("%s has no offset in %s on %s, but keeps offset %d of %s on %s. If it needs the records before that, reset its offset there.", group, tp, from, offset, there, to)
}
