package api

// StreamsGroupDescribe, versions 0 and 1 (KIP-1071, 1331). It returns the topology and the members
// of streams groups.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// descriptionNotStored is the status of a topology's description without a plug-in that stores it.
const descriptionNotStored = 1

var errHiddenTopology = kerr.TopicAuthorizationFailed.With("The described group uses topics that the client is not authorized to describe.")

// StreamsGroupDescribe handles API 89.
func (g *Groups) StreamsGroupDescribe(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrStreamsGroupDescribeRequest()
	if !decodeKept(r, req) {
		return nil
	}
	resp := kmsg.NewPtrStreamsGroupDescribeResponse()
	refuseGroup := func(name string, err error, text *string) {
		d := kmsg.NewStreamsGroupDescribeResponseGroup()
		d.Group, d.ErrorCode, d.ErrorMessage = name, kerr.Code(err), text
		resp.Groups = append(resp.Groups, d)
	}
	return g.describe(r, resp, g.streamsProtocol(), req.Groups, refuseGroup, (*group.Shard).StreamsGroupDescribe, func(r *rpc.Request, part kmsg.Response) {
		for _, d := range part.(*kmsg.StreamsGroupDescribeResponse).Groups {
			if d.Topology != nil && !g.seesTopology(r, d.Topology) {
				refuseGroup(d.Group, errHiddenTopology, kerr.Message(errHiddenTopology))
				continue
			}
			if req.IncludeAuthorizedOperations && d.ErrorCode == 0 {
				d.AuthorizedOperations = g.Broker.Authorize.operations(r, groupOperations, kmsg.ACLResourceTypeGroup, d.Group)
			}
			if req.IncludeTopologyDescription && d.ErrorCode == 0 {
				d.TopologyDescriptionStatus = descriptionNotStored
			}
			resp.Groups = append(resp.Groups, d)
		}
	})
}

// seesTopology reports whether the client may describe all topics of a topology.
func (g *Groups) seesTopology(r *rpc.Request, t *kmsg.StreamsGroupDescribeResponseGroupTopology) bool {
	for _, s := range t.Subtopologies {
		if !g.mayDescribeAll(r, subtopologyTopics(s.SourceTopics, s.RepartitionSinkTopics, s.RepartitionSourceTopics, s.StateChangelogTopics)) {
			return false
		}
	}
	return true
}
