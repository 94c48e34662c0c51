package api

// ListGroups, versions 0 to 5 (KIP-518, 848). It lists the groups coordinated by this broker.

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// ListGroups handles API 16.
func (g *Groups) ListGroups(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrListGroupsRequest()
	if !decodeKept(r, req) {
		return nil
	}
	if p, served := g.serveCall(r, req); served {
		return p
	}
	var parts []*part
	for _, n := range g.Shards.Led() {
		parts = append(parts, &part{partition: n})
	}
	all := g.Broker.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster, clusterName)
	return g.askAll(parts, func(_ *part, s *group.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return s.ListGroups(call, req)
	}, func(r *rpc.Request) {
		resp := kmsg.NewPtrListGroupsResponse()
		for _, p := range parts {
			if kerr.Code(p.err) == kerr.NotCoordinator.Code {
				continue // the shard has moved to another broker
			} else if p.err != nil {
				refuse(r, req, p.err)
				return
			}
			resp.Groups = append(resp.Groups, p.resp.(*kmsg.ListGroupsResponse).Groups...)
		}
		if !all {
			resp.Groups = slices.DeleteFunc(resp.Groups, func(x kmsg.ListGroupsResponseGroup) bool {
				return !g.Broker.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, x.Group)
			})
		}
		respond(r, resp)
	})
}
