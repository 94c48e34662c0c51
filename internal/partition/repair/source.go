package repair

// A copy replaces the whole log, so its source must be a holder that
//
//   - is in the ISR,
//   - can be read from the log start to the high watermark, with this log's leader epochs, and
//   - has each intact record of this log, and all that the replicas have of the range.
//
// Proof of compaction lifts the last condition, unless the damage is only suspected. Gaps are no
// proof, because losses leave them too.

import (
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// comparison is the result of reading a holder's whole log.
type comparison struct {
	id      kafka.BrokerID
	end     kafka.Offset // of what was read
	lacks   kafka.Offset // the first intact batch of this log of which it lacks a record, or NoEnd
	partial bool         // it has a batch that lacks records
	err     error        // why it wasn't read to its end
}

// findSource returns the first holder that is a source, or NoBroker. It returns an error if that
// depends on a replica that doesn't answer.
func (q *inquiry) findSource() (_ kafka.BrokerID, unknown error) {
	if q.held.holders == nil {
		return kafka.NoBroker, nil
	}
	q.compaction, unknown = q.anyCompacted()
	for _, id := range q.held.holders {
		c := q.compare(id)
		q.compared = append(q.compared, c)
		q.compaction = q.compaction || c.partial
		if q.whyUnfit(c) == nil {
			q.Memory.source = &c
			return id, nil
		}
		if c.err != nil && !IsFinal(c.err) {
			unknown = c.err
		}
	}
	return kafka.NoBroker, unknown
}

// whyUnfit returns nil if a holder is a source.
func (q *inquiry) whyUnfit(c comparison) error {
	size := q.held.sizes[c.id]
	mayHaveLostSameFile := q.d.Missing && size == 0
	switch {
	case c.err != nil:
		return c.err
	case c.id == q.Self || !slices.Contains(q.ISR, c.id):
		return fmt.Errorf("broker %d is not in sync", c.id)
	case mayHaveLostSameFile && q.held.unknown != nil:
		return q.held.unknown
	case q.compaction && !q.d.Suspected:
		return nil
	case c.lacks != NoEnd:
		return fmt.Errorf("broker %d lacks records of the batch at offset %d", c.id, c.lacks)
	case q.compaction, q.d.Size > 0 && size >= q.d.Size:
		return nil
	case size < q.all.size:
		return fmt.Errorf("broker %d lacks records that another replica has", c.id)
	}
	return q.all.err
}

// whyNoSource names what is wrong with each holder, and the way out.
func (q *inquiry) whyNoSource() error {
	var reasons []error
	wayOut := "restore one replica from a backup, or accept one as it is; see docs/runbooks/records-damaged.md"
	for _, c := range q.compared {
		reasons = append(reasons, q.whyUnfit(c))
		if c.err == nil || errors.As(c.err, new(*otherEpoch)) {
			wayOut = moveReplica
		}
	}
	return fmt.Errorf("no replica provably has the same batches, and none can be copied as a whole: %w; if this lasts, %s", joined(reasons), wayOut)
}

// anyCompacted reports whether any replica is known to be compacted. The others may have copied it.
func (r *Replicas) anyCompacted() (compacted bool, unknown error) {
	if r.Compacted || r.sawPartial {
		return true, nil
	}
	for _, id := range r.Others {
		if was, err := r.WasCompacted(id); err != nil {
			unknown = fmt.Errorf("broker %d: %w", id, err)
		} else if was {
			return true, nil
		}
	}
	return false, unknown
}

// compare reads a holder's log up to this one's high watermark. After a shorter copy, the rest
// would come from the leader, which may have dropped the tombstones for it.
func (q *inquiry) compare(id kafka.BrokerID) comparison {
	if known := q.Memory.source; known != nil && known.id == id {
		return *known
	}
	c := comparison{id: id, end: q.Start, lacks: NoEnd}
	cursor, end := Cursor{From: id, Next: q.Start}, max(q.HighWatermark, q.d.End)
	for c.end < end && c.err == nil {
		c.err = cursor.Read(q.Replicas, NoEnd, func(b Batch) error { return c.add(b, q.OwnBatch) })
	}
	if c.end >= end {
		c.err = nil
	} else if errors.Is(c.err, ErrEnd) {
		c.err = lacks(id, "has not committed offset %d", c.end)
	}
	return c
}

// add takes the holder's next batch. This log is only read where the holder has a gap.
func (c *comparison) add(b Batch, ownBatch func(kafka.Offset) (*Batch, error)) error {
	hasGap := b.First > c.end || !b.Full
	if hasGap && c.lacks == NoEnd {
		own, err := ownBatch(c.end)
		if err != nil {
			return err
		}
		inGap := own != nil && own.Last < b.First
		hasMore := own != nil && own.Last == b.Last && own.Records > b.Records
		if inGap || hasMore {
			c.lacks = own.First
		}
	}
	c.end, c.partial = b.Last+1, c.partial || !b.Full
	return nil
}
