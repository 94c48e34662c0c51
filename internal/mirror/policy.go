package mirror

import "strings"

// HeartbeatsTopic is the topic to which a flow writes heartbeats on its target.
const HeartbeatsTopic = "heartbeats"

// Policy names topics, like Kafka's DefaultReplicationPolicy and IdentityReplicationPolicy.
type Policy struct {
	// Identity keeps the names of copies, except for heartbeats.
	Identity bool
	// Separator stands between a cluster's alias and a topic's name.
	Separator string
	// InternalSeparator joins the parts of the names of the mirror's own topics.
	InternalSeparator string
}

// Remote returns the name of the copy of a topic in the cluster with the alias source.
func (p Policy) Remote(source, topic string) string {
	if p.keepsName(topic) {
		return topic
	}
	return source + p.Separator + topic
}

// Origin reverses Remote. It returns false if the name shows no origin.
func (p Policy) Origin(topic string) (source, upstream string, ok bool) {
	if p.keepsName(topic) {
		return "", "", false
	}
	source, upstream, _ = strings.Cut(topic, p.Separator)
	return source, upstream, strings.ReplaceAll(upstream, p.Separator, "") != ""
}

func (p Policy) keepsName(topic string) bool {
	return p.Identity && !strings.HasSuffix(topic, HeartbeatsTopic)
}

// Original returns a topic's name in the first cluster, and the aliases of the clusters that it
// has passed.
func (p Policy) Original(topic string) (name string, passed []string) {
	for {
		source, upstream, ok := p.Origin(topic)
		if !ok {
			return topic, passed
		}
		topic, passed = upstream, append(passed, source)
	}
}

// internal reports whether a topic belongs to Kafka or to a mirror.
func (p Policy) internal(topic string) bool {
	return strings.HasPrefix(topic, "__") || strings.HasPrefix(topic, ".") ||
		(strings.HasPrefix(topic, "mm2") && strings.HasSuffix(topic, p.internalName(""))) ||
		strings.HasSuffix(topic, p.internalName("", "checkpoints"))
}

func (p Policy) internalName(parts ...string) string {
	return strings.Join(append(parts, "internal"), p.InternalSeparator)
}
