// Package group coordinates groups: their members, the partitions that each member reads, and their
// committed offsets. A Shard contains all groups whose names map to one partition of
// __consumer_offsets. It is a pure state machine; see package coordinator.
//
// Consumers use one of two protocols. In the classic protocol, the members elect a leader, which
// assigns the partitions. In the consumer protocol (KIP-848), the coordinator assigns them. Both
// kinds of groups share the shard, its timers and its offsets, and a group can change its protocol
// while it is in use.
//
// The members of a share group (KIP-932) read partitions together. A streams group (KIP-1071)
// assigns the tasks of a Kafka Streams application.
//
// Start with shard.go. The types of groups are in classic*.go, consumer*.go, share*.go and
// streams*.go. Offsets are in offsets*.go.
package group
