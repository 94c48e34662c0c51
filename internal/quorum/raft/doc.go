// Package raft implements Kafka's KRaft protocol as a pure state machine. It decides who leads
// __cluster_metadata-0, which records of the log are committed, and which messages the replicas
// send each other (KIP-595, 630, 853, 996, 1166). It does no I/O.
//
// It has the same interface as every pure state machine in this project. Step applies one event,
// Ready returns the work to do next and in which order, and Deadline returns when to call Step with
// a Tick if nothing else happens first. Package raftloop executes the work returned by Ready; the
// simulator runs the same function.
//
// Replication is pull-based: followers and observers send Fetch requests, and the leader responds
// with batches, with the point at which the follower's log diverges, or with the id of a snapshot
// to fetch first. The machine never does the following:
//
//   - answer a vote, or act in an epoch, before that epoch and vote are on disk (Ready.Persist
//     comes before Send and Reply);
//   - count an offset that is not flushed, its own or a voter's, into the high watermark;
//   - commit records of an older epoch before a record of its own epoch is on a majority (Raft,
//     figure 8);
//   - truncate below the high watermark.
//
// The state machine doesn't store the log itself. It only tracks where the log starts and ends,
// where each epoch starts, the ids of the snapshots, and the control records (LogState). The loop
// describes the batches in each Fetch response.
//
// Start reading at Raft in raft.go. Then read event.go for the inputs and outputs, request.go for
// the server's side, response.go for the client's side, leader.go for the high watermark, and
// membership.go and voters.go for changes of the voter set. catchup.go, torn.go, newcomers.go and
// recovery.go deal with voters that lack a part of the history.
package raft
