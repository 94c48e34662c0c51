package addressee

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// PartitionOf returns the partition of a coordinator's topic that holds a key.
type PartitionOf func(t *metadata.Topic, key string) int32

// Leaders returns the brokers that lead or coordinate any part of a request. known is false for a
// kind of request that isn't listed here.
func Leaders(image *metadata.Image, req kmsg.Request, partitionOf PartitionOf) (leaders []kafka.BrokerID, known bool) {
	s := search{image: image, partitionOf: partitionOf}
	switch req := req.(type) {
	case *kmsg.AddPartitionsToTxnRequest:
		for _, t := range req.Transactions {
			s.addCoordinator(kafka.TransactionStateTopic, t.TransactionalID)
		}
	case *kmsg.InitializeShareGroupStateRequest, *kmsg.ReadShareGroupStateRequest, *kmsg.WriteShareGroupStateRequest,
		*kmsg.DeleteShareGroupStateRequest, *kmsg.ReadShareGroupStateSummaryRequest:
		for _, item := range share.RequestItems(req) {
			s.addCoordinator(kafka.ShareGroupStateTopic, item.Key.String())
		}
	case *kmsg.WriteTxnMarkersRequest:
		for _, m := range req.Markers {
			for _, t := range m.Topics {
				s.addLeaders(t.Topic, t.Partitions...)
			}
		}
	case *kmsg.ProduceRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				s.addLeaders(t.Topic, p.Partition)
			}
		}
	case *kmsg.FetchRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				s.addLeaders(t.Topic, p.Partition)
			}
		}
	case *kmsg.ListOffsetsRequest:
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				s.addLeaders(t.Topic, p.Partition)
			}
		}
	default:
		return nil, false
	}
	return s.leaders, true
}

type search struct {
	image       *metadata.Image
	partitionOf PartitionOf
	leaders     []kafka.BrokerID
}

func (s *search) addCoordinator(topic, key string) {
	if t := s.image.Topic(topic); t != nil {
		s.addLeaders(topic, s.partitionOf(t, key))
	}
}

func (s *search) addLeaders(topic string, partitions ...int32) {
	t := s.image.Topic(topic)
	if t == nil {
		return
	}
	for _, number := range partitions {
		p, exists := t.Partition(number)
		if exists && p.Leader != kafka.NoBroker && !slices.Contains(s.leaders, p.Leader) {
			s.leaders = append(s.leaders, p.Leader)
		}
	}
}
