// Package saslconf builds SASL mechanisms from Kafka's sasl.* properties and JAAS entries, for
// listeners, for connections between nodes, and for tools.
//
// A JAAS entry is only data here. The names of Kafka's own classes and of Strimzi's OAuth handlers
// select built-in behavior, and any other class is refused. As with Kafka's scripts, Java's system
// properties come from the environment variable KAFKA_OPTS.
//
// Keys and tokens of an identity provider are refreshed when a login finds them outdated. A request
// for keys has its own goroutine, which ends with the listener's context or after 10 seconds.
// Errors never contain a secret. Of a provider's response, they only quote why it has refused a
// token.
//
// Start reading at Properties.Server in server.go.
package saslconf
