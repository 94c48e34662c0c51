package mirrorloop

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// chunk contains the records of one partition in one round. The fetched records are handed to the
// producer as they are, which overwrites their offsets with those on the target.
type chunk struct {
	*partition
	records []*kgo.Record // without markers
	origins []origin      // of records
	last    origin        // of the last record or marker
	weight  int64         // the memory that the records take

	newest      mirror.Entry // the last record that was sent, before the producer changed it
	sent, noted int          // numbers of records given to the producer, and to the cursor
	// The producer's goroutine counts the records that were written, until one fails.
	written atomic.Int64
	failure atomic.Pointer[error]
}

// origin is the place of a record on the source.
type origin struct {
	offset kafka.Offset
	epoch  int32
}

func newChunk(p *partition, fetched []*kgo.Record) *chunk {
	c := &chunk{partition: p, records: fetched[:0], origins: make([]origin, 0, len(fetched))}
	for _, r := range fetched {
		c.last = (origin{r.Offset, r.LeaderEpoch})
		if r.Attrs.IsControl() {
			r.Recycle()
			continue
		}
		r.Topic, c.weight = p.remote, c.weight+int64(recordSize(r)+client.RecordOverhead)
		c.records, c.origins = append(c.records, r), append(c.origins, c.last)
	}
	return c
}

// done is the producer's callback.
func (c *chunk) done(_ *kgo.Record, err error) {
	if err != nil {
		c.failure.CompareAndSwap(nil, new(err))
	} else if c.failure.Load() == nil {
		c.written.Add(1)
	}
}

// answered reports whether all records that were sent have an outcome.
func (c *chunk) answered() bool { return c.failure.Load() != nil || int(c.written.Load()) == c.sent }

// copy writes chunks to the target. Each flush has at most one batch for each partition. So a batch
// fits the limit of its topic, and no record can overtake one that the target refuses.
func (s *session) copy(chunks []*chunk) error {
	fetchedAt := time.Now()
	for len(chunks) > 0 {
		if err := s.write(chunks); err != nil {
			return err
		}
		failed := s.settle(chunks, fetchedAt)
		if !s.ExactlyOnce {
			s.publishSyncs()
		}
		if failed != nil {
			return failed
		}
		rest, commit := chunks[:0], false
		for _, c := range chunks {
			_, narrowed := c.writes.Limit(c.Next)
			commit = commit || (narrowed && s.ExactlyOnce)
			if c.noted < len(c.records) {
				rest = append(rest, c)
			}
		}
		chunks = rest
		if commit {
			if err := s.save(); err != nil {
				return err
			}
		}
	}
	return nil
}

// write sends the next batch of each chunk, and waits for the target for a limited time.
func (s *session) write(chunks []*chunk) error {
	if err := s.begin(); err != nil {
		return err
	}
	limit, total, active := int(s.producer.conf.Int("buffer.memory")), 0, 0
	for _, c := range chunks {
		done, size := c.done, batchOverhead
		most, _ := c.writes.Limit(c.Next)
		first := c.sent
		for ; c.sent < len(c.records) && (total < limit || active == 0); c.sent++ {
			n := recordSize(c.records[c.sent])
			size += n
			if (size > c.batchBytes && c.sent > first) || c.sent-first == most {
				break
			}
			total, active = total+n, active+1
		}
		if c.sent > first {
			c.newest = entryOf(c.records[c.sent-1])
		}
		for _, r := range c.records[first:c.sent] {
			s.producer.Produce(context.Background(), r, done)
		}
	}
	s.stats.setActive(active, max(limit-total, 0))
	defer s.stats.setActive(0, limit)
	// A slow link or a quota may need more time than one request. settle finds what is left.
	for {
		left := s.producer.BufferedProduceRecords()
		ctx, cancel := s.patiently()
		err := s.producer.Flush(ctx)
		cancel()
		if err == nil || s.producer.BufferedProduceRecords() == left {
			break
		}
	}
	if s.turn.grace.Err() != nil || !s.turn.leased() {
		return errLeaseOver
	}
	return nil
}

const batchOverhead = 61

// recordSize returns an upper bound for the size of an encoded record.
func recordSize(r *kgo.Record) int {
	size := len(r.Key) + len(r.Value) + 32
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value) + 10
	}
	return size
}

// settle moves the cursors past the written records. It pauses a partition if its write has
// failed for a reason of its own.
func (s *session) settle(chunks []*chunk, fetchedAt time.Time) (failed error) {
	for _, c := range chunks {
		s.note(c, int(c.written.Load()), fetchedAt)
		if c.noted == c.sent {
			continue
		}
		kind, err := mirror.NoAnswer, fmt.Errorf("no answer within request.timeout.ms: %w", fkerr.RequestTimedOut)
		if failure := c.failure.Load(); failure != nil {
			kind, err = mirror.FailureOf(ownError(*failure)), *failure
		}
		if s.batchLimits.Halve(c.Topic, c.batchBytes, c.sent-c.noted, ownError(err)) {
			failed = cmp.Or(failed, errPaused)
			continue
		}
		if mirror.TooLarge(ownError(err)) {
			err = fmt.Errorf("%w; set %s.producer.compression.type, or raise max.message.bytes of both the source topic and its copy, because the copy follows the source's configs", err, s.Target)
		}
		err = fmt.Errorf("write to %s on %s: %w", c.remote, s.Target, err)
		offset := c.origins[c.noted].offset
		if kind == mirror.BadRecord {
			if c.records[c.noted].Key == nil && isAny(err, fkerr.InvalidRecord, fkerr.CorruptMessage) {
				err = fmt.Errorf("%w; the record has no key, which a compacted topic needs", err)
			}
			err = fmt.Errorf("%w; %s", err, s.SkipAdvice(c.TopicPartition, offset))
		}
		switch c.writes.Failed(c.Cursor, kind, c.sent-c.noted, c.origins[c.sent-1].offset) {
		case mirror.Restart:
			failed = err
		case mirror.Await:
			s.awaited[c.TopicPartition], s.unanswered = c, true
			fallthrough
		case mirror.Pause:
			s.pausePartition(c.TopicPartition, offset, err)
		}
		failed = cmp.Or(failed, errPaused)
	}
	return failed
}

// note gives the cursor the records of a chunk that have been written.
func (s *session) note(c *chunk, written int, fetchedAt time.Time) {
	if written == c.noted && written < len(c.records) {
		return
	}
	if s.reconnected(c.partition, mirror.Downstream) {
		c.TargetReconnected()
	}
	var sum batchSum
	for ; c.noted < written; c.noted++ {
		r, from := c.records[c.noted], c.origins[c.noted]
		c.Copied(from.offset, r.Offset, from.epoch, r.ProducerID)
		if c.noted == c.sent-1 {
			c.SetLastCopied(c.newest)
		}
		sum.add(r.Timestamp.UnixMilli(), len(r.Value))
		r.Recycle()
	}
	if c.noted == len(c.records) {
		c.Passed(c.last.offset, c.last.epoch)
	}
	s.collect(c.partition)
	s.touch(c.partition)
	delete(s.paused, c.TopicPartition)
	s.stats.change(c.TopicPartition, func(p *partitionStats) {
		p.next, p.end, p.stoppedUntil = c.Next, max(p.end, c.End), time.Time{}
		p.count(sum, fetchedAt, time.Now())
	})
}
