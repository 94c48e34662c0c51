// Package replay sends requests recorded with Apache Kafka to Highwater and compares the responses.
//
// Each directory contains a recording, the Java program that made it, and a README.md that explains
// the format. The program plays the other nodes of a cluster around one real node. It uses Kafka's
// own classes for the protocol. meant_test.go lists the intentional differences.
package replay
