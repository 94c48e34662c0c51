package api

// DescribeShareGroupOffsets, versions 0 and 1 (KIP-932, 1226). It returns the start offsets and the
// lag of share groups. The group's shard knows the partitions, the share coordinators know the
// start offsets, and the partitions' leaders know the end offsets.

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

type (
	sharedTopic          = kmsg.DescribeShareGroupOffsetsRequestGroupTopic
	sharedTopicOffsets   = kmsg.DescribeShareGroupOffsetsResponseGroupTopic
	sharePartitionOffset = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
)

// maxDescribedShares limits the partitions that one request looks up. Each takes at most four bytes
// in the request, and several hundred until its coordinator has answered. The value is a guess.
const maxDescribedShares = 250_000

var errTooManyShares = kerr.InvalidRequest.With("The request asks for more than %d partitions. Send several smaller ones.", maxDescribedShares)

// DescribeShareGroupOffsets handles API 90.
func (g *Groups) DescribeShareGroupOffsets(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	if !decodeKept(r, req) {
		return nil
	}
	resp := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
	resp.Groups = make([]kmsg.DescribeShareGroupOffsetsResponseGroup, len(req.Groups))
	p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) { respond(r, resp) }}
	done := afterAll(len(req.Groups), p.Complete)
	asked := new(atomic.Int64)
	for i, x := range req.Groups {
		out := &resp.Groups[i]
		out.GroupID = x.GroupID
		switch {
		case !g.shareProtocol():
			out.ErrorCode = kerr.UnsupportedVersion.Code
			done()
		case !g.mayGroup(r, kmsg.ACLOperationDescribe, x.GroupID):
			out.ErrorCode = kerr.GroupAuthorizationFailed.Code
			done()
		case x.Topics == nil:
			g.describeAllShared(r, asked, out, done)
		default:
			var allowed []sharedTopic
			for _, t := range x.Topics {
				if err := g.Broker.Authorize.topic(r, kmsg.ACLOperationDescribe, t.Topic); err != nil {
					out.Topics = append(out.Topics, noShareOffsets(t, err))
				} else {
					allowed = append(allowed, t)
				}
			}
			g.describeShared(allowed, asked, out, done)
		}
	}
	return p
}

// describeAllShared adds all topics of a group that the client may describe to out.
func (g *Groups) describeAllShared(r *rpc.Request, asked *atomic.Int64, out *kmsg.DescribeShareGroupOffsetsResponseGroup, done func()) {
	visible := g.Broker.Authorize.later(r, auth.Action{Operation: kmsg.ACLOperationDescribe, Type: kmsg.ACLResourceTypeTopic, Quiet: true})
	var topics []sharedTopic
	g.Shards.Do(g.Shards.Partition(out.GroupID), func(s *group.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		topics = s.SharedPartitions(out.GroupID)
		return coordinator.AnswerAtOnce(call, nil)
	}, func(_ kmsg.Response, err error) {
		if err != nil {
			out.ErrorCode, out.ErrorMessage = kerr.Code(err), kerr.Message(err)
			done()
			return
		}
		g.describeShared(slices.DeleteFunc(topics, func(t sharedTopic) bool { return visible != nil && !visible(t.Topic) }), asked, out, done)
	})
}

// describeShared adds topics to out, in front of those that it has. asked counts the partitions of
// the whole request.
func (g *Groups) describeShared(topics []sharedTopic, asked *atomic.Int64, out *kmsg.DescribeShareGroupOffsetsResponseGroup, done func()) {
	image, names := g.Broker.Image(), map[kafka.TopicID]string{}
	req := &kmsg.ReadShareGroupStateSummaryRequest{GroupID: out.GroupID}
	var unknown []sharedTopicOffsets
	for _, x := range topics {
		if asked.Add(int64(len(x.Partitions))) > maxDescribedShares {
			out.Topics, out.ErrorCode, out.ErrorMessage = nil, errTooManyShares.Code, kerr.Message(errTooManyShares)
			done()
			return
		}
		t := image.Topic(x.Topic)
		if t == nil {
			unknown = append(unknown, noShareOffsets(x, nil))
			continue
		}
		read := kmsg.ReadShareGroupStateSummaryRequestTopic{TopicID: t.ID}
		for _, p := range x.Partitions {
			read.Partitions = append(read.Partitions, kmsg.ReadShareGroupStateSummaryRequestTopicPartition{Partition: p})
		}
		req.Topics, names[t.ID] = append(req.Topics, read), t.Name
	}
	out.Topics = append(unknown, out.Topics...)
	if len(req.Topics) == 0 {
		done()
		return
	}
	g.Broker.ShareStates.ReadSummary(req, func(summary *kmsg.ReadShareGroupStateSummaryResponse) {
		var started []kafka.TopicPartition
		for _, t := range summary.Topics {
			for _, p := range t.Partitions {
				if hasLag(&p) {
					started = append(started, kafka.TopicPartition{Topic: names[t.TopicID], Partition: p.Partition})
				}
			}
		}
		g.Broker.ShareStates.EndOffsets(started, func(ends []kafka.Offset, errs []error) {
			out.Topics = append(shareOffsets(summary, names, ends, errs), out.Topics...)
			done()
		})
	})
}

// hasLag reports whether enough is known about a partition to compute its lag.
func hasLag(p *kmsg.ReadShareGroupStateSummaryResponseTopicPartition) bool {
	return p.ErrorCode == 0 && p.StartOffset != kafka.NoOffset && p.DeliveryCompleteCount != -1
}

// shareOffsets combines the answers of the share coordinators and the leaders. ends and errs have
// an entry for each partition that passes hasLag.
func shareOffsets(summary *kmsg.ReadShareGroupStateSummaryResponse, names map[kafka.TopicID]string, ends []kafka.Offset, errs []error) (out []sharedTopicOffsets) {
	for _, t := range summary.Topics {
		topic := sharedTopicOffsets{Topic: names[t.TopicID], TopicID: t.TopicID}
		for _, p := range t.Partitions {
			x := sharePartitionOffset{Partition: p.Partition, StartOffset: p.StartOffset, LeaderEpoch: p.LeaderEpoch, Lag: -1}
			if p.ErrorCode != 0 { // Kafka reports no offset and no error
				x.StartOffset, x.LeaderEpoch = kafka.NoOffset, 0
			} else if hasLag(&p) {
				x.ErrorCode, x.ErrorMessage = kerr.Code(errs[0]), kerr.Message(errs[0])
				if x.ErrorCode == 0 {
					x.Lag = ends[0] - p.StartOffset - int64(p.DeliveryCompleteCount)
				}
				ends, errs = ends[1:], errs[1:]
			}
			topic.Partitions = append(topic.Partitions, x)
		}
		out = append(out, topic)
	}
	return out
}

// noShareOffsets describes a topic without offsets. err may be nil.
func noShareOffsets(t sharedTopic, err error) sharedTopicOffsets {
	out, text := sharedTopicOffsets{Topic: t.Topic}, kerr.Message(err)
	for _, p := range t.Partitions {
		out.Partitions = append(out.Partitions, sharePartitionOffset{Partition: p, StartOffset: kafka.NoOffset, Lag: -1, ErrorCode: kerr.Code(err), ErrorMessage: text})
	}
	return out
}
