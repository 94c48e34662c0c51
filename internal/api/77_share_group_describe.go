package api

// ShareGroupDescribe, version 1 (KIP-932). It returns the members of share groups.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// ShareGroupDescribe handles API 77.
func (g *Groups) ShareGroupDescribe(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrShareGroupDescribeRequest()
	if !decodeKept(r, req) {
		return nil
	}
	resp := kmsg.NewPtrShareGroupDescribeResponse()
	refuseGroup := func(name string, err error, text *string) {
		d := kmsg.NewShareGroupDescribeResponseGroup()
		d.GroupID, d.ErrorCode, d.ErrorMessage = name, kerr.Code(err), text
		resp.Groups = append(resp.Groups, d)
	}
	return g.describe(r, resp, g.shareProtocol(), req.GroupIDs, refuseGroup, (*group.Shard).ShareGroupDescribe, func(r *rpc.Request, part kmsg.Response) {
		for _, d := range part.(*kmsg.ShareGroupDescribeResponse).Groups {
			if !g.mayDescribeAll(r, assignedTopics(&d)) {
				refuseGroup(d.GroupID, errHiddenTopics, kerr.Message(errHiddenTopics))
				continue
			}
			if req.IncludeAuthorizedOperations && d.ErrorCode == 0 {
				d.AuthorizedOperations = g.Broker.Authorize.operations(r, groupOperations, kmsg.ACLResourceTypeGroup, d.GroupID)
			}
			resp.Groups = append(resp.Groups, d)
		}
	})
}

// assignedTopics returns the topics that the members of a share group read.
func assignedTopics(d *kmsg.ShareGroupDescribeResponseGroup) (names []string) {
	for i := range d.Members {
		for _, t := range d.Members[i].Assignment.TopicPartitions {
			names = append(names, t.Topic)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
