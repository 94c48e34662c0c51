package api

// Heartbeat, versions 0 to 4 (KIP-345). Members send it to remain in their classic group.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Heartbeat handles API 12.
func (g *Groups) Heartbeat(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrHeartbeatRequest()
	if !decodeKept(r, req) {
		return nil
	}
	if err := g.checkGroup(r, kmsg.ACLOperationRead, req.Group); err != nil {
		return refuse(r, req, err)
	}
	return g.ask(req.Group, func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.Heartbeat(now, call, req)
	}, func(resp kmsg.Response, err error) kmsg.Response {
		if kerr.Code(err) == kerr.CoordinatorLoadInProgress.Code {
			return kmsg.NewPtrHeartbeatResponse() // session timeouts start once the group is loaded
		} else if err != nil {
			return schema.ErrorResponse(req, err)
		}
		return resp
	})
}
