package api

// ListOffsets, versions 0 to 11 (KIP-79, 98 isolation level, 207, 320 epochs, 734 max timestamp,
// 405 and 1005 tiered, 1023).

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// specialSince maps each special timestamp to the first version supporting it.
var specialSince = map[int64]int16{
	replica.LatestTimestamp:        0,
	replica.EarliestTimestamp:      0,
	replica.MaxTimestamp:           7,
	replica.EarliestLocalTimestamp: 8,
	replica.LatestTieredTimestamp:  9,
	replica.EarliestPendingUpload:  11,
}

// debuggingReplica is a special replica ID that allows a consumer to read the entire log for
// debugging.
const debuggingReplica = -2

// ListOffsets handles API 2.
func (b *Broker) ListOffsets(r *rpc.Request) *rpc.Pending {
	var req kmsg.ListOffsetsRequest
	if !decode(r, &req) {
		return nil
	}
	reader := replica.Reader{Follower: -1, Committed: req.IsolationLevel == 1}
	if req.ReplicaID >= 0 || req.ReplicaID == debuggingReplica {
		reader.Follower = kafka.BrokerID(max(req.ReplicaID, 0))
		reader.AnyReplica = req.ReplicaID == debuggingReplica
		reader.Repairing = reader.AnyReplica && b.Authorize.isBroker(r)
	}
	if r.Version == 0 {
		b.listSegments(r, &req, reader)
		return nil
	}
	// Kafka refuses partitions listed twice because the two responses would be indistinguishable.
	seen := make(map[kafka.TopicPartition]int)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			seen[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}]++
		}
	}
	resp := kmsg.NewPtrListOffsetsResponse()
	var queries []offsetQuery
	at := make(map[string]int, len(req.Topics)) // a topic listed twice is answered once
	for _, t := range req.Topics {
		i, ok := at[t.Topic]
		if !ok {
			i = len(resp.Topics)
			at[t.Topic] = i
			rt := kmsg.NewListOffsetsResponseTopic()
			rt.Topic = t.Topic
			resp.Topics = append(resp.Topics, rt)
		}
		rt := &resp.Topics[i]
		denied := b.Authorize.topic(r, kmsg.ACLOperationDescribe, t.Topic)
		for _, p := range t.Partitions {
			rp := kmsg.NewListOffsetsResponseTopicPartition()
			rp.Partition = p.Partition
			rp.Offset, rp.Timestamp, rp.LeaderEpoch = kafka.NoOffset, -1, int32(kafka.NoLeaderEpoch)
			var err error
			switch tp := (kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}); {
			case seen[tp] == 0: // already answered
				continue
			case denied != nil:
				err = denied
			case seen[tp] > 1:
				err, seen[tp] = kerr.InvalidRequest, 0
			default:
				queries = append(queries, offsetQuery{p, i, len(rt.Partitions)})
			}
			rp.ErrorCode = kerr.Code(err)
			rt.Partitions = append(rt.Partitions, rp)
		}
	}
	return b.listOffsets(r, &req, reader, queries, resp, false)
}

// offsetQuery is a partition of a request, and its place in the response.
type offsetQuery struct {
	kmsg.ListOffsetsRequestTopicPartition
	topic, index int
}

// listOffsets answers queries. It repeats those that wait for remote storage.
func (b *Broker) listOffsets(r *rpc.Request, req *kmsg.ListOffsetsRequest, reader replica.Reader, queries []offsetQuery, resp *kmsg.ListOffsetsResponse, expired bool) *rpc.Pending {
	var waits []*replica.Wait
	again := queries[:0]
	for _, q := range queries {
		t := &resp.Topics[q.topic]
		err := b.listOffset(r.Version, reader, t.Topic, &q.ListOffsetsRequestTopicPartition, &t.Partitions[q.index])
		if w, ok := err.(*replica.Wait); ok {
			waits, again, err = append(waits, w), append(again, q), kerr.RequestTimedOut
		} else if err == kerr.OffsetNotAvailable && r.Version < 5 {
			err = kerr.LeaderNotAvailable
		}
		causesOf(r).logPartition(t.Topic, q.Partition, err)
		t.Partitions[q.index].ErrorCode = kerr.Code(err)
	}
	if expired {
		b.RemoteTimeouts.ListOffsets.Add(int64(len(waits)))
	}
	if expired || len(waits) == 0 {
		respond(r, resp)
		return nil
	}
	timeout := b.Config().RemoteListOffsetsRequestTimeout()
	if r.Version >= 10 && req.TimeoutMillis > 0 {
		timeout = time.Duration(req.TimeoutMillis) * time.Millisecond
	}
	return afterRemote(waits, r.Received.Add(timeout), func(r *rpc.Request, expired bool) *rpc.Pending {
		return b.listOffsets(r, req, reader, again, resp, expired)
	})
}

func (b *Broker) listOffset(version int16, reader replica.Reader, topic string, p *kmsg.ListOffsetsRequestTopicPartition, out *kmsg.ListOffsetsResponseTopicPartition) error {
	if since, special := specialSince[p.Timestamp]; p.Timestamp < 0 && (!special || version < since) {
		return kerr.UnsupportedVersion
	}
	rep, err := b.Replicas().Lookup(topic, p.Partition)
	if err != nil {
		return err
	}
	searches := p.Timestamp >= 0 || p.Timestamp == replica.MaxTimestamp
	if searches && refusesReads(rep, reader) {
		if version < 3 {
			return kerr.NotLeaderOrFollower // these clients may not know the other code
		}
		return kerr.KafkaStorageError
	}
	t, found, err := rep.Offset(reader, kafka.LeaderEpoch(p.CurrentLeaderEpoch), p.Timestamp)
	if err != nil || !found {
		return err
	}
	out.Offset, out.Timestamp, out.LeaderEpoch = t.Offset, t.Timestamp, int32(t.Epoch)
	extension.CompactedLog.SetIf(&out.UnknownTags, reader.AnyReplica && rep.Log().Compacted())
	if reader.Repairing {
		extension.LogBorder.SetJSON(&out.UnknownTags, rep.Log().Border())
	}
	var asked repair.Span
	if !reader.AnyReplica || !extension.ListedAborts.GetJSON(&p.UnknownTags, &asked) {
		return nil
	}
	if !reader.Repairing {
		return kerr.ClusterAuthorizationFailed
	}
	aborts, err := rep.NextAborts(asked)
	extension.ListedAborts.SetJSON(&out.UnknownTags, aborts)
	return err
}
