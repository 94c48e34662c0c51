package api

// SyncGroup, versions 0 to 5 (KIP-345, 559). The leader of a classic group sends the assignment,
// and each member receives its part.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// SyncGroup handles API 14.
func (g *Groups) SyncGroup(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrSyncGroupRequest()
	if !decodeKept(r, req) {
		return nil
	}
	if req.Version >= 5 && (req.ProtocolType == nil || req.Protocol == nil) {
		return refuse(r, req, kerr.InconsistentGroupProtocol)
	}
	if err := g.checkGroup(r, kmsg.ACLOperationRead, req.Group); err != nil {
		return refuse(r, req, err)
	}
	return askShard(r, g.Shards, req.Group, req, func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.SyncGroup(now, call, req)
	})
}
