package api

// ConsumerGroupDescribe, versions 0 and 1 (KIP-848, 1099). It returns the members of groups using
// the consumer protocol.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// ConsumerGroupDescribe handles API 69.
func (g *Groups) ConsumerGroupDescribe(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	if !decodeKept(r, req) {
		return nil
	}
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	refuseGroup := func(name string, err error, text *string) {
		d := kmsg.NewConsumerGroupDescribeResponseGroup()
		d.Group, d.ErrorCode, d.ErrorMessage = name, kerr.Code(err), text
		resp.Groups = append(resp.Groups, d)
	}
	return g.describe(r, resp, g.consumerProtocol(), req.Groups, refuseGroup, (*group.Shard).ConsumerGroupDescribe, func(r *rpc.Request, part kmsg.Response) {
		for _, d := range part.(*kmsg.ConsumerGroupDescribeResponse).Groups {
			if !g.seesAll(r, &d) {
				refuseGroup(d.Group, errHiddenTopics, kerr.Message(errHiddenTopics))
				continue
			}
			if req.IncludeAuthorizedOperations && d.ErrorCode == 0 {
				d.AuthorizedOperations = g.Broker.Authorize.operations(r, groupOperations, kmsg.ACLResourceTypeGroup, d.Group)
			}
			resp.Groups = append(resp.Groups, d)
		}
	})
}

// seesAll reports whether the client may describe all topics that the group's members read.
func (g *Groups) seesAll(r *rpc.Request, d *kmsg.ConsumerGroupDescribeResponseGroup) bool {
	if g.Broker.Authorize == nil {
		return true
	}
	asked := map[string]bool{}
	for i := range d.Members {
		m := &d.Members[i]
		for _, list := range [][]kmsg.AssignmentTopicPartition{m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions} {
			for _, t := range list {
				if !asked[t.Topic] && !g.mayTopic(r, kmsg.ACLOperationDescribe, t.Topic) {
					return false
				}
				asked[t.Topic] = true
			}
		}
	}
	return true
}
