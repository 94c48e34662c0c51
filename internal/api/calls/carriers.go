package calls

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// carrier is one of Kafka's requests, in a form that changes nothing there.
type carrier struct {
	name  string // Kafka's name of the API
	empty func() kmsg.Request
	// unknown, if not nil, is the error with which one of Kafka's listeners refuses it.
	unknown error
}

var (
	describeCluster    = &carrier{name: "DescribeCluster", empty: kmsg.DescribeCluster.Request, unknown: kerr.MismatchedEndpointType}
	alterLogDirs       = &carrier{name: "AlterReplicaLogDirs", empty: kmsg.AlterReplicaLogDirs.Request}
	alterReassignments = &carrier{name: "AlterPartitionReassignments", empty: kmsg.AlterPartitionAssignments.Request}

	describeControllers = &carrier{name: "DescribeCluster", empty: func() kmsg.Request {
		req := kmsg.NewPtrDescribeClusterRequest()
		req.EndpointType = 2
		return req
	}}
	listReassignments = &carrier{name: "ListPartitionReassignments", empty: func() kmsg.Request {
		req := kmsg.NewPtrListPartitionReassignmentsRequest()
		req.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{} // nil means all
		return req
	}}
	listGroups = &carrier{name: "ListGroups", empty: func() kmsg.Request {
		req := kmsg.NewPtrListGroupsRequest()
		req.StatesFilter = []string{"Dead"} // no group has this state
		return req
	}}
	alterPartition = &carrier{name: "AlterPartition", empty: func() kmsg.Request {
		req := kmsg.NewPtrAlterPartitionRequest()
		req.Version, req.BrokerID = req.MaxVersion(), int32(kafka.NoBroker)
		return req
	}}
)

// requestTags returns nil if req carries no call. An AlterPartition with topics is always Kafka's.
func requestTags(req kmsg.Request) *kmsg.Tags {
	switch m := req.(type) {
	case *kmsg.DescribeClusterRequest:
		return &m.UnknownTags
	case *kmsg.AlterReplicaLogDirsRequest:
		return &m.UnknownTags
	case *kmsg.AlterPartitionAssignmentsRequest:
		return &m.UnknownTags
	case *kmsg.ListPartitionReassignmentsRequest:
		return &m.UnknownTags
	case *kmsg.ListGroupsRequest:
		return &m.UnknownTags
	case *kmsg.AlterPartitionRequest:
		if len(m.Topics) == 0 {
			return &m.UnknownTags
		}
	}
	return nil
}

// parts points into a carrier's response. code and message are nil if it has none.
type parts struct {
	tags    *kmsg.Tags
	code    *int16
	message **string
}

func partsOf(resp kmsg.Response) parts {
	switch m := resp.(type) {
	case *kmsg.DescribeClusterResponse:
		return parts{&m.UnknownTags, &m.ErrorCode, &m.ErrorMessage}
	case *kmsg.AlterPartitionAssignmentsResponse:
		return parts{&m.UnknownTags, &m.ErrorCode, &m.ErrorMessage}
	case *kmsg.ListPartitionReassignmentsResponse:
		return parts{&m.UnknownTags, &m.ErrorCode, &m.ErrorMessage}
	case *kmsg.ListGroupsResponse:
		return parts{&m.UnknownTags, &m.ErrorCode, nil}
	case *kmsg.AlterPartitionResponse:
		return parts{&m.UnknownTags, &m.ErrorCode, nil}
	case *kmsg.AlterReplicaLogDirsResponse: // only its partitions have codes
		if len(m.Topics) == 1 && len(m.Topics[0].Partitions) == 1 {
			return parts{&m.UnknownTags, &m.Topics[0].Partitions[0].ErrorCode, nil}
		}
		return parts{tags: &m.UnknownTags}
	}
	return parts{tags: new(kmsg.Tags)}
}

// setOutcome puts the code of err, which may be nil, into a response. subject names the partition
// that has the code in AlterReplicaLogDirs.
func setOutcome(resp kmsg.Response, subject kafka.TopicPartition, err error) {
	if m, ok := resp.(*kmsg.AlterReplicaLogDirsResponse); ok {
		m.Topics = []kmsg.AlterReplicaLogDirsResponseTopic{{
			Topic: subject.Topic, Partitions: []kmsg.AlterReplicaLogDirsResponseTopicPartition{{Partition: subject.Partition}},
		}}
	}
	p := partsOf(resp)
	*p.code = kerr.Code(err)
	if p.message != nil {
		*p.message = kerr.Message(err)
	}
}

// err returns the response's error, or nil.
func (p parts) err() error {
	switch {
	case p.code == nil || *p.code == 0:
		return nil
	case p.message == nil:
		return codeError(*p.code, nil)
	}
	return codeError(*p.code, *p.message)
}
