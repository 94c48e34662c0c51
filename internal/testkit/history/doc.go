// Package history finds anomalies in the recorded operations of a cluster's clients. The anomalies
// are those defined by Jepsen's checker for Kafka, plus a few about groups and copied records.
//
// A client records an operation before it starts and again when it has ended. An operation without
// an end may or may not have had an effect. Every sent value is unique, making it possible to trace
// each polled record back to the operation that sent it.
//
// Jepsen also searches for cycles of transactions that read each other's records. Our clients all
// use the same clock, so a cycle would contain a transaction whose records were read before its
// commit started, which is reported here as a precommitted read.
//
// The running time is linear in the length of the history, apart from sorting. Start with Check.
// The package does no I/O and has no goroutines.
package history
