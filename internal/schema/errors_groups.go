package schema

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// groupErrorResponse is ErrorResponse for requests to a group coordinator.
func groupErrorResponse(req kmsg.Request, code int16, text *string) kmsg.Response {
	switch q := req.(type) {
	case *kmsg.OffsetCommitRequest:
		r := q.ResponseKind().(*kmsg.OffsetCommitResponse)
		for i := range q.Topics {
			t := &q.Topics[i]
			rt := kmsg.OffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
			for j := range t.Partitions {
				rt.Partitions = append(rt.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: t.Partitions[j].Partition, ErrorCode: code})
			}
			r.Topics = append(r.Topics, rt)
		}
		return r
	case *kmsg.TxnOffsetCommitRequest:
		r := q.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
		for i := range q.Topics {
			t := &q.Topics[i]
			rt := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
			for j := range t.Partitions {
				rt.Partitions = append(rt.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: t.Partitions[j].Partition, ErrorCode: code})
			}
			r.Topics = append(r.Topics, rt)
		}
		return r
	case *kmsg.JoinGroupRequest:
		r := q.ResponseKind().(*kmsg.JoinGroupResponse)
		r.Default()
		r.ErrorCode = code
		return r
	case *kmsg.HeartbeatRequest:
		r := q.ResponseKind().(*kmsg.HeartbeatResponse)
		r.ErrorCode = code
		return r
	case *kmsg.LeaveGroupRequest:
		r := q.ResponseKind().(*kmsg.LeaveGroupResponse)
		r.ErrorCode = code
		return r
	case *kmsg.SyncGroupRequest:
		r := q.ResponseKind().(*kmsg.SyncGroupResponse)
		r.ErrorCode = code
		return r
	case *kmsg.ListGroupsRequest:
		r := q.ResponseKind().(*kmsg.ListGroupsResponse)
		r.ErrorCode = code
		return r
	case *kmsg.OffsetDeleteRequest:
		r := q.ResponseKind().(*kmsg.OffsetDeleteResponse)
		r.ErrorCode = code
		return r
	case *kmsg.ShareGroupHeartbeatRequest:
		r := q.ResponseKind().(*kmsg.ShareGroupHeartbeatResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		return r
	case *kmsg.AlterShareGroupOffsetsRequest:
		r := q.ResponseKind().(*kmsg.AlterShareGroupOffsetsResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		return r
	case *kmsg.DeleteShareGroupOffsetsRequest:
		r := q.ResponseKind().(*kmsg.DeleteShareGroupOffsetsResponse)
		r.ErrorCode, r.ErrorMessage = code, text
		return r
	case *kmsg.StreamsGroupHeartbeatRequest:
		r := q.ResponseKind().(*kmsg.StreamsGroupHeartbeatResponse)
		r.ErrorCode, r.ErrorMessage, r.Status = code, text, []kmsg.StreamsGroupHeartbeatResponseStatus{}
		return r
	}
	return nil
}
