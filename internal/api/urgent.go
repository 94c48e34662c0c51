package api

import "github.com/twmb/franz-go/pkg/kmsg"

// urgent lists the APIs that come before the reads and writes of clients on an overloaded broker.
var urgent = []kmsg.Key{
	// Every connection begins with these, also one from another node.
	kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate,
	// Clients need these to get away from a broker that has failed, and followers to truncate.
	kmsg.Metadata, kmsg.FindCoordinator, kmsg.OffsetForLeaderEpoch,
	// Operators need these to find out what is wrong.
	kmsg.DescribeCluster, kmsg.DescribeLogDirs, kmsg.DescribeConfigs, kmsg.DescribeQuorum, kmsg.DescribeTopicPartitions,
	// And these to put an end to it.
	kmsg.AlterClientQuotas, kmsg.IncrementalAlterConfigs, kmsg.AlterPartitionAssignments, kmsg.ListPartitionReassignments,
	// A late heartbeat would cost a member its partitions.
	kmsg.JoinGroup, kmsg.SyncGroup, kmsg.Heartbeat, kmsg.LeaveGroup, kmsg.OffsetCommit, kmsg.OffsetFetch,
	kmsg.ConsumerGroupHeartbeat, kmsg.ShareGroupHeartbeat, kmsg.StreamsGroupHeartbeat, kmsg.ShareAcknowledge,
	kmsg.InitializeShareGroupState, kmsg.ReadShareGroupState, kmsg.WriteShareGroupState,
	kmsg.DeleteShareGroupState, kmsg.ReadShareGroupStateSummary,
	// An open transaction holds up its readers.
	kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.TxnOffsetCommit, kmsg.EndTxn, kmsg.WriteTxnMarkers,
}
