package api

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// clusterOperation returns the operation on the cluster that a request to a controller requires. ok
// is false if the request needs no permission, or one for each of its resources.
func clusterOperation(key kmsg.Key) (op kmsg.ACLOperation, ok bool) {
	switch key {
	case kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions,
		kmsg.DescribeConfigs, kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs, kmsg.DescribeUserSCRAMCredentials,
		kmsg.CreateDelegationToken, kmsg.RenewDelegationToken, kmsg.ExpireDelegationToken, kmsg.DescribeDelegationToken:
		return 0, false
	case kmsg.DescribeQuorum, kmsg.DescribeACLs, kmsg.ListPartitionReassignments:
		return kmsg.ACLOperationDescribe, true
	case kmsg.AlterClientQuotas:
		return kmsg.ACLOperationAlterConfigs, true
	case kmsg.ElectLeaders, kmsg.AlterPartitionAssignments, kmsg.AlterUserSCRAMCredentials, kmsg.UpdateFeatures, kmsg.CreateACLs, kmsg.DeleteACLs,
		kmsg.UnregisterBroker, kmsg.UnregisterController, kmsg.AddRaftVoter, kmsg.RemoveRaftVoter, kmsg.DescribeCluster:
		return kmsg.ACLOperationAlter, true
	}
	return kmsg.ACLOperationClusterAction, true // requests between nodes
}

// guard returns a handler that calls h only if the client may perform op on the cluster.
func (a Authorize) guard(op kmsg.ACLOperation, h rpc.Handler) rpc.Handler {
	if a == nil {
		return h
	}
	return func(r *rpc.Request) *rpc.Pending {
		if err := a.cluster(r, op); err != nil {
			return deny(r, err)
		}
		return h(r)
	}
}

// errNotLoaded replaces a denial while a controller starts. A Kafka node would exit if one of its
// quorum requests got CLUSTER_AUTHORIZATION_FAILED, but it retries after this error.
var errNotLoaded = kerr.UnknownServerError.With("The controller has not loaded its ACLs yet.")

// guard is like Authorize.guard, for listeners that open before the metadata is loaded.
func (c *Controller) guard(op kmsg.ACLOperation, h rpc.Handler) rpc.Handler {
	if c.Authorize == nil {
		return h
	}
	return func(r *rpc.Request) *rpc.Pending {
		loaded := c.Loaded() // before the decision, because it may change in between
		err := c.Authorize.cluster(r, op)
		switch {
		case err == nil:
			return h(r)
		case !loaded:
			err = errNotLoaded
		}
		return deny(r, err)
	}
}

// deny responds with an error to a request that has not been decoded yet.
func deny(r *rpc.Request, err error) *rpc.Pending {
	req := kmsg.RequestForKey(r.Key)
	if !decode(r, req) {
		return nil
	}
	resp := schema.ErrorResponse(req, err)
	if resp == nil { // all other guarded APIs have an error code for the whole response
		resp = schema.WithErrorCode(req.ResponseKind(), kerr.Code(err))
	}
	respond(r, resp)
	return nil
}

// screen removes the resources that the client may not change from a request. The returned function
// adds their errors to the response.
func (c *Controller) screen(r *rpc.Request, req kmsg.Request) func(kmsg.Response) {
	a := c.Authorize
	if a == nil {
		return func(kmsg.Response) {}
	}
	switch q := req.(type) {
	case *kmsg.AlterConfigsRequest:
		restore := withhold(&q.Resources, func(x kmsg.AlterConfigsRequestResource) (kmsg.AlterConfigsResponseResource, error) {
			err := a.config(r, kmsg.ACLOperationAlterConfigs, x.ResourceType, x.ResourceName)
			return kmsg.AlterConfigsResponseResource{ResourceType: x.ResourceType, ResourceName: x.ResourceName, ErrorCode: kerr.Code(err), ErrorMessage: kerr.Message(err)}, err
		})
		return func(m kmsg.Response) { restore(&m.(*kmsg.AlterConfigsResponse).Resources) }
	case *kmsg.IncrementalAlterConfigsRequest:
		restore := withhold(&q.Resources, func(x kmsg.IncrementalAlterConfigsRequestResource) (kmsg.IncrementalAlterConfigsResponseResource, error) {
			err := a.config(r, kmsg.ACLOperationAlterConfigs, x.ResourceType, x.ResourceName)
			return kmsg.IncrementalAlterConfigsResponseResource{ResourceType: x.ResourceType, ResourceName: x.ResourceName, ErrorCode: kerr.Code(err), ErrorMessage: kerr.Message(err)}, err
		})
		return func(m kmsg.Response) { restore(&m.(*kmsg.IncrementalAlterConfigsResponse).Resources) }
	}
	return func(kmsg.Response) {}
}

// context describes the sender of a request to the active controller. The controller checks the
// permissions for topics while it decides, because only it knows the names of the newest IDs.
func (c *Controller) context(r *rpc.Request) controller.Context {
	a, x := c.Authorize, controller.Context{Principal: r.Conn.Principal, Direct: !r.Forwarded}
	if op, _ := clusterOperation(kmsg.Key(r.Key)); op != kmsg.ACLOperationClusterAction {
		x.Author = authorOf(r)
	}
	topics := func(op kmsg.ACLOperation, quiet bool) func(string) bool {
		return a.later(r, auth.Action{Operation: op, Type: kmsg.ACLResourceTypeTopic, Quiet: quiet})
	}
	switch kmsg.Key(r.Key) {
	case kmsg.IncrementalAlterConfigs:
		x.Operates = a.operates(r)
	case kmsg.CreateTopics:
		x.Operates = a.operates(r)
		if !a.quietly(r, kmsg.ACLOperationCreate, kmsg.ACLResourceTypeCluster, clusterName) {
			x.Authorized = topics(kmsg.ACLOperationCreate, false)
		}
		x.Describable = topics(kmsg.ACLOperationDescribeConfigs, true)
	case kmsg.DeleteTopics:
		if !a.quietly(r, kmsg.ACLOperationDelete, kmsg.ACLResourceTypeCluster, clusterName) {
			x.Authorized, x.Describable = topics(kmsg.ACLOperationDelete, false), topics(kmsg.ACLOperationDescribe, false)
		}
	case kmsg.CreatePartitions:
		x.Authorized = topics(kmsg.ACLOperationAlter, false)
	}
	return x
}

// operates returns controller.Context.Operates for the sender of a request.
func (a Authorize) operates(r *rpc.Request) func() bool {
	may := a.later(r, auth.Action{Operation: kmsg.ACLOperationAlterConfigs, Type: kmsg.ACLResourceTypeCluster, Quiet: true})
	return func() bool { return may == nil || may(clusterName) }
}

// withhold removes the items for which check returns an error. restore inserts check's results for
// them at the same positions, because a broker matches the results of AlterConfigs by position.
func withhold[Q, R any](items *[]Q, check func(Q) (R, error)) (restore func(*[]R)) {
	var allowed []Q
	var refused []R
	var at []int
	for i, q := range *items {
		if result, err := check(q); err != nil {
			refused, at = append(refused, result), append(at, i)
		} else {
			allowed = append(allowed, q)
		}
	}
	*items = allowed
	return func(results *[]R) {
		for i, result := range refused {
			*results = slices.Insert(*results, min(at[i], len(*results)), result)
		}
	}
}
