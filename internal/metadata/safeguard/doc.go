// Package safeguard reads the settings that guard against the loss of a site, a broker or a topic.
//
// They are cluster-wide dynamic broker configs, because Kafka keeps unknown keys only there. All
// are off by default. Kafka ignores them, so each node that obeys them says so in
// its registration. Start reading at Of and CheckChange.
package safeguard
