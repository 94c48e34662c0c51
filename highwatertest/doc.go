// Package highwatertest runs a Kafka-compatible cluster inside a Go test. The nodes are real
// Highwater nodes with TCP ports on 127.0.0.1, so any Kafka client works with them. They need no
// Docker, no Java and no cgo.
//
//	c := highwatertest.Start(t, highwatertest.Nodes(3), highwatertest.Topic("orders", 6))
//	client, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...))
//	…
//	c.Kill(c.Leader("orders", 0))
//
// Each cluster has its own ports and its own temporary directory, so tests can run in parallel,
// also in several processes. Both are released when the test ends.
//
// Each node is a broker and a controller. Their ids begin at 1. A cluster works while most of its
// nodes run and reach each other.
//
// # Settings
//
// Settings have Kafka's defaults, with these exceptions. [Property] changes any of them.
//
//   - Topics, including the internal ones, have up to 3 replicas. With 3 nodes or more,
//     min.insync.replicas is 2.
//   - group.initial.rebalance.delay.ms is 0.
//   - Clients use the listener CLIENT, which is PLAINTEXT. For TLS or SASL, give it another
//     protocol in listener.security.protocol.map. The nodes have listeners of their own, on which
//     they are User:ANONYMOUS. An authorizer needs that user in super.users.
//
// The nodes never wait for the disk, because their files don't outlive the process: their
// highwater.unsynced.topics is ".*". [Durable] changes that.
//
// # Limits
//
//   - [Cluster.Kill] loses no records that the node has written, and leaves its files in order. It
//     doesn't simulate a loss of power.
//   - A cluster keeps its size.
//   - The nodes share the test's process. A check for leaked goroutines must run after the cluster
//     is closed.
//   - A cluster takes its ports from 12000 to 32000, in blocks. One machine can have about 300
//     clusters at a time.
package highwatertest
