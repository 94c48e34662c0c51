package share

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/positions"
)

// Item is one partition of a request to the coordinator, or of its response. The five APIs differ
// only in the fields of State that they carry.
type Item struct {
	Key
	State
	Err error
	// LostEnd, in a request to read, is the last that the leader has gone on from. It may be nil.
	LostEnd *positions.LostEnd
	// MovedBack, in a summary, is a recent move to a lost end. It may be nil.
	MovedBack *positions.Move
	// Position, in a summary, is State.FirstUnfinished. It is nil if that is the start offset.
	Position *kafka.Offset
}

// RequestItems returns the partitions of a request.
func RequestItems(req kmsg.Request) (items []Item) {
	switch m := req.(type) {
	case *kmsg.InitializeShareGroupStateRequest:
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				state := State{StateEpoch: p.StateEpoch, StartOffset: p.StartOffset}
				items = append(items, Item{Key: Key{m.GroupID, t.TopicID, p.Partition}, State: state})
			}
		}
	case *kmsg.ReadShareGroupStateRequest:
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				state := State{LeaderEpoch: kafka.LeaderEpoch(p.LeaderEpoch)}
				items = append(items, Item{Key: Key{m.GroupID, t.TopicID, p.Partition}, State: state, LostEnd: optional[positions.LostEnd](extension.LeadersEnd, &p.UnknownTags)})
			}
		}
	case *kmsg.WriteShareGroupStateRequest:
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				state := State{
					StateEpoch: p.StateEpoch, LeaderEpoch: kafka.LeaderEpoch(p.LeaderEpoch), StartOffset: p.StartOffset,
					Finished: p.DeliveryCompleteCount, Batches: fromWire(p.StateBatches),
				}
				items = append(items, Item{Key: Key{m.GroupID, t.TopicID, p.Partition}, State: state})
			}
		}
	case *kmsg.DeleteShareGroupStateRequest:
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				items = append(items, Item{Key: Key{m.GroupID, t.TopicID, p.Partition}})
			}
		}
	case *kmsg.ReadShareGroupStateSummaryRequest:
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				state := State{LeaderEpoch: kafka.LeaderEpoch(p.LeaderEpoch)}
				items = append(items, Item{Key: Key{m.GroupID, t.TopicID, p.Partition}, State: state})
			}
		}
	}
	return items
}

// ResponseItems returns the partitions of a response about a group.
func ResponseItems(group string, resp kmsg.Response) (items []Item) {
	switch m := resp.(type) {
	case *kmsg.InitializeShareGroupStateResponse:
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				items = append(items, Item{Key: Key{group, t.TopicID, p.Partition}, Err: errorOf(p.ErrorCode, p.ErrorMessage)})
			}
		}
	case *kmsg.ReadShareGroupStateResponse:
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				state := State{StateEpoch: p.StateEpoch, StartOffset: p.StartOffset, Batches: fromWire(p.StateBatches)}
				items = append(items, Item{Key: Key{group, t.TopicID, p.Partition}, State: state, Err: errorOf(p.ErrorCode, p.ErrorMessage)})
			}
		}
	case *kmsg.WriteShareGroupStateResponse:
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				items = append(items, Item{Key: Key{group, t.TopicID, p.Partition}, Err: errorOf(p.ErrorCode, p.ErrorMessage)})
			}
		}
	case *kmsg.DeleteShareGroupStateResponse:
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				items = append(items, Item{Key: Key{group, t.TopicID, p.Partition}, Err: errorOf(p.ErrorCode, p.ErrorMessage)})
			}
		}
	case *kmsg.ReadShareGroupStateSummaryResponse:
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				state := State{
					StateEpoch: p.StateEpoch, LeaderEpoch: kafka.LeaderEpoch(p.LeaderEpoch), StartOffset: p.StartOffset,
					Finished: p.DeliveryCompleteCount,
				}
				items = append(items, Item{Key: Key{group, t.TopicID, p.Partition}, State: state, Err: errorOf(p.ErrorCode, p.ErrorMessage),
					MovedBack: optional[positions.Move](extension.MovedBack, &p.UnknownTags),
					Position:  optional[kafka.Offset](extension.FirstUnfinished, &p.UnknownTags)})
			}
		}
	}
	return items
}

