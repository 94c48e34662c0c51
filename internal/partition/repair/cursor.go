package repair

import (
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
)

// Cursor reads all committed batches of one replica, a fetch at a time. Gaps are normal there, and
// a broker may pass over a damaged batch. So every batch that it has begun to send must arrive.
type Cursor struct {
	From          kafka.BrokerID
	Next          kafka.Offset // after the last batch
	HighWatermark kafka.Offset // in the last answer

	floor  kafka.Offset // no batch may begin below it
	begun  kafka.Offset // the offset of a batch that the last answer has cut off, if it is above 0
	digest uint64       // of the batches so far

	afterBatch bool // the last answer ended with a whole batch
}

// ErrEnd says that a Cursor has reached the replica's high watermark.
var ErrEnd = errors.New("no further batch is committed")

// errMisfit says that a batch lies across an end of a range. That batch has a wrong offset, or the
// one next to the range in this log.
var errMisfit = errors.New("doesn't fit")

// Read passes the batches of the next fetch that begin below end to add.
func (c *Cursor) Read(r *Replicas, end kafka.Offset, add func(Batch) error) error {
	a := r.fetchBatch(c.From, c.Next)
	endsWithGap := c.afterBatch && a.Resume == NoEnd && a.GapEnd > c.Next
	if endsWithGap && r.TakesUncommitted() {
		return c.passTrailingGap(r, min(a.GapEnd, end))
	}
	batches, err := r.usable(c.From, &a, c.Next)
	c.afterBatch = len(batches) > 0 && a.Next <= 0
	c.HighWatermark = a.HighWatermark
	if len(batches) == 0 {
		if a.Err == nil && c.Next >= a.HighWatermark && end == NoEnd {
			return ErrEnd
		}
		return err
	}
	if c.begun > 0 && (c.begun < batches[0].First || c.begun > batches[0].Last) {
		return fmt.Errorf("%s no longer has the batch at offset %d: %w", Name(c.From), c.begun, ErrDiffers)
	}
	for _, b := range batches {
		if b.First >= end {
			c.Next = end
			break
		}
		if b.First < c.floor || b.Last >= end {
			return final{fmt.Errorf("%s has a batch with the offsets %d to %d, which %w", Name(c.From), b.First, b.Last, errMisfit)}
		}
		if err := add(b); err != nil {
			return err
		}
		c.floor, c.Next = b.Last+1, b.Last+1
		c.digest += b.Digest
	}
	c.begun = a.Next
	if c.Next < end {
		return err
	}
	return nil
}

// passTrailingGap moves over the gap at the end of a follower's log, up to end. A damaged leader
// can then hand over, and the next leader closes its gap with an empty batch. The gap may stand for
// lost records, so it must not hide that another replica has them.
func (c *Cursor) passTrailingGap(r *Replicas, end kafka.Offset) error {
	if !r.Compacted && !r.planned.MayBeIntact { // only a loss may drop these offsets
		return lacks(c.From, "doesn't have offset %d", c.Next)
	}
	for _, id := range r.Others {
		if id == c.From {
			continue
		}
		if held, err := r.holdsAny(id, Span{c.Next, end}); err != nil {
			return err
		} else if held {
			return lacks(c.From, "lacks records from offset %d on that %s has", c.Next, Name(id))
		}
	}
	c.Next, c.floor, c.afterBatch = end, end, false
	return nil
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

// Verify reads the replica's batches again, from start on. It returns ErrDiffers unless they are
// those that the cursor has passed.
func (c *Cursor) Verify(r *Replicas, start kafka.Offset) (err error) {
	again := Cursor{From: c.From, Next: start}
	for again.Next < c.Next && err == nil {
		err = again.Read(r, c.Next, func(Batch) error { return nil })
	}
	if err == nil && again.digest != c.digest {
		return ErrDiffers
	}
	return err
}
