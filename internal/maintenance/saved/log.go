package saved

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// Log is a partition as its consumers see it. Later records than End are ignored, so that the
// verdicts don't change while a command writes to the partition.
type Log struct {
	Start, LastStable, End kafka.Offset
	Compacted              bool
	// Fetch asks the leader. Its response has no error code, and is not throttled.
	Fetch func(offset kafka.Offset, readCommitted bool) (*kmsg.FetchResponseTopicPartition, error)
}

// EachCommitted calls f with the batches that consumers with read_committed get, and with all
// markers, until f returns false.
func (l *Log) EachCommitted(from kafka.Offset, f func(record.Batch) bool) error {
	for c := (cursor{log: l}); ; {
		b, err := c.seek(from)
		if b.Batch == nil || (b.outcome == committed && !f(b.Batch)) {
			return err
		}
		from = b.NextOffset()
	}
}

// abortedAcross returns the first offsets of the aborted transactions that were open at an offset.
func (l *Log) abortedAcross(offset kafka.Offset) (map[kafka.ProducerID]kafka.Offset, error) {
	if offset <= l.Start || offset >= l.LastStable {
		return nil, nil
	}
	p, err := l.Fetch(offset, true)
	if err != nil {
		return nil, err
	}
	firsts := map[kafka.ProducerID]kafka.Offset{}
	for _, t := range p.AbortedTransactions {
		if t.FirstOffset < offset {
			firsts[t.ProducerID] = max(firsts[t.ProducerID], t.FirstOffset)
		}
	}
	return firsts, nil
}

type logBatch struct {
	record.Batch
	outcome outcome
}

// cursor reads a log forward.
type cursor struct {
	log     *Log
	batches []logBatch // the rest of the last fetch
	ended   bool
}

// seek returns the first batch that ends at or after an offset, or a nil batch.
func (c *cursor) seek(offset kafka.Offset) (_ logBatch, err error) {
	offset = max(offset, c.log.Start)
	for len(c.batches) > 0 && c.batches[0].LastOffset() < offset {
		c.batches = c.batches[1:]
	}
	if len(c.batches) == 0 && offset < c.log.End && !c.ended {
		c.batches, err = c.log.read(offset)
		if len(c.batches) == 0 && err == nil && offset < c.log.LastStable && c.log.LastStable < c.log.End {
			c.batches, err = c.log.read(c.log.LastStable) // a gap leads up to an open transaction
		}
		c.ended = len(c.batches) == 0
	}
	if len(c.batches) == 0 || c.batches[0].BaseOffset() >= c.log.End {
		return logBatch{}, err
	}
	return c.batches[0], nil
}

// read fetches once, and finds each batch's outcome as a consumer does.
func (l *Log) read(offset kafka.Offset) (all []logBatch, _ error) {
	stable := offset < l.LastStable
	p, err := l.Fetch(offset, stable)
	if err != nil {
		return nil, err
	}
	aborts := map[kafka.ProducerID][]kafka.Offset{} // the first offsets of those without a marker yet
	for _, t := range p.AbortedTransactions {
		aborts[t.ProducerID] = append(aborts[t.ProducerID], t.FirstOffset)
	}
	for rest := p.RecordBatches; ; {
		b, after, err := record.Next(rest)
		if err == nil && b == nil {
			return all, nil
		} else if err == nil {
			err = b.Check()
		}
		if err != nil {
			return nil, fmt.Errorf("the log is damaged after offset %d: %w", offset, err)
		}
		o, hasBegun := committed, func(first kafka.Offset) bool { return first <= b.LastOffset() }
		switch id := b.ProducerID(); {
		case b.Control():
			aborts[id] = slices.DeleteFunc(aborts[id], hasBegun)
		case b.Transactional() && !stable:
			o = undecided
		case b.Transactional() && slices.ContainsFunc(aborts[id], hasBegun):
			o = aborted
		}
		rest = after
		if b.LastOffset() >= offset {
			all = append(all, logBatch{b, o})
		}
	}
}
