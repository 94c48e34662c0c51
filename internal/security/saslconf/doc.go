// Package saslconf builds SASL mechanisms from Kafka's sasl.* properties and JAAS entries, for
// listeners, for connections between nodes, and for tools.
//
// A JAAS entry is only data here. The names of Kafka's own classes and of Strimzi's OAuth handlers
// select built-in behavior, and any other class is refused. As with Kafka's scripts, Java's system
// properties come from the environment variable KAFKA_OPTS.
//
// Keys and tokens of an identity provider are renewed in the background, so a login with a known
// key or a valid token never waits for them. A listener runs sasl.Mechanism.Maintain for its keys.
// A client's mechanism has one goroutine for its tokens, from Prepare or the first login to Close.
//
// Errors never contain a secret. Of a provider's response, they only quote why it has refused a
// token.
//
// Start reading at Properties.Server in server.go.
package saslconf
