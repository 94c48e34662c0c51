package api

// ConsumerGroupHeartbeat, versions 0 and 1 (KIP-848, 1082). Consumers use it to join a group,
// remain in it, receive their partitions, and leave.

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// ConsumerGroupHeartbeat handles API 68.
func (g *Groups) ConsumerGroupHeartbeat(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	if !decodeKept(r, req) {
		return nil
	}
	if !g.consumerProtocol() {
		return refuse(r, req, kerr.UnsupportedVersion)
	}
	if !g.mayGroup(r, kmsg.ACLOperationRead, req.Group) {
		respond(r, &kmsg.ConsumerGroupHeartbeatResponse{ErrorCode: kerr.GroupAuthorizationFailed.Code})
		return nil
	}
	if !g.mayDescribeAll(r, req.SubscribedTopicNames) {
		respond(r, &kmsg.ConsumerGroupHeartbeatResponse{ErrorCode: kerr.TopicAuthorizationFailed.Code})
		return nil
	}
	if err := group.CheckConsumerGroupHeartbeat(g.Broker.Config(), req); err != nil {
		return refuse(r, req, err)
	}
	// A regular expression only matches topics that the client may describe.
	mayDescribe := g.Broker.Authorize.later(r, auth.Action{Operation: kmsg.ACLOperationDescribe, Type: kmsg.ACLResourceTypeTopic, Quiet: true})
	from := clientOf(r)
	return askShard(r, g.Shards, req.Group, req, func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.ConsumerGroupHeartbeat(now, call, from, mayDescribe, req)
	})
}

// consumerProtocol reports whether groups can use the consumer protocol.
func (g *Groups) consumerProtocol() bool {
	return g.Broker.Image().FeatureLevel(metadata.GroupVersionFeature) >= 1 &&
		slices.Contains(g.Broker.Config().GroupCoordinatorRebalanceProtocols(), "consumer")
}
