package api

// StreamsGroupHeartbeat, versions 0 and 1 (KIP-1071). The threads of a Kafka Streams application
// use it to join their group, remain in it, receive their tasks, and leave.

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// StreamsGroupHeartbeat handles API 88.
func (g *Groups) StreamsGroupHeartbeat(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	if !decodeKept(r, req) {
		return nil
	}
	if err := g.admitStreamsMember(r, req); err != nil {
		resp := schema.ErrorResponse(req, err).(*kmsg.StreamsGroupHeartbeatResponse)
		if !errors.Is(err, kerr.StreamsInvalidTopology) {
			resp.ErrorMessage = nil
		}
		respond(r, resp)
		return nil
	}
	from := clientOf(r)
	checked, err := group.CheckStreamsGroupHeartbeat(from, req)
	if err != nil {
		return refuse(r, req, err)
	}
	var resp kmsg.Response
	var missing []kmsg.CreateTopicsRequestTopic
	var handled time.Time
	p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) {
		if len(missing) > 0 {
			g.createInternalTopics(r, from.ID, handled, missing, resp.(*kmsg.StreamsGroupHeartbeatResponse))
		}
		respond(r, resp)
	}}
	g.Shards.Do(g.Shards.Partition(req.Group), func(s *group.Shard, now time.Time, call coordinator.Call) (out coordinator.Result) {
		out, missing = s.StreamsGroupHeartbeat(now, call, checked)
		handled = now
		return out
	}, func(got kmsg.Response, err error) {
		resp = got
		if err != nil {
			resp, missing = schema.ErrorResponse(req, err), nil
		}
		p.Complete()
	})
	return p
}

// streamsProtocol reports whether groups can use the streams protocol.
func (g *Groups) streamsProtocol() bool {
	return g.Broker.Image().FeatureLevel(metadata.StreamsVersionFeature) >= 1 &&
		slices.Contains(g.Broker.Config().GroupCoordinatorRebalanceProtocols(), "streams")
}

// admitStreamsMember checks whether the client may use the group and the topics of its topology.
func (g *Groups) admitStreamsMember(r *rpc.Request, req *kmsg.StreamsGroupHeartbeatRequest) error {
	switch {
	case !g.streamsProtocol():
		return kerr.UnsupportedVersion
	case !g.mayGroup(r, kmsg.ACLOperationRead, req.Group):
		return kerr.GroupAuthorizationFailed
	case req.Topology == nil:
		return nil
	}
	var topics, internal, invalid []string
	seen := map[string]bool{}
	for _, s := range req.Topology.Subtopologies {
		for _, name := range subtopologyTopics(s.SourceTopics, s.RepartitionSinkTopics, s.RepartitionSourceTopics, s.StateChangelogTopics) {
			switch {
			case seen[name]:
			case kafka.IsInternalTopic(name):
				internal = append(internal, name)
			case kafka.CheckTopicName(name) != "":
				invalid = append(invalid, name)
			default:
				topics = append(topics, name)
			}
			seen[name] = true
		}
	}
	switch {
	case internal != nil:
		return kerr.StreamsInvalidTopology.With("Use of Kafka internal topics %s in a Kafka Streams topology is prohibited.", strings.Join(internal, ","))
	case invalid != nil:
		return kerr.StreamsInvalidTopology.With("Topic names %.10000s are not valid topic names.", strings.Join(invalid, ","))
	case !g.mayDescribeAll(r, topics):
		return kerr.TopicAuthorizationFailed
	}
	return nil
}

func subtopologyTopics(sources, sinks []string, repartitioned, changelogs []kmsg.TopicInfo) []string {
	names := slices.Concat(sources, sinks)
	for _, t := range slices.Concat(repartitioned, changelogs) {
		names = append(names, t.Topic)
	}
	return names
}
