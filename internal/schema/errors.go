package schema

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// ErrorResponse returns the response to a request that failed as a whole, at the request's version.
// As in Kafka, the error is set for the whole response, for each topic, partition or resource in
// the request, or for both. ErrorResponse supports the APIs of the controller, including those that
// brokers forward to it, and those of the coordinators. For any other API it returns nil.
func ErrorResponse(req kmsg.Request, err error) kmsg.Response {
	code, text := kerr.Code(err), kerr.Message(err)
	switch q := req.(type) {
	case *kmsg.CreateTopicsRequest:
		r := q.ResponseKind().(*kmsg.CreateTopicsResponse)
		for i := range q.Topics {
			t := kmsg.NewCreateTopicsResponseTopic()
			t.Topic, t.ErrorCode, t.ErrorMessage = q.Topics[i].Topic, code, text
			t.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
			r.Topics = append(r.Topics, t)
		}
		return r
	case *kmsg.DeleteTopicsRequest:
		r := q.ResponseKind().(*kmsg.DeleteTopicsResponse)
		add := func(name *string, id kafka.TopicID) {
			t := kmsg.NewDeleteTopicsResponseTopic()
			t.Topic, t.TopicID, t.ErrorCode, t.ErrorMessage = name, id, code, text
			r.Topics = append(r.Topics, t)
		}
		for _, n := range q.TopicNames {
			add(&n, kafka.TopicID{})
		}
		for _, t := range q.Topics {
			add(t.Topic, t.TopicID)
		}
		return r
	case *kmsg.CreatePartitionsRequest:
		r := q.ResponseKind().(*kmsg.CreatePartitionsResponse)
		for i := range q.Topics {
			t := kmsg.NewCreatePartitionsResponseTopic()
			t.Topic, t.ErrorCode, t.ErrorMessage = q.Topics[i].Topic, code, text
			r.Topics = append(r.Topics, t)
		}
		return r
	case *kmsg.IncrementalAlterConfigsRequest:
		r := q.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
		for i := range q.Resources {
			o := kmsg.NewIncrementalAlterConfigsResponseResource()
			o.ResourceType, o.ResourceName, o.ErrorCode, o.ErrorMessage = q.Resources[i].ResourceType, q.Resources[i].ResourceName, code, text
			r.Resources = append(r.Resources, o)
		}
		return r
	case *kmsg.AlterConfigsRequest:
		r := q.ResponseKind().(*kmsg.AlterConfigsResponse)
		for i := range q.Resources {
			o := kmsg.NewAlterConfigsResponseResource()
			o.ResourceType, o.ResourceName, o.ErrorCode, o.ErrorMessage = q.Resources[i].ResourceType, q.Resources[i].ResourceName, code, text
			r.Resources = append(r.Resources, o)
		}
		return r
	case *kmsg.ElectLeadersRequest:
		r := q.ResponseKind().(*kmsg.ElectLeadersResponse)
		r.ErrorCode = code
		for _, t := range q.Topics {
			o := kmsg.NewElectLeadersResponseTopic()
			o.Topic = t.Topic
			for _, id := range t.Partitions {
				p := kmsg.NewElectLeadersResponseTopicPartition()
				p.Partition, p.ErrorCode, p.ErrorMessage = id, code, text
				o.Partitions = append(o.Partitions, p)
			}
			r.Topics = append(r.Topics, o)
		}
		return r
	case *kmsg.AlterPartitionAssignmentsRequest:
		r := q.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		for i := range q.Topics {
			o := kmsg.NewAlterPartitionAssignmentsResponseTopic()
			o.Topic = q.Topics[i].Topic
			for j := range q.Topics[i].Partitions {
				p := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
				p.Partition, p.ErrorCode, p.ErrorMessage = q.Topics[i].Partitions[j].Partition, code, text
				o.Partitions = append(o.Partitions, p)
			}
			r.Topics = append(r.Topics, o)
		}
		return r
	case *kmsg.ListPartitionReassignmentsRequest:
		r := q.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		for _, t := range q.Topics {
			o := kmsg.ListPartitionReassignmentsResponseTopic{Topic: t.Topic}
			for _, id := range t.Partitions {
				o.Partitions = append(o.Partitions, kmsg.ListPartitionReassignmentsResponseTopicPartition{Partition: id})
			}
			r.Topics = append(r.Topics, o)
		}
		return r
	case *kmsg.UpdateFeaturesRequest:
		r := q.ResponseKind().(*kmsg.UpdateFeaturesResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		return r
	case *kmsg.AlterClientQuotasRequest:
		r := q.ResponseKind().(*kmsg.AlterClientQuotasResponse)
		for i := range q.Entries {
			o := kmsg.NewAlterClientQuotasResponseEntry()
			o.ErrorCode, o.ErrorMessage = code, text
			for _, e := range q.Entries[i].Entity {
				p := kmsg.NewAlterClientQuotasResponseEntryEntity()
				p.Type, p.Name = e.Type, e.Name
				o.Entity = append(o.Entity, p)
			}
			r.Entries = append(r.Entries, o)
		}
		return r
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		r := q.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
		added := make(map[string]bool)
		add := func(user string) {
			if !added[user] {
				added[user] = true
				o := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
				o.User, o.ErrorCode, o.ErrorMessage = user, code, text
				r.Results = append(r.Results, o)
			}
		}
		for i := range q.Deletions {
			add(q.Deletions[i].Name)
		}
		for i := range q.Upsertions {
			add(q.Upsertions[i].Name)
		}
		return r
	case *kmsg.AlterPartitionRequest:
		r := q.ResponseKind().(*kmsg.AlterPartitionResponse)
		r.ErrorCode = code
		return r
	case *kmsg.BrokerRegistrationRequest:
		r := q.ResponseKind().(*kmsg.BrokerRegistrationResponse)
		r.ErrorCode, r.BrokerEpoch = code, -1
		return r
	case *kmsg.BrokerHeartbeatRequest:
		r := q.ResponseKind().(*kmsg.BrokerHeartbeatResponse)
		r.ErrorCode, r.IsFenced = code, true
		return r
	case *kmsg.UnregisterBrokerRequest:
		r := q.ResponseKind().(*kmsg.UnregisterBrokerResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		return r
	case *kmsg.AssignReplicasToDirsRequest:
		r := q.ResponseKind().(*kmsg.AssignReplicasToDirsResponse)
		r.ErrorCode = code
		return r
	case *kmsg.ControllerRegistrationRequest:
		r := q.ResponseKind().(*kmsg.ControllerRegistrationResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		return r
	case *kmsg.AddRaftVoterRequest:
		r := q.ResponseKind().(*kmsg.AddRaftVoterResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		return r
	case *kmsg.RemoveRaftVoterRequest:
		r := q.ResponseKind().(*kmsg.RemoveRaftVoterResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		return r
	case *kmsg.UnregisterControllerRequest:
		r := q.ResponseKind().(*kmsg.UnregisterControllerResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		return r
	case *kmsg.AllocateProducerIDsRequest:
		r := q.ResponseKind().(*kmsg.AllocateProducerIDsResponse)
		r.ErrorCode = code
		return r
	case *kmsg.DescribeQuorumRequest:
		r := q.ResponseKind().(*kmsg.DescribeQuorumResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		return r
	case *kmsg.ConsumerGroupHeartbeatRequest:
		r := q.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		return r
	}
	if r := securityError(req, code, text); r != nil {
		return r
	}
	if r := groupErrorResponse(req, code, text); r != nil {
		return r
	}
	return transactionsError(req, code)
}

// ErrorCode returns the error code of a response as a whole, or 0 if the response only has error
// codes for its parts.
func ErrorCode(resp kmsg.Response) int16 {
	if resp == nil {
		return 0
	}
	f := reflect.ValueOf(resp).Elem().FieldByName("ErrorCode")
	if !f.IsValid() {
		return 0
	}
	return int16(f.Int())
}

// NotActive reports whether a node rejected a request because it isn't the active controller, or
// because it doesn't know one. For quorum requests, controllers report this as
// NOT_LEADER_OR_FOLLOWER.
func NotActive(resp kmsg.Response) bool {
	refused := func(code int16) bool {
		return code == kerr.NotController.Code || code == kerr.NotLeaderOrFollower.Code
	}
	switch r := resp.(type) {
	case *kmsg.CreateTopicsResponse:
		return slices.ContainsFunc(r.Topics, func(t kmsg.CreateTopicsResponseTopic) bool { return refused(t.ErrorCode) })
	case *kmsg.DescribeQuorumResponse:
		for _, t := range r.Topics {
			if slices.ContainsFunc(t.Partitions, func(p kmsg.DescribeQuorumResponseTopicPartition) bool { return refused(p.ErrorCode) }) {
				return true
			}
		}
	}
	return refused(ErrorCode(resp))
}

// WithErrorCode sets the top-level error code of a response and returns the response. It returns
// nil if the API has no such code.
func WithErrorCode(resp kmsg.Response, code int16) kmsg.Response {
	f := reflect.ValueOf(resp).Elem().FieldByName("ErrorCode")
	if !f.IsValid() {
		return nil
	}
	f.SetInt(int64(code))
	return resp
}
