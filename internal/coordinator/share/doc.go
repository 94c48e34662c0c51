// Package share implements the share coordinator (KIP-932). It stores, for each partition that a
// share group reads, which records the group has finished and how often the others were delivered.
// Its clients are brokers: the group coordinator creates and deletes the state, and the partition's
// leader reads and writes it.
//
// The log of __share_group_state contains a snapshot of each state, followed by updates. The topic
// isn't compacted. Instead, the shard deletes everything before the oldest snapshot still in use.
//
// The package is pure, and package coordloop runs it. Start with shard.go.
package share
