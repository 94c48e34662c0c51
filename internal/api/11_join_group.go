package api

// JoinGroup, versions 0 to 9 (KIP-62, 345, 394, 559, 800, 814). It adds a client to a classic
// group. The response is sent once all members have joined.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// JoinGroup handles API 11.
func (g *Groups) JoinGroup(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrJoinGroupRequest()
	if !decodeKept(r, req) {
		return nil
	}
	if req.Version == 0 {
		req.RebalanceTimeoutMillis = req.SessionTimeoutMillis
	}
	c := g.Broker.Config()
	timeout := int64(req.SessionTimeoutMillis)
	refuseMember := func(err error) *rpc.Pending {
		resp := schema.ErrorResponse(req, err).(*kmsg.JoinGroupResponse)
		resp.MemberID = req.MemberID
		respond(r, resp)
		return nil
	}
	switch {
	case !g.mayGroup(r, kmsg.ACLOperationRead, req.Group):
		return refuse(r, req, kerr.GroupAuthorizationFailed)
	case req.Group == "":
		return refuseMember(kerr.InvalidGroupID)
	case timeout < c.GroupMinSessionTimeout().Milliseconds() || timeout > c.GroupMaxSessionTimeout().Milliseconds():
		return refuseMember(kerr.InvalidSessionTimeout)
	}
	from := clientOf(r)
	return askShard(r, g.Shards, req.Group, req, func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.JoinGroup(now, call, from, req)
	})
}
