package sharing

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/share/delivery"
)

// ErrOriginalRemote means that a dead letter must wait for remote storage.
var ErrOriginalRemote = errors.New("the original record is not downloaded yet")

// DeadLetterBatch builds a batch of at most limit bytes for a dead letter queue, and returns the
// letters that didn't fit. Headers name each record's origin. If copies is set, the records also
// have the original key and value, unless these have been deleted or are too large.
func DeadLetterBatch(now time.Time, group string, from *replica.Replica, letters []delivery.DeadLetter, copies bool, limit int) (record.Batch, []delivery.DeadLetter, error) {
	b, source := record.NewBuilder(record.DefaultBatchOptions(0)), originals{from: from, limit: limit}
	defer source.close()
	for letters = slices.Clone(letters); len(letters) > 0; {
		l := &letters[0]
		headers, size := deadLetterHeaders(group, from.Partition(), l)
		var key, value []byte
		if copies {
			r, err := source.find(now, l.First)
			if err != nil && b.Len() > 0 { // so that their downloads aren't needed again
				break
			} else if err != nil && l.First < from.Log().LocalStartOffset() {
				return nil, nil, fmt.Errorf("%w: %v", ErrOriginalRemote, err)
			} else if err != nil {
				return nil, nil, err
			}
			if r != nil && record.HeaderSize+size+len(r.Key)+len(r.Value) <= limit {
				key, value = r.Key, r.Value
			}
		}
		if b.Len() > 0 && b.Size()+size+len(key)+len(value) > limit {
			break
		}
		b.Append(now.UnixMilli(), key, value, headers...)
		l.First++
		if l.First > l.Last {
			letters = letters[1:]
		}
	}
	batch, err := b.Build()
	return batch, letters, err
}

// deadLetterHeaders returns the headers for the first offset of l, and an upper bound for the size
// of a record that has only them.
func deadLetterHeaders(group string, origin kafka.TopicPartition, l *delivery.DeadLetter) (headers []record.Header, size int) {
	const recordOverhead, headerOverhead = 32, 6
	add := func(name string, value any) {
		h := record.Header{Key: "__dlq.errors." + name, Value: fmt.Append(nil, value)}
		headers, size = append(headers, h), size+len(h.Key)+len(h.Value)+headerOverhead
	}
	add("topic", origin.Topic)
	add("partition", origin.Partition)
	add("offset", l.First)
	add("group", group)
	add("delivery.count", l.Count)
	if l.Rejected {
		add("message", "Offset rejected by client.")
	} else {
		add("message", "Offset delivery count exceeded the threshold.")
	}
	return headers, size + recordOverhead
}

// originals finds records by ascending offsets, reading each batch once.
type originals struct {
	from    *replica.Replica
	limit   int // larger records are of no use
	batch   record.Batch
	reader  *record.Reader
	current *record.Record // nil before the batch's first record
}

// find returns nil if the record is gone, unreadable or too large. The record is valid until the
// next call.
func (o *originals) find(now time.Time, offset kafka.Offset) (*record.Record, error) {
	if o.reader == nil || offset > o.batch.LastOffset() {
		if err := o.open(now, offset); errors.Is(err, kerr.OffsetOutOfRange) || errors.Is(err, kerr.CorruptMessage) {
			return nil, nil
		} else if o.reader == nil {
			return nil, err
		}
	}
	for o.current == nil || o.current.Offset < offset {
		o.current = nil
		if !o.reader.Next() {
			return nil, nil
		}
		o.current = o.reader.Record()
	}
	if o.current.Offset > offset || o.batch.Control() || o.current.Skipped {
		return nil, nil
	}
	return o.current, nil
}

// open reads the batch at offset, if there is one.
func (o *originals) open(now time.Time, offset kafka.Offset) error {
	o.close()
	var read replica.Read
	err := o.from.Read(now, consumer(false), replica.ReadRequest{
		Offset: offset, MinOneBatch: true, LeaderEpoch: kafka.NoLeaderEpoch, LastFetchedEpoch: kafka.NoLeaderEpoch,
	}, &read)
	defer read.Records.Release()
	if err != nil || read.Records.Len() == 0 {
		return err
	}
	o.batch = make(record.Batch, read.Records.Len())
	if n, err := read.Records.ReadAt(o.batch, 0); n < len(o.batch) {
		return fmt.Errorf("read %v at offset %d: %w", o.from.Partition(), offset, err)
	}
	o.reader = record.Skim(o.batch, o.limit)
	return nil
}

func (o *originals) close() {
	if o.reader != nil {
		o.reader.Close()
	}
	o.reader, o.current = nil, nil
}
