package mirror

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
