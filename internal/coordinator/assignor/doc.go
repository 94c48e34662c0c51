// Package assignor decides which member of a group reads which partitions. It contains the
// coordinator's assignors for consumer groups (KIP-848) and share groups (KIP-932), with the same
// names and rules as Kafka's.
//
// An assignor is a pure function: the same input always yields the same result. If multiple results
// are equally good, Kafka's uniform assignor depends on the order of a hash table, whereas this
// package uses the order of ids. Members therefore get as many partitions as with Kafka, but not
// necessarily the same ones.
package assignor
