package shareloop

import (
	"errors"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/peer"
)

// Initialize creates or resets the state of share partitions.
func (s *States) Initialize(req *kmsg.InitializeShareGroupStateRequest, done func(*kmsg.InitializeShareGroupStateResponse)) {
	doAll(s, req, done)
}

// ReadSummary returns the positions of share partitions.
func (s *States) ReadSummary(req *kmsg.ReadShareGroupStateSummaryRequest, done func(*kmsg.ReadShareGroupStateSummaryResponse)) {
	doAll(s, req, done)
}

// Delete deletes the state of share partitions.
func (s *States) Delete(req *kmsg.DeleteShareGroupStateRequest, done func(*kmsg.DeleteShareGroupStateResponse)) {
	doAll(s, req, done)
}

func doAll[R kmsg.Response](s *States, req kmsg.Request, done func(R)) {
	key, items := kmsg.Key(req.Key()), share.RequestItems(req)
	finished := countdown(len(items), func() { done(share.Response(key, items).(R)) })
	for i := range items {
		s.Do(key, items[i], func(result share.Item) {
			items[i] = result
			finished()
		})
	}
}

// countdown returns a function whose nth call runs f. If n is 0, it runs f at once.
func countdown(n int, f func()) func() {
	if n == 0 {
		f()
	}
	var calls atomic.Int64
	return func() {
		if calls.Add(1) == int64(n) {
			f()
		}
	}
}

// EndOffsets asks the partitions' leaders for their high watermarks.
func (s *States) EndOffsets(partitions []kafka.TopicPartition, done func([]kafka.Offset, []error)) {
	offsets, errs := make([]kafka.Offset, len(partitions)), make([]error, len(partitions))
	image, requests := s.opts.Image(), map[kafka.BrokerID]*kmsg.ListOffsetsRequest{}
	places := map[kafka.TopicPartition][]int{} // ListOffsets refuses duplicates
	for i, tp := range partitions {
		offsets[i], errs[i] = kafka.NoOffset, kerr.LeaderNotAvailable
		t := image.Topic(tp.Topic)
		if t == nil || !t.Has(tp.Partition) {
			errs[i] = kerr.UnknownTopicOrPartition
		} else {
			places[tp] = append(places[tp], i)
			if len(places[tp]) == 1 {
				p, _ := t.Partition(tp.Partition)
				requests[p.Leader] = askLatest(requests[p.Leader], tp)
			}
		}
	}
	var leaderReplaced atomic.Bool
	finished := countdown(len(requests), func() {
		if leaderReplaced.Load() {
			s.EndOffsets(partitions, done)
		} else {
			done(offsets, errs)
		}
	})
	for leader, req := range requests {
		s.opts.Send(leader, req, func(resp kmsg.Response, err error) {
			defer finished()
			if errors.Is(err, peer.ErrReplaced) {
				leaderReplaced.Store(true)
			}
			if err != nil {
				return
			}
			for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
				for _, p := range t.Partitions {
					for _, i := range places[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] {
						offsets[i], errs[i] = p.Offset, kerr.ForCode(p.ErrorCode)
					}
				}
			}
		})
	}
}

// askLatest adds a partition to req, which may be nil.
func askLatest(req *kmsg.ListOffsetsRequest, tp kafka.TopicPartition) *kmsg.ListOffsetsRequest {
	if req == nil {
		req = kmsg.NewPtrListOffsetsRequest()
	}
	if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != tp.Topic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: tp.Topic})
	}
	t, p := &req.Topics[len(req.Topics)-1], kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.Timestamp = tp.Partition, -1
	t.Partitions = append(t.Partitions, p)
	return req
}
