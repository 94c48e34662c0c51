// Package fork decides what a node does with committed metadata that the quorum's leader lacks.
//
// Raft rules that out, but it happens when nodes are restored from copies of different ages. The
// controller writes a record twice a second, so no two copies end at the same offset. A node with a
// newer copy than the leader's shares the beginning of its log, and has a tail of its own.
//
// Search finds the offset at which the two logs part. Tail says which records after it matter. If
// none does, the node gives the tail up. Otherwise it stops, and the operator decides.
//
// Start reading at tail.go. The package is pure; raftloop/history.go drives it.
package fork
