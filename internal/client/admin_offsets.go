package client

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// OffsetResult is the offset that ListOffsets found for a partition, or the error.
type OffsetResult struct {
	Offset    int64
	Timestamp int64
	Err       error
}

// ListOffsets requests offsets from the partitions' leaders. If a leader has moved, it retries for
// as long as the AdminClient does.
func (a *Admin) ListOffsets(of []kafka.TopicPartition, timestamp int64) map[kafka.TopicPartition]OffsetResult {
	out := make(map[kafka.TopicPartition]OffsetResult)
	deadline := time.Now().Add(a.Timeout)
	for pending := of; len(pending) > 0; {
		again := a.listOffsetsOnce(pending, timestamp, out)
		if len(again) == 0 {
			return out
		}
		if time.Now().After(deadline) || a.Context.Err() != nil {
			for _, k := range again {
				out[k] = OffsetResult{Err: Exception("TimeoutException", fmt.Sprintf("Call(callName=listOffsets(api=METADATA), deadlineMs=%d) timed out: %s", deadline.UnixMilli(), Cause(out[k].Err)))}
			}
			return out
		}
		pending = again
		_ = Sleep(a.Context, max(a.Config.Duration("retry.backoff.ms"), 50*time.Millisecond))
	}
	return out
}

// listOffsetsOnce adds results to out and returns the partitions to retry.
func (a *Admin) listOffsetsOnce(of []kafka.TopicPartition, timestamp int64, out map[kafka.TopicPartition]OffsetResult) (again []kafka.TopicPartition) {
	fail := func(k kafka.TopicPartition, err *JavaError) {
		out[k] = OffsetResult{Err: err}
		switch err.Code {
		case 3, 5, 6, 7, 9, 13, 74, 75, 76, 78: // the leader has moved, or the broker isn't ready
			again = append(again, k)
		}
	}
	wanted := make(map[kafka.TopicPartition]bool)
	meta := kmsg.NewPtrMetadataRequest()
	meta.AllowAutoTopicCreation = false
	for _, k := range of {
		if !wanted[kafka.TopicPartition{Topic: k.Topic, Partition: -1}] {
			rt := kmsg.NewMetadataRequestTopic()
			rt.Topic = kmsg.StringPtr(k.Topic)
			meta.Topics = append(meta.Topics, rt)
		}
		wanted[kafka.TopicPartition{Topic: k.Topic, Partition: -1}] = true
		wanted[k] = true
	}
	r, err := a.Any("listOffsets(api=METADATA)", meta)
	if err != nil {
		for _, k := range of {
			out[k] = OffsetResult{Err: err}
		}
		return nil
	}
	byLeader := make(map[int32]map[string][]int32)
	found := make(map[kafka.TopicPartition]bool)
	for _, t := range r.(*kmsg.MetadataResponse).Topics {
		if t.Topic == nil {
			continue
		}
		for _, p := range t.Partitions {
			k := kafka.TopicPartition{Topic: *t.Topic, Partition: p.Partition}
			if !wanted[k] {
				continue
			}
			found[k] = true
			if p.ErrorCode != 0 && p.Leader < 0 {
				fail(k, CodeError(p.ErrorCode, nil))
				continue
			}
			if byLeader[p.Leader] == nil {
				byLeader[p.Leader] = make(map[string][]int32)
			}
			byLeader[p.Leader][k.Topic] = append(byLeader[p.Leader][k.Topic], p.Partition)
		}
	}
	for _, k := range of {
		if !found[k] {
			fail(k, CodeError(3, nil))
		}
	}
	var all []*exchange
	for leader, topics := range byLeader {
		req := kmsg.NewPtrListOffsetsRequest()
		req.ReplicaID = -1
		if a.ReadCommitted {
			req.IsolationLevel = 1
		}
		req.TimeoutMillis = a.RequestTimeoutMillis()
		for _, name := range slices.Sorted(maps.Keys(topics)) {
			rt := kmsg.NewListOffsetsRequestTopic()
			rt.Topic = name
			for _, p := range topics[name] {
				rp := kmsg.NewListOffsetsRequestTopicPartition()
				rp.Partition, rp.Timestamp, rp.CurrentLeaderEpoch = p, timestamp, -1
				rt.Partitions = append(rt.Partitions, rp)
			}
			req.Topics = append(req.Topics, rt)
		}
		all = append(all, &exchange{node: leader, req: req})
	}
	a.askLeaders(all...)
	for _, x := range all {
		r, err := x.resp, x.err
		if err != nil {
			for name, ids := range byLeader[x.node] {
				for _, p := range ids {
					k := kafka.TopicPartition{Topic: name, Partition: p}
					out[k] = (OffsetResult{Err: err})
					if JavaCode(err) == kerr.NetworkException.Code {
						again = append(again, k)
					}
				}
			}
			continue
		}
		for _, t := range r.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				k := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				if err := CodeError(p.ErrorCode, nil); err != nil {
					fail(k, err)
					continue
				}
				out[k] = OffsetResult{Offset: p.Offset, Timestamp: p.Timestamp}
			}
		}
	}
	return again
}
