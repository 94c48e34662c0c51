package controller

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
)

// Handle runs the operation for a request. It is used by the loop, the API table and the simulator.
// ok is false if the controller does not handle this type of request.
func (c *Controller) Handle(x Context, req kmsg.Request) (Result, bool) {
	if err := c.Migration.screen(req); err != nil {
		return Result{Response: schema.ErrorResponse(req, err)}, true
	}
	if res, ok := c.pairing.handle(&x, req); ok {
		return res, true
	}
	if res, ok := c.keeper.handle(&x, req); ok {
		return res, true
	}
	if res, ok := c.handleAdoption(&x, req); ok {
		return res, true
	}
	if res, ok := c.describeRules(req); ok {
		return res, true
	}
	switch q := req.(type) {
	case *kmsg.CreateTopicsRequest:
		return c.CreateTopics(x, q), true
	case *kmsg.DeleteTopicsRequest:
		return c.DeleteTopics(x, q), true
	case *kmsg.CreatePartitionsRequest:
		return c.CreatePartitions(x, q), true
	case *kmsg.IncrementalAlterConfigsRequest:
		return c.pairing.notePolicy(x, c.IncrementalAlterConfigs(x, q)), true
	case *kmsg.AlterConfigsRequest:
		return c.pairing.notePolicy(x, c.AlterConfigs(x, q)), true
	case *kmsg.ElectLeadersRequest:
		return c.handovers.hold(x.Now, c.ElectLeaders(x, q)), true
	case *kmsg.AlterPartitionAssignmentsRequest:
		return c.handovers.hold(x.Now, c.AlterPartitionReassignments(x, q)), true
	case *kmsg.ListPartitionReassignmentsRequest:
		return c.ListPartitionReassignments(x, q), true
	case *kmsg.UpdateFeaturesRequest:
		return c.UpdateFeatures(x, q), true
	case *kmsg.AlterClientQuotasRequest:
		return c.AlterClientQuotas(x, q), true
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		return c.AlterUserScramCredentials(x, q), true
	case *kmsg.CreateACLsRequest:
		return c.CreateACLs(x, q), true
	case *kmsg.DeleteACLsRequest:
		return c.DeleteACLs(x, q), true
	case *kmsg.CreateDelegationTokenRequest:
		return c.CreateDelegationToken(x, q), true
	case *kmsg.RenewDelegationTokenRequest:
		return c.RenewDelegationToken(x, q), true
	case *kmsg.ExpireDelegationTokenRequest:
		return c.ExpireDelegationToken(x, q), true
	case *kmsg.AlterPartitionRequest:
		return c.AlterPartition(x, q), true
	case *kmsg.BrokerRegistrationRequest:
		return c.BrokerRegistration(x, q), true
	case *kmsg.BrokerHeartbeatRequest:
		c.handovers.hear(x.Now, q)
		return c.BrokerHeartbeat(x, q), true
	case *kmsg.UnregisterBrokerRequest:
		return c.UnregisterBroker(x, q), true
	case *kmsg.AssignReplicasToDirsRequest:
		return c.AssignReplicasToDirs(x, q), true
	case *kmsg.ControllerRegistrationRequest:
		return c.ControllerRegistration(x, q), true
	case *kmsg.UnregisterControllerRequest:
		return c.UnregisterController(x, q), true
	case *kmsg.AllocateProducerIDsRequest:
		return c.AllocateProducerIDs(x, q), true
	}
	return Result{}, false
}
