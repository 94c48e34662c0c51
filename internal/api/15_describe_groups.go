package api

// DescribeGroups, versions 0 to 6 (KIP-430, 1043). It returns the members of classic groups.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// DescribeGroups handles API 15.
func (g *Groups) DescribeGroups(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrDescribeGroupsRequest()
	if !decodeKept(r, req) {
		return nil
	}
	resp := kmsg.NewPtrDescribeGroupsResponse()
	refuseGroup := func(name string, err error) {
		d := kmsg.NewDescribeGroupsResponseGroup()
		d.Group, d.ErrorCode = name, kerr.Code(err)
		resp.Groups = append(resp.Groups, d)
	}
	var allowed []string
	for _, name := range req.Groups {
		if g.mayGroup(r, kmsg.ACLOperationDescribe, name) {
			allowed = append(allowed, name)
		} else {
			refuseGroup(name, kerr.GroupAuthorizationFailed)
		}
	}
	parts := g.parts(allowed)
	return g.askAll(parts, func(p *part, s *group.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return s.DescribeGroups(call, p.groups, req.Version)
	}, func(r *rpc.Request) {
		for _, p := range parts {
			if p.err != nil {
				for _, name := range p.groups {
					refuseGroup(name, p.err)
				}
				continue
			}
			for _, d := range p.resp.(*kmsg.DescribeGroupsResponse).Groups {
				if req.IncludeAuthorizedOperations && d.ErrorCode == 0 {
					d.AuthorizedOperations = g.Broker.Authorize.operations(r, groupOperations, kmsg.ACLResourceTypeGroup, d.Group)
				}
				resp.Groups = append(resp.Groups, d)
			}
		}
		respond(r, resp)
	})
}
