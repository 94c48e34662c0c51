package sim

// knownBug is a mistake that others have found, and the mutants that put it into this code.
// TestMutants checks that they exist.
type knownBug struct{ what, mutants string }

// specGuards are the conditions marked CHECK in Jack Vanlightly's TLA+ specification of KIP-966.
// Some take another form here:
//
//   - 1: A registration response has no incarnation id to compare. It travels on the connection of
//     the process that asked, so no later process can receive it. The mutant makes the simulator
//     deliver it anyway.
//   - 3 and 4: A leader proposes a follower for the ISR only while it handles a fetch of that
//     follower, so it never uses an old or unknown offset. The mutants add such proposals.
//   - 7: The fetcher, the replica and the log each refuse a response for another offset. The mutant
//     removes all three checks.
var specGuards = map[int]knownBug{
	1:  {"a registration response is for this incarnation", "OldRegistrationResponse AnyIncarnation"},
	2:  {"a higher leader epoch adds the partition to the fetcher again", "FetcherKeepsEpoch KeepOldLeaderEpoch"},
	3:  {"a leader that stays forgets its out-of-sync followers", "JoinWithOldProgress KeepFollowersOverSkippedEpoch"},
	4:  {"a new ISR member has fetched in this epoch", "JoinWithoutFetch CountFetchOfOtherEpoch"},
	5:  {"it has reached the high watermark", "JoinBelowHighWatermark"},
	6:  {"it has reached the start of the epoch", "JoinBelowEpochStart"},
	7:  {"a fetch response is for the follower's offset", "ResponseOfOtherOffset"},
	8:  {"it is for the follower's leader epoch", "ResponseOfOtherEpoch"},
	9:  {"AlterPartition has the registered broker epochs", "AlterWithOldBrokerEpoch"},
	10: {"it has the current partition epoch", "AlterWithOldPartitionEpoch"},
}

// kafkaBugs are the families of replication bugs in Kafka's history.
var kafkaBugs = map[int]knownBug{
	1:  {"KAFKA-6361: logs diverge after fast failovers", "NoDivergence IgnoreUnknownEpoch"},
	2:  {"KAFKA-10706: a truncation keeps conflicting epochs", "KeepEmptyEpoch"},
	3:  {"KAFKA-14704: the high watermark moves before the truncation", "HighWatermarkBeforeTruncation"},
	4:  {"KAFKA-13141: a diverging fetch counts", "CountDivergingFetch"},
	5:  {"KAFKA-13091: a smaller ISR doesn't advance the high watermark", "ShrinkKeepsHighWatermark"},
	6:  {"KAFKA-9672: the ISR has a broker that is no replica", "KeepRemovedInISR"},
	7:  {"KAFKA-15221, 16952: outdated broker epochs", "OldBrokerEpoch RegisterTwice"},
	8:  {"KAFKA-18106, 19522: a crashed or fenced broker is elected", "TrustCrashedReplica ElectFencedLastLeader"},
	9:  {"KAFKA-9491, 6975, 5634: offsets out of order", "RestartKeepsHighWatermark StartInsideBatch RetentionPastHighWatermark"},
	10: {"KAFKA-12153: the producers' state differs from the log", "KeepTruncatedProducers"},
	11: {"KAFKA-10778, 19221, 15375: a bad log counts as good", "AppendAfterError CleanMarkAfterError CleanMarkBeforeRecovery"},
	12: {"KAFKA-15312: a rename without a sync", "RenameUnsynced"},
	13: {"KAFKA-13194: the cleaner passes the high watermark", "CleanUncommitted"},
	14: {"KAFKA-14190: missing metadata costs data", "DeleteStray StartWithOldMetadata"},
	// The simulator can't interrupt a fetch. It loads the high watermark before a step and derives
	// the last stable offset after it, as an interrupted fetch would.
	15: {"KAFKA-9807: a fetch reads the high watermark twice", "ReadHighWatermarkTwice"},
	// This is no check that could be removed, and a single thread has no data races. The state
	// machines start no goroutines or timers. The race detector covers the loops around them.
	16: {"KAFKA-15100: a timer's thread races with the owner of the state", ""},
}
