package repair

import (
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
)

// Cursor reads the batches of one replica, a fetch at a time. Gaps are normal there, and a broker
// may pass over a damaged batch. So every batch that it has begun to send must arrive.
type Cursor struct {
	From kafka.BrokerID
	Next kafka.Offset // after the last batch

	start  kafka.Offset // the first value of Next
	floor  kafka.Offset // no batch may begin below it
	begun  kafka.Offset // the offset of a batch that the last answer has cut off, if it is above 0
	digest uint64       // of the batches so far
}

// NoEnd is above all offsets.
const NoEnd kafka.Offset = 1<<63 - 1

// errMisfit says that a batch lies across an end of a range. That batch has a wrong offset, or the
// one next to the range in this log.
var errMisfit = errors.New("doesn't fit")

// NewCursor returns a cursor for a replica's batches from an offset on. It leaves out those that
// either log has deleted.
func (r *Replicas) NewCursor(id kafka.BrokerID, first kafka.Offset) (Cursor, error) {
	theirStart, err := r.StartOf(id)
	if err != nil {
		return Cursor{}, &failedFetch{id, err}
	}
	start := max(first, r.Start, theirStart)
	return Cursor{From: id, Next: start, start: start, floor: first}, nil
}

// Read passes the batches of the next fetch that begin below end to add.
func (c *Cursor) Read(r *Replicas, end kafka.Offset, add func(Batch) error) error {
	a := r.fetchBatch(c.From, c.Next)
	if a.GapEnd > c.Next && a.Resume == NoEnd && c.begun <= 0 {
		c.Next = min(a.GapEnd, end)
		return nil
	}
	batches, err := r.usable(c.From, &a, c.Next)
	if len(batches) == 0 {
		return err
	}
	if c.begun > 0 && (c.begun < batches[0].First || c.begun > batches[0].Last) {
		return fmt.Errorf("%s no longer has the batch at offset %d: %w", Name(c.From), c.begun, ErrDiffers)
	}
	c.begun = a.Next
	for _, b := range batches {
		if b.First >= end {
			c.Next, c.begun = end, 0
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
	if c.Next < end {
		return err
	}
	return nil
}

// readTo calls Read until the cursor has reached end.
func (c *Cursor) readTo(r *Replicas, end kafka.Offset, add func(Batch) error) (err error) {
	for c.Next < end && err == nil {
		err = c.Read(r, end, add)
	}
	return err
}

// copyFrom passes all batches that one replica has in s to add. Its log may start within s.
func (r *Replicas) copyFrom(id kafka.BrokerID, s Span, add func(Batch) error) error {
	c, err := r.NewCursor(id, s.First)
	switch {
	case err != nil:
		return err
	case c.Next >= s.End && !s.Empty():
		return lacks(id, "doesn't have offset %d", max(s.First, r.Start))
	}
	return c.readTo(r, s.End, add)
}

// Again returns a cursor for reading the batches that c has passed once more.
func (c *Cursor) Again() Cursor { return Cursor{From: c.From, Next: c.start} }

// SameAs reports whether two cursors have passed the same batches.
func (c *Cursor) SameAs(other *Cursor) bool { return c.digest == other.digest }
