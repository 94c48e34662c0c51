package replay

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// A restore gives the committed records of a partition the offsets from 0 on. So the end of each
// partition says where an interrupted one goes on. Before it does, the last record of each must be
// the one that belongs there.

// ErrNotResumable is part of the error for a topic that isn't the beginning of this restore.
var ErrNotResumable = errors.New("the topic is not an interrupted restore of this point")

var errAllCompared = errors.New("the rest needn't be read")

// findEnds sets ends and Present, if the topic is the beginning of this restore.
func (p *Plan) findEnds(ctx context.Context) error {
	lasts := make([][]byte, p.Partitions)
	p.ends = make([]kafka.Offset, p.Partitions)
	err := p.target.retry(ctx, func() error {
		topic, err := p.describeCreated()
		if err != nil {
			return err
		}
		if len(topic.Partitions) != int(p.Partitions) {
			return fmt.Errorf("%w: it has %d partitions instead of %d", ErrNotResumable, len(topic.Partitions), p.Partitions)
		}
		for _, of := range topic.Partitions {
			leader := p.target.brokers[of.Leader]
			if leader == "" || of.Partition < 0 || of.Partition >= p.Partitions {
				return transient{fmt.Errorf("%s-%d has no leader", p.o.As, of.Partition)}
			}
			if p.ends[of.Partition], lasts[of.Partition], err = p.readLast(leader, of.Partition); err != nil {
				return fmt.Errorf("read the end of %s-%d: %w", p.o.As, of.Partition, err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if slices.Max(p.ends) == 0 {
		return fmt.Errorf("%w: it has no records, so it may be an application's; if the restore has created it, delete it", ErrNotResumable)
	}
	return p.compareLasts(ctx, lasts)
}

// readLast returns the end of a partition, and the content of the record before it, if any.
func (p *Plan) readLast(leader string, partition int32) (kafka.Offset, []byte, error) {
	name, list := kafka.TopicPartition{Topic: p.o.As, Partition: partition}, kmsg.NewPtrListOffsetsRequest()
	list.ReplicaID = -1
	describe.AskOffset(list, name, kafka.NoLeaderEpoch, describe.Latest)
	resp, err := call[*kmsg.ListOffsetsResponse](p.target, leader, list)
	end, answered := describe.ListedOffsets(resp)[name]
	if err != nil || !answered {
		return 0, nil, cmp.Or(err, errIncomplete)
	}
	if err := errorOf(end.ErrorCode, nil); err != nil || end.Offset == 0 {
		return 0, nil, err
	}
	result, err := p.fetchBatch(leader, partition, end.Offset-1)
	if err != nil {
		return 0, nil, err
	}
	if err := errorOf(result.ErrorCode, nil); err != nil {
		return 0, nil, err
	}
	if b, _, _ := record.Next(result.RecordBatches); b != nil {
		for r, err := range b.All() {
			if err == nil && r.Offset == end.Offset-1 {
				return end.Offset, contentOf(r), nil
			}
		}
	}
	return 0, nil, fmt.Errorf("%w: its last record can't be read", ErrNotResumable)
}

// contentOf returns a record's time, key, value and headers in a form that can be compared.
func contentOf(r *record.Record) []byte {
	builder, first := record.NewBuilder(record.DefaultBatchOptions(0)), *r
	first.Offset = 0
	builder.AppendRecord(&first)
	b, _ := builder.Build() // the record has fitted into a batch before
	return b
}

func (p *Plan) compareLasts(ctx context.Context, lasts [][]byte) error {
	seen, left := make([]kafka.Offset, p.Partitions), 0
	for _, end := range p.ends {
		p.Present, left = p.Present+end, left+int(min(end, 1))
	}
	err := p.contents.Read(ctx, nil, func(chunks []archive.Chunk) error {
		for _, c := range chunks {
			n := c.Log.Partition
			err := p.found.eachCommitted(c, func(r *record.Record) error {
				seen[n]++
				if seen[n] != p.ends[n] {
					return nil
				}
				left--
				if !bytes.Equal(contentOf(r), lasts[n]) {
					return fmt.Errorf("%w: %s-%d ends with another record", ErrNotResumable, p.o.As, n)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
		if left == 0 {
			return errAllCompared
		}
		return nil
	})
	switch {
	case errors.Is(err, errAllCompared):
		return nil
	case err == nil && left > 0:
		return fmt.Errorf("%w: it has more records", ErrNotResumable)
	}
	return err
}
