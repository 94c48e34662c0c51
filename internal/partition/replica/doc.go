// Package replica manages the partition replicas of this broker. A Replica combines the log of one
// partition (package storage), the protocol state of its leader or follower (package replication),
// and the requests waiting for it. A Set contains all replicas of this broker. It asks package
// placement which directory holds a log, and package candidacy what the controller must hear.
//
// Replica.mu is the only lock of a partition. It guards appends, the leader's state, the pending
// acks and the list of long polls. An append holds it during its buffered write, but not during its
// sync. Long polls are notified after the lock has been released. The few callbacks called with the
// lock held are documented as such and must not block. Consumers read without the lock because the
// log, the role and the high watermark are atomic.
//
// Locks are acquired in the order Set.changing, Set.mu, Replica.mu. The package starts no
// goroutines and doesn't read the clock: callers pass the current time as now.
//
// Start reading at Replica.Append. Then read step.go, where the lock is acquired and a leader's
// high watermark advances, and Replica.Read. Set.Apply shows how metadata changes are processed.
package replica
