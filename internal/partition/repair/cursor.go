package repair

import (
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Cursor reads all committed batches of one replica, a fetch at a time. Gaps are normal there, and
// a broker may pass over a damaged batch. So every batch that it has begun to send must arrive.
type Cursor struct {
	From          kafka.BrokerID
	Next          kafka.Offset // after the last batch
	HighWatermark kafka.Offset // in the last answer

	floor kafka.Offset // no batch may begin below it
	begun kafka.Offset // the offset of a batch that the last answer has cut off, if it is above 0

	afterBatch bool // the last answer ended with a whole batch, so the log reached Next
}

// ErrEnd says that a Cursor has reached the replica's high watermark.
var ErrEnd = errors.New("no further batch is committed")

// Read passes the batches of the next fetch that begin below end to add.
func (c *Cursor) Read(r *Replicas, end kafka.Offset, add func(Batch) error) error {
	a := r.fetchBatch(c.From, c.Next)
	if c.afterBatch && a.Resume == NoEnd && errors.Is(a.Err, kerr.OffsetOutOfRange) && end != NoEnd {
		return c.passTrailingGap(r, end)
	}
	batches, err := r.usable(c.From, &a, c.Next)
	c.afterBatch = len(batches) > 0 && a.Next <= 0
	if c.HighWatermark = a.HighWatermark; len(batches) == 0 {
		if a.Err == nil && c.Next >= a.HighWatermark && end == NoEnd {
			return ErrEnd
		}
		return err
	}
	if c.begun > 0 && (c.begun < batches[0].First || c.begun > batches[0].Last) {
		return fmt.Errorf("broker %d no longer has the batch at offset %d: %w", c.From, c.begun, ErrDiffers)
	}
	for _, b := range batches {
		if b.First >= end {
			c.Next = end
			break
		}
		if b.First < c.floor || b.Last >= end {
			return lacks(c.From, "has a batch with the offsets %d to %d, which doesn't fit", b.First, b.Last)
		}
		if err := add(b); err != nil {
			return err
		}
		c.floor, c.Next = b.Last+1, b.Last+1
	}
	if c.begun = a.Next; c.Next < end {
		return err
	}
	return nil
}

// errGapEnd says that a replica's batches stop at a gap, and that its log end is unknown.
var errGapEnd = errors.New("the end of that gap is not known to be committed")

// passTrailingGap moves to the replica's log end, so that its last gap counts like any other.
//
// A follower answers OFFSET_OUT_OF_RANGE both in that gap and beyond its log, but not at the log
// end itself. So the gap ends at the high watermark if that offset is in range, and the one before
// it is not. Kafka and Highwater 0.3.0 give an empty answer in the gap, which proves nothing.
func (c *Cursor) passTrailingGap(r *Replicas, end kafka.Offset) error {
	if logEnd := c.HighWatermark; logEnd > c.Next {
		at, before := r.Fetch(c.From, logEnd).Err, r.Fetch(c.From, logEnd-1).Err
		for _, err := range []error{at, before} {
			if err != nil && !errors.Is(err, kerr.OffsetOutOfRange) {
				return fmt.Errorf("broker %d: %w", c.From, err)
			}
		}
		if at == nil && before != nil {
			c.Next, c.floor, c.afterBatch = min(logEnd, end), logEnd, false
			return nil
		}
	}
	return final{fmt.Errorf("broker %d doesn't have offset %d, and %w", c.From, c.Next, errGapEnd)}
}

// NoEnd lets a Cursor read up to the high watermark.
const NoEnd kafka.Offset = 1<<63 - 1

// copyFrom passes all batches that one replica has in s to add.
func (r *Replicas) copyFrom(id kafka.BrokerID, s Span, add func(Batch) error) (err error) {
	for c := (Cursor{From: id, Next: max(s.First, r.Start), floor: s.First}); c.Next < s.End && err == nil; {
		err = c.Read(r, s.End, add)
	}
	return err
}
