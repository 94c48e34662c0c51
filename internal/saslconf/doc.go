// Package saslconf builds SASL mechanisms from Kafka's sasl.* properties and JAAS entries, for
// listeners, for connections between nodes, and for tools.
//
// A JAAS entry is only data here. The names of Kafka's own classes select built-in behavior, and
// any other class is refused. As with Kafka's scripts, Java's system properties come from the
// environment variable KAFKA_OPTS.
//
// The package starts no goroutines. Keys and tokens of an identity provider are refreshed by the
// login that finds them outdated. Errors never contain a secret or a provider's response.
//
// Start reading at Properties.Server in server.go.
package saslconf
