// Package security tests TLS and SASL with real processes: Kafka's broker and tools, librdkafka,
// and an MIT Kerberos KDC. The identity provider for OAUTHBEARER runs in the test.
package security
