// Package scenarios plays the scenarios that guides to Kafka's replication describe: brokers and
// racks fail, and clusters grow, shrink and are upgraded. Each runs with real processes and the
// Java client, with eligible leader replicas (ELR) on and off.
//
//	go test -tags integration ./test/faults/scenarios
//	go test -tags integration ./test/faults/scenarios -kafka -timeout=1h
//	go test -tags integration ./test/faults/scenarios -run Upgrade -older=BINARY
//
// -kafka also runs Apache Kafka, and compares the results. -older upgrades from BINARY instead of
// the last release.
//
// The expectations are what Kafka 4.4 does, even where a guide says otherwise. Run with -kafka
// after you change one. Each cluster is operated with the tools of its own software.
//
// All clients and Kafka's tools share one JVM. Highwater's clusters run in parallel. With -kafka,
// one cluster runs at a time, and there are at most five JVMs.
//
// Start reading at TestFailures.
package scenarios
