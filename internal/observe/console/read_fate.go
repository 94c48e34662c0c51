package console

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// fate says why consumers with read_committed don't get a record, or is empty if they do.
type fate string

const (
	fateAborted fate = "aborted"
	fateOpen    fate = "open" // its transaction has not ended
	fateHeld    fate = "held" // they get it when an older transaction has ended
	// fateUnknown is also behind an open transaction, but its own one may have been aborted.
	// Brokers name aborted transactions only below the last stable offset.
	fateUnknown fate = "unknown"
)

// fates has those of the batches in a response, by their base offsets.
type fates map[kafka.Offset]fate

// fatesOf takes a response whose batches are all on one side of the last stable offset.
func fatesOf(p *kmsg.FetchResponseTopicPartition) fates {
	var batches []record.Batch
	for b, rest, _ := record.Next(p.RecordBatches); b != nil; b, rest, _ = record.Next(rest) { // advance reports damage
		batches = append(batches, b)
	}
	if len(batches) > 0 && int64(batches[0].LastOffset()) >= p.LastStableOffset {
		return unstableFates(batches)
	}
	return stableFates(batches, p.AbortedTransactions)
}

// stableFates does what a consumer does: a producer's records are aborted from the first offset
// that the broker has named, up to its next abort marker.
func stableFates(batches []record.Batch, aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction) fates {
	slices.SortFunc(aborted, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	all, aborting := fates{}, map[kafka.ProducerID]bool{}
	for _, b := range batches {
		for len(aborted) > 0 && aborted[0].FirstOffset <= int64(b.LastOffset()) {
			aborting[kafka.ProducerID(aborted[0].ProducerID)] = true
			aborted = aborted[1:]
		}
		switch {
		case markerOf(b) == record.Abort:
			delete(aborting, b.ProducerID())
		case b.Transactional() && !b.Control() && aborting[b.ProducerID()]:
			all[b.BaseOffset()] = fateAborted
		}
	}
	return all
}

// unstableFates knows only the markers among the batches. To look further would be work without a
// bound.
func unstableFates(batches []record.Batch) fates {
	all, ended := fates{}, map[kafka.ProducerID]fate{}
	for _, b := range slices.Backward(batches) {
		switch marker := markerOf(b); {
		case marker == record.Abort:
			ended[b.ProducerID()] = fateAborted
		case marker == record.Commit:
			ended[b.ProducerID()] = fateHeld
		case b.Control():
		case b.Transactional():
			all[b.BaseOffset()] = cmp.Or(ended[b.ProducerID()], fateUnknown)
		default:
			all[b.BaseOffset()] = fateHeld
		}
	}
	return all
}

func markerOf(b record.Batch) record.ControlType {
	if !b.Control() || b.Check() != nil {
		return record.UnknownControl
	}
	reader := record.NewReader(b)
	defer reader.Close()
	reader.Limit(keyBytes)
	if !reader.Next() { // compaction has removed it
		return record.UnknownControl
	}
	kind, _ := record.ParseControlKey(reader.Record().Key) // it is UnknownControl after an error
	return kind
}

// markOpen asks the leaders which of the rows with an unknown fate are in open transactions.
// Without an answer, their fate stays unknown.
func (l *layout) markOpen(topic string, rows []messageRow) {
	partitions := map[kafka.TopicPartition]bool{}
	for _, m := range rows {
		if m.Fate == fateUnknown {
			partitions[kafka.TopicPartition{Topic: topic, Partition: m.Partition}] = true
		}
	}
	keys := client.SortedPartitions(partitions)
	answers, _ := askAll(l, func(id int32, link *kgo.Broker) ([]kmsg.DescribeProducersResponseTopicPartition, error) {
		t := kmsg.DescribeProducersRequestTopic{Topic: topic}
		for _, key := range l.ledBy(id, keys) {
			t.Partitions = append(t.Partitions, key.Partition)
		}
		if len(t.Partitions) == 0 {
			return nil, nil
		}
		resp, err := ask[*kmsg.DescribeProducersResponse](l.connection, link, &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{t}})
		if err != nil || len(resp.Topics) == 0 {
			return nil, err
		}
		return resp.Topics[0].Partitions, nil
	})
	type writer struct {
		partition int32
		producer  int64
	}
	openFrom := map[writer]int64{}
	for _, a := range answers {
		for _, p := range a.ActiveProducers {
			openFrom[writer{a.Partition, p.ProducerID}] = p.CurrentTxnStartOffset
		}
	}
	for i, m := range rows {
		if from := known(openFrom, writer{m.Partition, m.Producer}); m.Fate == fateUnknown && from != nil && *from <= m.Offset {
			rows[i].Fate = fateOpen
		}
	}
}
