package console

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// produce writes one record with acks=all. It doesn't retry, so that the user sees every refusal.
func produce(k *connection, s *step) (string, error) {
	l, err := k.topicLayout(s.Topic)
	if err != nil {
		return "", err
	}
	to := s.partition()
	if to.Partition < 0 && len(l.leaders) > 0 {
		to.Partition = partitionFor(s.keyBytes(), len(l.leaders))
	}
	leader, exists := l.leaders[to]
	if !exists {
		return "", fmt.Errorf("topic %s has no partition %d", s.Topic, to.Partition)
	} else if l.links[leader] == nil {
		return "", fmt.Errorf("%s has no leader", to)
	}
	batch, err := s.batch()
	if err != nil {
		return "", err
	}
	offset, err := l.append(to, batch)
	return fmt.Sprintf("Wrote the record to %s at offset %d.", to, offset), changeError(err)
}

// partitionFor chooses as Java's client does: by the key's murmur2 hash, or else by chance.
func partitionFor(key []byte, partitions int) int32 {
	if key == nil {
		return rand.Int32N(int32(partitions))
	}
	return int32(kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(&kgo.Record{Key: key}, partitions))
}

func (s *step) keyBytes() []byte {
	if s.Key == nil {
		return nil
	}
	return []byte(*s.Key)
}

func (s *step) batch() (record.Batch, error) {
	value := []byte(s.Value)
	if s.NullValue {
		value = nil
	}
	var headers []record.Header
	for _, h := range s.Headers {
		headers = append(headers, record.Header{Key: h.Key, Value: []byte(h.Value)})
	}
	builder := record.NewBuilder(record.DefaultBatchOptions(0))
	builder.Append(time.Now().UnixMilli(), s.keyBytes(), value, headers...)
	return builder.Build()
}

func (l *layout) append(to kafka.TopicPartition, batch record.Batch) (kafka.Offset, error) {
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, l.Admin.RequestTimeoutMillis()-500
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: to.Topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: to.Partition, Records: batch}}}}
	resp, err := ask[*kmsg.ProduceResponse](l.connection, l.links[l.leaders[to]], client.AtMost{Request: req, Version: 12}) // the last one with names
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, fmt.Errorf("the answer lacks %s", to)
	}
	p := resp.Topics[0].Partitions[0]
	return p.BaseOffset, codeError(p.ErrorCode, p.ErrorMessage)
}
