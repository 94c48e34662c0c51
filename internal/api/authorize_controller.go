package api

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/rpc"
	"github.com/highwater/highwater/internal/schema"
)

// clusterOperation returns the operation on the cluster that a request to a controller requires. ok
// is false if the request needs no permission, or one for each of its resources.
func clusterOperation(key kmsg.Key) (op kmsg.ACLOperation, ok bool) {
	switch key {
	case kmsg.ApiVersions, kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions,
		kmsg.DescribeConfigs, kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs:
		return 0, false
	case kmsg.DescribeQuorum, kmsg.ListPartitionReassignments, kmsg.DescribeUserSCRAMCredentials:
		return kmsg.ACLOperationDescribe, true
	case kmsg.AlterClientQuotas:
		return kmsg.ACLOperationAlterConfigs, true
	case kmsg.ElectLeaders, kmsg.AlterPartitionAssignments, kmsg.AlterUserSCRAMCredentials, kmsg.UpdateFeatures,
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
		err := a.cluster(r, op)
		if err == nil {
			return h(r)
		}
		req := kmsg.RequestForKey(r.Key)
		if !decode(r, req) {
			return nil
		}
		resp := schema.ErrorResponse(req, err)
		if resp == nil { // all other guarded APIs have an error code for the whole response
			resp = req.ResponseKind()
			reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").SetInt(int64(kerr.Code(err)))
		}
		respond(r, resp)
		return nil
	}
}

// screen removes the resources that the client may not change from a request. The returned function
// adds their errors to the response.
func (c *Controller) screen(r *rpc.Request, req kmsg.Request) func(kmsg.Response) {
	a := c.Authorize
	if a == nil {
		return func(kmsg.Response) {}
	}
	switch q := req.(type) {
	case *kmsg.CreateTopicsRequest:
		return c.screenCreation(r, q)
	case *kmsg.DeleteTopicsRequest:
		return c.screenDeletion(r, q)
	case *kmsg.CreatePartitionsRequest:
		restore := withhold(&q.Topics, func(t kmsg.CreatePartitionsRequestTopic) (kmsg.CreatePartitionsResponseTopic, error) {
			err := a.topic(r, kmsg.ACLOperationAlter, t.Topic)
			return kmsg.CreatePartitionsResponseTopic{Topic: t.Topic, ErrorCode: kerr.Code(err)}, err
		})
		return func(m kmsg.Response) { restore(&m.(*kmsg.CreatePartitionsResponse).Topics) }
	case *kmsg.AlterConfigsRequest:
		restore := withhold(&q.Resources, func(x kmsg.AlterConfigsRequestResource) (kmsg.AlterConfigsResponseResource, error) {
			err := a.config(r, kmsg.ACLOperationAlterConfigs, x.ResourceType, x.ResourceName)
			return kmsg.AlterConfigsResponseResource{ResourceType: x.ResourceType, ResourceName: x.ResourceName, ErrorCode: kerr.Code(err)}, err
		})
		return func(m kmsg.Response) { restore(&m.(*kmsg.AlterConfigsResponse).Resources) }
	case *kmsg.IncrementalAlterConfigsRequest:
		restore := withhold(&q.Resources, func(x kmsg.IncrementalAlterConfigsRequestResource) (kmsg.IncrementalAlterConfigsResponseResource, error) {
			err := a.config(r, kmsg.ACLOperationAlterConfigs, x.ResourceType, x.ResourceName)
			return kmsg.IncrementalAlterConfigsResponseResource{ResourceType: x.ResourceType, ResourceName: x.ResourceName, ErrorCode: kerr.Code(err)}, err
		})
		return func(m kmsg.Response) { restore(&m.(*kmsg.IncrementalAlterConfigsResponse).Resources) }
	}
	return func(kmsg.Response) {}
}

// screenCreation also hides the configuration of new topics from clients that may not describe it.
func (c *Controller) screenCreation(r *rpc.Request, q *kmsg.CreateTopicsRequest) func(kmsg.Response) {
	a := c.Authorize
	all := a.cluster(r, kmsg.ACLOperationCreate) == nil
	hidden := map[string]bool{}
	restore := withhold(&q.Topics, func(t kmsg.CreateTopicsRequestTopic) (out kmsg.CreateTopicsResponseTopic, err error) {
		if !all {
			err = a.topic(r, kmsg.ACLOperationCreate, t.Topic)
		}
		hidden[t.Topic] = a.topic(r, kmsg.ACLOperationDescribeConfigs, t.Topic) != nil
		out.Default()
		out.Topic, out.ErrorCode = t.Topic, kerr.Code(err)
		return out, err
	})
	return func(m kmsg.Response) {
		resp := m.(*kmsg.CreateTopicsResponse)
		for i := range resp.Topics {
			if t := &resp.Topics[i]; t.ErrorCode == 0 && hidden[t.Topic] {
				t.Configs, t.NumPartitions, t.ReplicationFactor = t.Configs[:0], -1, -1
				t.ConfigErrorCode = kerr.TopicAuthorizationFailed.Code
			}
		}
		restore(&resp.Topics)
	}
}

func (c *Controller) screenDeletion(r *rpc.Request, q *kmsg.DeleteTopicsRequest) func(kmsg.Response) {
	if c.Authorize.cluster(r, kmsg.ACLOperationDelete) == nil {
		return func(kmsg.Response) {}
	}
	check := func(t kmsg.DeleteTopicsRequestTopic) (kmsg.DeleteTopicsResponseTopic, error) {
		// Don't pass on an unknown ID, because the active controller may already know it.
		err := error(kerr.UnknownTopicID)
		if known := c.Image().TopicByID(t.TopicID); known != nil {
			err = c.Authorize.topic(r, kmsg.ACLOperationDelete, known.Name)
		} else if t.Topic != nil {
			err = c.Authorize.topic(r, kmsg.ACLOperationDelete, *t.Topic)
		}
		return kmsg.DeleteTopicsResponseTopic{Topic: t.Topic, TopicID: t.TopicID, ErrorCode: kerr.Code(err)}, err
	}
	restore := withhold(&q.Topics, check)
	if len(q.TopicNames) > 0 { // before version 6
		restore = withhold(&q.TopicNames, func(name string) (kmsg.DeleteTopicsResponseTopic, error) {
			return check(kmsg.DeleteTopicsRequestTopic{Topic: &name})
		})
	}
	return func(m kmsg.Response) { restore(&m.(*kmsg.DeleteTopicsResponse).Topics) }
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
