package console

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

const (
	fetchBytes     = 1 << 20 // from one broker
	partitionBytes = 128 << 10
	// maxRecordBytes and maxBatchBytes limit what the console decompresses, because that happens in
	// the node.
	maxRecordBytes = 16 << 20
	maxBatchBytes  = 64 << 20
)

// The isolation levels of Fetch.
const readUncommitted, readCommitted = 0, 1

// errNotShown is part of the error for records that a span has passed over.
var errNotShown = errors.New("not shown")

// span is the offsets of a partition that remain to be read.
type span struct{ next, end int64 }

// read fetches once from each leader, and advances the spans. It removes those that are done. take
// gets each record, which is only valid during the call, and returns false to end a span before
// that record. The notes name what could not be read.
func (l *layout) read(spans map[kafka.TopicPartition]*span, take func(kafka.TopicPartition, record.Batch, *record.Record, fate) bool) (notes []string, err error) {
	if l.limited != "" {
		return nil, refuse(http.StatusForbidden, "%s", l.limited)
	}
	var keys []kafka.TopicPartition
	for key, s := range spans {
		if s.next >= s.end {
			delete(spans, key)
		} else {
			keys = append(keys, key)
		}
	}
	topics, notes := askAll(l, func(id int32, link *kgo.Broker) ([]kmsg.FetchResponseTopic, error) {
		led := l.ledBy(id, keys)
		if len(led) == 0 {
			return nil, nil
		}
		rand.Shuffle(len(led), func(i, j int) { led[i], led[j] = led[j], led[i] }) // the first ones fill the response
		return l.fetchAll(link, led, spans)
	})
	for _, t := range topics {
		for _, p := range t.Partitions {
			key := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			s, failed := spans[key], codeError(p.ErrorCode, nil)
			if client.Denied(failed) {
				return nil, fmt.Errorf("read topic %s: %w The user needs Read on it", t.Topic, failed)
			} else if s == nil || l.Admin.Context.Err() != nil {
				continue
			} else if failed == nil {
				fates := fatesOf(&p)
				failed = s.advance(p.RecordBatches, func(b record.Batch, r *record.Record) bool { return take(key, b, r, fates[b.BaseOffset()]) })
			}
			if failed != nil {
				notes = append(notes, fmt.Sprintf("%s: %v", key, failed))
			}
			if errors.Is(failed, errNotShown) && l.noteOmitted != nil {
				l.noteOmitted(notes[len(notes)-1])
			}
			if s.next >= s.end || p.ErrorCode != 0 {
				delete(spans, key)
			}
		}
	}
	return notes, nil
}

// fetchAll reads as a consumer with read_committed, because only then the broker names the aborted
// transactions. It asks again for the partitions in which such a consumer has to wait.
func (l *layout) fetchAll(link *kgo.Broker, keys []kafka.TopicPartition, spans map[kafka.TopicPartition]*span) ([]kmsg.FetchResponseTopic, error) {
	stable, err := l.fetch(link, keys, spans, readCommitted)
	if err != nil {
		return nil, err
	}
	waits := func(key kafka.TopicPartition, p kmsg.FetchResponseTopicPartition) bool {
		return spans[key] != nil && p.ErrorCode == 0 && spans[key].next >= p.LastStableOffset
	}
	waiting := removePartitions(stable, waits)
	if len(waiting) == 0 {
		return stable, nil
	}
	unstable, err := l.fetch(link, waiting, spans, readUncommitted)
	// If a transaction has ended in between, the next call learns whether it was aborted.
	removePartitions(unstable, func(key kafka.TopicPartition, p kmsg.FetchResponseTopicPartition) bool {
		return p.ErrorCode == 0 && !waits(key, p)
	})
	return append(stable, unstable...), err
}

func (l *layout) fetch(link *kgo.Broker, keys []kafka.TopicPartition, spans map[kafka.TopicPartition]*span, isolation int8) ([]kmsg.FetchResponseTopic, error) {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MaxBytes, req.SessionEpoch, req.IsolationLevel = asConsumer, fetchBytes, -1, isolation
	for _, key := range keys {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = key.Partition, spans[key].next, partitionBytes
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: key.Topic, Partitions: []kmsg.FetchRequestTopicPartition{p}})
	}
	resp, err := ask[*kmsg.FetchResponse](l.connection, link, client.AtMost{Request: req, Version: 12}) // the last one with names
	if err != nil {
		return nil, err
	}
	return resp.Topics, codeError(resp.ErrorCode, nil)
}

// removePartitions returns the partitions that it has removed from a response.
func removePartitions(topics []kmsg.FetchResponseTopic, unwanted func(kafka.TopicPartition, kmsg.FetchResponseTopicPartition) bool) (removed []kafka.TopicPartition) {
	for i, t := range topics {
		topics[i].Partitions = slices.DeleteFunc(t.Partitions, func(p kmsg.FetchResponseTopicPartition) bool {
			key := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			if !unwanted(key, p) {
				return false
			}
			removed = append(removed, key)
			return true
		})
	}
	return removed
}

// advance goes through the batches of a response. It skips one that it can't read, and returns why.
// That ends its work, because each such batch has cost much.
func (s *span) advance(batches []byte, take func(record.Batch, *record.Record) bool) error {
	for s.next < s.end {
		b, rest, err := record.Next(batches)
		if b == nil && err == nil {
			break
		} else if err == nil {
			err = b.Check()
		}
		if err != nil { // its offsets can't be trusted
			s.end = s.next
			return fmt.Errorf("the batch at offset %d is damaged: %w", s.next, err)
		}
		if err = s.advanceIn(b, take); err != nil {
			err = fmt.Errorf("offsets %d to %d are %w: %w", s.next, b.LastOffset(), errNotShown, err)
		}
		batches, s.next = rest, max(s.next, min(int64(b.NextOffset()), s.end))
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *span) advanceIn(b record.Batch, take func(record.Batch, *record.Record) bool) error {
	if int64(b.NextOffset()) <= s.next {
		return nil
	}
	reader := record.NewReader(b)
	defer reader.Close()
	reader.Limit(maxRecordBytes)
	for size := 0; reader.Next(); {
		r := reader.Record()
		size += r.Size
		if size > maxBatchBytes {
			return fmt.Errorf("their batch has more than %d MB", maxBatchBytes>>20)
		}
		if offset := int64(r.Offset); offset >= s.end || (offset >= s.next && !take(b, r)) {
			s.next, s.end = min(offset, s.end), min(offset, s.end)
			return nil
		}
		s.next = max(s.next, int64(r.Offset)+1)
	}
	if record.ExceedsMemory(reader.Err()) {
		return reader.Err()
	} else if reader.Err() != nil { // the checksum was right
		return fmt.Errorf("the console reads no compressed record of more than %d MB, and the next one is too large or not valid", maxRecordBytes>>20)
	}
	return nil
}
