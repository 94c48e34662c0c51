package api

// LeaveGroup, versions 0 to 5 (KIP-345, 800). It removes members from a group. Up to version 2, a
// request contains only one member, and its error applies to the whole request.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// LeaveGroup handles API 13.
func (g *Groups) LeaveGroup(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrLeaveGroupRequest()
	if !decodeKept(r, req) {
		return nil
	}
	if err := g.checkGroup(r, kmsg.ACLOperationRead, req.Group); err != nil {
		return refuse(r, req, err)
	}
	if req.Version < 3 {
		req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	return g.ask(req.Group, func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.LeaveGroup(now, call, req)
	}, func(resp kmsg.Response, err error) kmsg.Response {
		if err != nil {
			return schema.ErrorResponse(req, err)
		}
		if out := resp.(*kmsg.LeaveGroupResponse); req.Version < 3 && out.ErrorCode == 0 && len(out.Members) == 1 {
			out.ErrorCode = out.Members[0].ErrorCode
		}
		return resp
	})
}
