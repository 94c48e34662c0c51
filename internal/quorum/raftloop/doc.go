// Package raftloop runs this node's replica of __cluster_metadata-0. It stores the log, the
// snapshots and quorum-state on disk, and drives the pure protocol of package raft. A controller
// and a broker in the same process share one replica, so there is one log and one delivery of its
// records.
//
// Replica is deterministic. It has no goroutine and no clock, and reads and writes the disk through
// a vfs.FS. Its function apply executes all work returned by raft.Ready, in the order persist,
// send, commit. The simulator drives Replicas directly.
//
// Loop owns one goroutine around a Replica, with an inbox for messages and a timer for the
// Deadline. Loop's methods are safe for concurrent use. Callbacks run on its goroutine, in log
// order, and must be fast. Only Callbacks.Snapshot may take a long time, because it runs on a
// goroutine of its own.
//
// Propose only takes the lock around the pure state machine. It never waits for the disk and
// returns the offset immediately. Everything proposed during a disk sync is then written together
// (group commit).
//
// The files have Kafka's names and formats: quorum-state, <offset>-<epoch>.checkpoint, and the
// log's segments. All are in metadata.log.dir/__cluster_metadata-0. A checkpoint is written as
// .part, synced, and then renamed. A damaged one is never used.
//
// Start reading at Loop in loop.go, then replica.go. history.go guards against a quorum with
// another history.
package raftloop
