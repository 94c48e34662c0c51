package api

// StreamsGroupTopologyDescriptionUpdate, version 0 (KIP-1331). Kafka passes the description to a
// Java plug-in, and has none by default. The responses are those of Kafka without a plug-in.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// StreamsGroupTopologyDescriptionUpdate handles API 93.
func (g *Groups) StreamsGroupTopologyDescriptionUpdate(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateRequest()
	if !decodeBody(r, req, r.Body) {
		return nil
	}
	resp := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateResponse()
	resp.ErrorCode = kerr.UnsupportedVersion.Code
	switch {
	case !g.streamsProtocol():
	case !g.mayGroup(r, kmsg.ACLOperationRead, req.Group):
		resp.ErrorCode = kerr.GroupAuthorizationFailed.Code
	default:
		resp.ErrorMessage = kmsg.StringPtr("The broker has no streams group topology description plugin configured.")
	}
	respond(r, resp)
	return nil
}
