package client

import (
	"fmt"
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
	for _, k := range of {
		wanted[k] = true
	}
	topics, err := a.TopicsOf("listOffsets(api=METADATA)", of)
	if err != nil {
		for _, k := range of {
			out[k] = OffsetResult{Err: err}
		}
		return nil
	}
	byLeader := make(map[int32][]kafka.TopicPartition)
	found := make(map[kafka.TopicPartition]bool)
	for _, t := range topics {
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
			byLeader[p.Leader] = append(byLeader[p.Leader], k)
		}
	}
	for _, k := range of {
		if !found[k] {
			fail(k, CodeError(3, nil))
		}
	}
	var all []*exchange
	for leader, led := range byLeader {
		req := LookUpOffsets(led, timestamp, a.ReadCommitted)
		req.TimeoutMillis = a.RequestTimeoutMillis()
		all = append(all, &exchange{node: leader, req: req})
	}
	a.askLeaders(all...)
	for _, x := range all {
		r, err := x.resp, x.err
		if err != nil {
			for _, k := range byLeader[x.node] {
				out[k] = OffsetResult{Err: err}
				if JavaCode(err) == kerr.NetworkException.Code {
					again = append(again, k)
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
