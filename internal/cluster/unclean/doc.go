// Package unclean limits the damage of an unclean election. Before the election, a LogEndQuery
// finds the best copy of each partition. After it, a Repair writes lost end markers of
// transactions again, and a Loss describes what is missing.
//
// The package is pure. A Task returns requests for brokers, and the caller sends them. The active
// controller and kafka-leader-election both do so. All requests are part of Kafka's protocol.
//
// Start reading at task.go, then query.go.
package unclean
