package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/transport/rpc"
)

// Routes returns the routes for broker listeners. versions is the ApiVersions handler.
func (b *Broker) Routes(versions rpc.Handler) []Route {
	routes := []Route{
		{kmsg.Produce.Int16(), b.Produce},
		{kmsg.Fetch.Int16(), b.Fetch},
		{kmsg.ListOffsets.Int16(), b.ListOffsets},
		{kmsg.Metadata.Int16(), b.Metadata},
		{kmsg.FindCoordinator.Int16(), b.FindCoordinator},
		{kmsg.ApiVersions.Int16(), versions},
		{kmsg.SASLHandshake.Int16(), SaslHandshake},
		{kmsg.SASLAuthenticate.Int16(), SaslAuthenticate},
		{kmsg.DeleteRecords.Int16(), b.DeleteRecords},
		{kmsg.OffsetForLeaderEpoch.Int16(), b.OffsetForLeaderEpoch},
		{kmsg.AlterReplicaLogDirs.Int16(), b.AlterReplicaLogDirs},
		{kmsg.DescribeLogDirs.Int16(), b.Authorize.guard(kmsg.ACLOperationDescribe, b.DescribeLogDirs)},
		{kmsg.DescribeConfigs.Int16(), b.DescribeConfigs},
		{kmsg.AlterConfigs.Int16(), b.AlterConfigs},
		{kmsg.IncrementalAlterConfigs.Int16(), b.IncrementalAlterConfigs},
		{kmsg.DescribeClientQuotas.Int16(), b.Authorize.guard(kmsg.ACLOperationDescribeConfigs, b.DescribeClientQuotas)},
		{kmsg.DescribeUserSCRAMCredentials.Int16(), b.Authorize.guard(kmsg.ACLOperationDescribe, b.DescribeUserScramCredentials)},
		{kmsg.ListConfigResources.Int16(), b.Authorize.guard(kmsg.ACLOperationDescribeConfigs, b.ListConfigResources)},
		{kmsg.DescribeCluster.Int16(), b.DescribeCluster},
		{kmsg.DescribeTopicPartitions.Int16(), b.DescribeTopicPartitions},
		{kmsg.DescribeACLs.Int16(), b.Authorize.guard(kmsg.ACLOperationDescribe, b.DescribeACLs)},
		{kmsg.DescribeDelegationToken.Int16(), b.DescribeDelegationToken},
	}
	forward := Forward(b.Ask, b.Limits.RequestTimeout)
	for _, k := range Forwarded {
		routes = append(routes, Route{k.Int16(), forward})
	}
	for _, k := range tokenChanges {
		routes = append(routes, Route{k.Int16(), b.Authorize.guardTokens(forward)})
	}
	return routes
}

// Forwarded lists the APIs that a broker forwards to the active controller.
var Forwarded = []kmsg.Key{
	kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.AlterClientQuotas, kmsg.AlterUserSCRAMCredentials,
	kmsg.AlterPartitionAssignments, kmsg.ListPartitionReassignments, kmsg.DescribeQuorum, kmsg.ElectLeaders, kmsg.UpdateFeatures, kmsg.UnregisterBroker, kmsg.UnregisterController,
	kmsg.AddRaftVoter, kmsg.RemoveRaftVoter, kmsg.CreateACLs, kmsg.DeleteACLs,
}
