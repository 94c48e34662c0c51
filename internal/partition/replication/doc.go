// Package replication implements the replication protocol of a single partition. It does no I/O and
// starts no goroutines: its methods take values and the current time, and return what package
// replica must do.
//
// Leader implements the leader's side. It tracks the progress of each follower, and determines
// which replicas are in sync, when the high watermark advances, and when an append may be
// acknowledged. The functions Truncation, FollowerHighWatermark and OutOfRange implement the
// follower's side, which is how to handle the leader's response to a fetch.
//
// Start reading at Leader.FollowerFetched and Leader.advance, which is the only place where the
// high watermark advances.
//
// Invariants (numbered as in docs/contributors/internals/invariants.md):
//
//	I1  highWatermark <= logEnd, and it never decreases while this broker leads.
//	I2  highWatermark <= the end offset of every member of the maximal ISR: the committed ISR and
//	    every member that a pending AlterPartition would add. So every replica that the controller
//	    may elect has all committed records.
//	I3  The high watermark doesn't advance while the ISR has fewer members than
//	    min.insync.replicas (KIP-966), or fewer racks than highwater.min.insync.racks.
//	I4  At most one AlterPartition is pending.
package replication
