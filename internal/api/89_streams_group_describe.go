package api

// StreamsGroupDescribe, versions 0 and 1 (KIP-1071, 1331). It returns the topology and the members
// of streams groups.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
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
	parts := g.describable(r, g.streamsProtocol(), req.Groups, refuseGroup)
	return g.askAll(parts, func(p *part, s *group.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return s.StreamsGroupDescribe(call, p.groups)
	}, func(r *rpc.Request) {
		for _, p := range parts {
			if p.err != nil {
				for _, name := range p.groups {
					refuseGroup(name, p.err, nil)
				}
				continue
			}
			for _, d := range p.resp.(*kmsg.StreamsGroupDescribeResponse).Groups {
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
		}
		respond(r, resp)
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
