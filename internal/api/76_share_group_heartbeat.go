package api

// ShareGroupHeartbeat, version 1 (KIP-932). Share consumers use it to join a group, remain in it,
// receive their partitions, and leave.

import (
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// uuidTextLength is the length of a UUID in its longest notation, and Kafka's limit for the id of
// a share group's member.
const uuidTextLength = 36

// ShareGroupHeartbeat handles API 76.
func (g *Groups) ShareGroupHeartbeat(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrShareGroupHeartbeatRequest()
	if !decodeKept(r, req) {
		return nil
	}
	var denied error
	switch {
	case !g.shareProtocol():
		denied = kerr.UnsupportedVersion
	case !g.mayGroup(r, kmsg.ACLOperationRead, req.GroupID):
		denied = kerr.GroupAuthorizationFailed
	case req.MemberID == "" || utf8.RuneCountInString(req.MemberID) > uuidTextLength:
		denied = kerr.InvalidRequest
	case !g.mayDescribeAll(r, req.SubscribedTopicNames):
		denied = kerr.TopicAuthorizationFailed
	}
	if denied != nil {
		respond(r, &kmsg.ShareGroupHeartbeatResponse{ErrorCode: kerr.Code(denied)})
		return nil
	}
	if err := group.CheckShareGroupHeartbeat(req); err != nil {
		return refuse(r, req, err)
	}
	from := clientOf(r)
	var next *kmsg.InitializeShareGroupStateRequest
	return g.ask(req.GroupID, func(s *group.Shard, now time.Time, call coordinator.Call) (out coordinator.Result) {
		out, next = s.ShareGroupHeartbeat(now, call, from, req)
		return out
	}, func(resp kmsg.Response, err error) kmsg.Response {
		if err != nil {
			return schema.ErrorResponse(req, err)
		}
		if next != nil {
			// The member doesn't wait. A later heartbeat assigns the partitions or tries again.
			g.initializeShareState(next, false, func(*kmsg.InitializeShareGroupStateResponse, error) {})
		}
		return resp
	})
}

// shareProtocol reports whether the cluster has share groups enabled.
func (g *Groups) shareProtocol() bool {
	return g.Broker.Image().FeatureLevel(metadata.ShareVersionFeature) >= 1
}

// initializeShareState sends a request to the share coordinators, and their response to the group's
// shard. It calls done with that response and the shard's error. chosen says whether a client has
// chosen the offsets.
func (g *Groups) initializeShareState(req *kmsg.InitializeShareGroupStateRequest, chosen bool, done func(*kmsg.InitializeShareGroupStateResponse, error)) {
	g.Broker.ShareStates.Initialize(req, func(resp *kmsg.InitializeShareGroupStateResponse) {
		g.Shards.Do(g.Shards.Partition(req.GroupID), func(s *group.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
			return s.ShareStateInitialized(call, req.GroupID, resp, chosen)
		}, func(_ kmsg.Response, err error) { done(resp, err) })
	})
}