// Request builds a request from items of a single group.
func Request(kind kmsg.Key, items []Item) kmsg.Request {
	req := kind.Request()
	for i, it := range items {
		newTopic := i == 0 || it.Topic != items[i-1].Topic
		switch m := req.(type) {
		case *kmsg.InitializeShareGroupStateRequest:
			m.GroupID = it.Group
			t := last(&m.Topics, newTopic)
			p := last(&t.Partitions, true)
			t.TopicID, p.Partition = it.Topic, it.Partition
			p.StateEpoch, p.StartOffset = it.StateEpoch, it.StartOffset
		case *kmsg.ReadShareGroupStateRequest:
			m.GroupID = it.Group
			t := last(&m.Topics, newTopic)
			p := last(&t.Partitions, true)
			t.TopicID, p.Partition = it.Topic, it.Partition
			p.LeaderEpoch = int32(it.LeaderEpoch)
			if it.LostEnd != nil {
				extension.LeadersEnd.SetJSON(&p.UnknownTags, it.LostEnd)
			}
		case *kmsg.WriteShareGroupStateRequest:
			m.GroupID = it.Group
			t := last(&m.Topics, newTopic)
			p := last(&t.Partitions, true)
			t.TopicID, p.Partition = it.Topic, it.Partition
			p.StateEpoch, p.LeaderEpoch, p.StartOffset, p.DeliveryCompleteCount = it.StateEpoch, int32(it.LeaderEpoch), it.StartOffset, it.Finished
			p.StateBatches = toWire[writeBatch](it.Batches)
		case *kmsg.DeleteShareGroupStateRequest:
			m.GroupID = it.Group
			t := last(&m.Topics, newTopic)
			p := last(&t.Partitions, true)
			t.TopicID, p.Partition = it.Topic, it.Partition
		case *kmsg.ReadShareGroupStateSummaryRequest:
			m.GroupID = it.Group
			t := last(&m.Topics, newTopic)
			p := last(&t.Partitions, true)
			t.TopicID, p.Partition = it.Topic, it.Partition
			p.LeaderEpoch = int32(it.LeaderEpoch)
		}
	}
	return req
}

// Response builds a response.
func Response(kind kmsg.Key, items []Item) kmsg.Response {
	resp := kind.Response()
	for i, it := range items {
		newTopic := i == 0 || it.Topic != items[i-1].Topic
		code, text := kerr.Code(it.Err), kerr.Message(it.Err)
		if it.Err != nil {
			it.State = State{Finished: -1}
		}
		switch m := resp.(type) {
		case *kmsg.InitializeShareGroupStateResponse:
			t := last(&m.Topics, newTopic)
			p := last(&t.Partitions, true)
			t.TopicID, p.Partition, p.ErrorCode, p.ErrorMessage = it.Topic, it.Partition, code, text
		case *kmsg.ReadShareGroupStateResponse:
			t := last(&m.Topics, newTopic)
			p := last(&t.Partitions, true)
			t.TopicID, p.Partition, p.ErrorCode, p.ErrorMessage = it.Topic, it.Partition, code, text
			p.StateEpoch, p.StartOffset = it.StateEpoch, it.StartOffset
			p.StateBatches = toWire[readBatch](it.Batches)
		case *kmsg.WriteShareGroupStateResponse:
			t := last(&m.Topics, newTopic)
			p := last(&t.Partitions, true)
			t.TopicID, p.Partition, p.ErrorCode, p.ErrorMessage = it.Topic, it.Partition, code, text
		case *kmsg.DeleteShareGroupStateResponse:
			t := last(&m.Topics, newTopic)
			p := last(&t.Partitions, true)
			t.TopicID, p.Partition, p.ErrorCode, p.ErrorMessage = it.Topic, it.Partition, code, text
		case *kmsg.ReadShareGroupStateSummaryResponse:
			t := last(&m.Topics, newTopic)
			p := last(&t.Partitions, true)
			t.TopicID, p.Partition, p.ErrorCode, p.ErrorMessage = it.Topic, it.Partition, code, text
			p.StateEpoch, p.LeaderEpoch, p.StartOffset, p.DeliveryCompleteCount = it.StateEpoch, int32(it.LeaderEpoch), it.StartOffset, it.Finished
			if it.MovedBack != nil {
				extension.MovedBack.SetJSON(&p.UnknownTags, it.MovedBack)
			}
			if it.Position != nil {
				extension.FirstUnfinished.SetJSON(&p.UnknownTags, it.Position)
			}
		}
	}
	return resp
}

// optional returns the value of a tagged field, or nil.
func optional[T any](f extension.Field, tags *kmsg.Tags) (v *T) {
	if !f.IsSet(tags) || !f.GetJSON(tags, &v) {
		return nil
	}
	return v
}

// last returns the last element of a list. If add is set, it appends an empty one first.
func last[T any](list *[]T, add bool) *T {
	if add {
		*list = append(*list, *new(T))
	}
	return &(*list)[len(*list)-1]
}

func errorOf(code int16, text *string) error {
	err := kerr.ForCode(code)
	var known *kerr.Error
	if text != nil && errors.As(err, &known) {
		return known.With("%s", *text)
	}
	return err
}

type (
	readBatch  = kmsg.ReadShareGroupStateResponseTopicPartitionStateBatch
	writeBatch = kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch
)

func fromWire[T readBatch | writeBatch](batches []T) (out []Batch) {
	for i := range batches {
		b := readBatch(batches[i])
		out = append(out, Batch{b.FirstOffset, b.LastOffset, Status(b.DeliveryState), b.DeliveryCount})
	}
	return out
}

func toWire[T readBatch | writeBatch](batches []Batch) (out []T) {
	for _, b := range batches {
		out = append(out, T{FirstOffset: b.First, LastOffset: b.Last, DeliveryState: int8(b.Status), DeliveryCount: b.Count})
	}
	return out
}
