package repair

// A copy replaces the whole log, so its source must be a holder that
//
//   - is in the ISR,
//   - can be read from the log start to the high watermark, with this log's leader epochs, and
//   - has each intact record of this log, and all that the replicas have of the range.
//
// Proof of compaction lifts the last condition, but for a suspicion only if this log is compacted.
// Gaps are no proof, because losses leave them too. A cleaner's gap can still hide a loss, so the
// source that lacks the least is taken.

import (
	"cmp"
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
	// lacking counts the records of the intact batches in its gaps, except those that a later
	// record with their key explains.
	lacking int
	keys    map[uint64]bool // of those records, while the holder is read
	open    openTxns        // in the holder
}

// openTxns has the producers whose records still need a marker.
type openTxns map[kafka.ProducerID]bool

func (o openTxns) add(b Batch) {
	if b.Marker {
		delete(o, b.Producer)
	} else if b.Transactional && b.Records > 0 {
		o[b.Producer] = true
	}
}

// maxKeys limits the memory of a comparison to about 40 MB. Further records count as lacking.
const maxKeys = 1 << 20

// findSources returns the holders that are sources, the best first. It returns an error instead if
// a replica that doesn't answer may be the only source, or the best one.
func (q *inquiry) findSources() (sources []kafka.BrokerID, unknown error) {
	if q.held.holders == nil {
		return nil, nil
	}
	if q.Memory.sources == nil {
		q.Memory.sources = map[kafka.BrokerID]comparison{}
	}
	q.compaction, unknown = q.anyCompacted()
	failures := slices.Clone(q.held.refusals)
	for _, id := range q.held.holders {
		if sources != nil && q.mayHaveLostSameFile(id) && !q.mayHaveLostSameFile(sources[0]) {
			continue
		}
		c := q.compare(id)
		if sources == nil {
			q.compared = append(q.compared, c)
		}
		q.compaction = q.compaction || c.partial
		if q.whyUnfit(c) == nil {
			q.Memory.sources[id] = c
			sources = append(sources, id)
		} else if c.err != nil && !IsFinal(c.err) {
			unknown, failures = c.err, append(failures, c.err)
		}
	}
	if sources == nil {
		return nil, unknown
	}
	if i := slices.IndexFunc(failures, q.isSilenceInISR); i >= 0 {
		return nil, fmt.Errorf("a replica in the ISR may be a better source for a copy: %w; if this lasts, stop that broker", failures[i])
	}
	if len(sources) > 1 {
		q.sortSources(sources)
	}
	return sources, nil
}

// sortSources puts the best source first. In a tie, one that doubts its offsets comes last, even if
// it has more in the range: a batch may have moved there.
func (q *inquiry) sortSources(sources []kafka.BrokerID) {
	doubts := map[kafka.BrokerID]int{}
	for _, id := range sources {
		if q.DoubtsOffsets(id) {
			doubts[id] = 1
		}
	}
	slices.SortStableFunc(sources, func(a, b kafka.BrokerID) int {
		return cmp.Or(cmp.Compare(q.Memory.sources[a].lacking, q.Memory.sources[b].lacking), cmp.Compare(doubts[a], doubts[b]))
	})
}

func (q *inquiry) isSilenceInISR(err error) bool {
	e, ok := errors.AsType[*failedFetch](err)
	return ok && e.id != q.Self && slices.Contains(q.ISR, e.id)
}

func (q *inquiry) mayHaveLostSameFile(id kafka.BrokerID) bool {
	return q.d.Missing && q.held.sizes[id] == 0
}

// CommonSources takes the plans for all ranges that remain damaged, and returns the sources that
// fit them all, the best first. There are none if no plan asks for a copy, or if that must wait.
func (r *Replicas) CommonSources(plans []Plan) (_ []kafka.BrokerID, whyWait error) {
	first := slices.IndexFunc(plans, func(p Plan) bool { return p.Verdict == Copy })
	if first < 0 {
		return nil, nil
	}
	// With overlaps or wrong epochs, this log can't be compared with another.
	if slices.ContainsFunc(plans, func(p Plan) bool { return p.Verdict == Copy && p.sources == nil }) {
		return append([]kafka.BrokerID{r.Leader}, r.ISR...), nil // a copy outlasts a change of leader
	}
	common := slices.Clone(plans[first].sources)
	for _, p := range plans {
		fit, unknown := r.sourcesOf(p)
		common = slices.DeleteFunc(common, func(id kafka.BrokerID) bool { return !slices.Contains(fit, id) })
		if len(common) == 0 {
			why := cmp.Or(unknown, errors.New("if this lasts, "+moveReplica))
			return nil, fmt.Errorf("a copy of the partition could lose records at the offsets %d-%d; %w", p.d.First, p.d.End-1, why)
		}
	}
	return common, nil
}

// sourcesOf returns the sources for the range of a plan with any verdict.
func (r *Replicas) sourcesOf(p Plan) (_ []kafka.BrokerID, unknown error) {
	if p.Verdict == Copy {
		return p.sources, nil
	}
	if max(p.d.First, r.Start) >= p.d.End {
		return r.ISR, nil
	}
	r.planned = p.d
	// With only the offsets, the search doesn't end at a holder with the same batches.
	q := &inquiry{Replicas: r, d: p.d, all: r.gatherAll(p.d), held: r.askHolders(Range{Span: p.d.Span})}
	if uncommitted := q.held.holders == nil && p.d.End > r.HighWatermark; uncommitted {
		return r.ISR, nil // it is fetched from the leader after the copy
	}
	sources, unknown := q.findSources()
	return sources, cmp.Or(unknown, q.held.unknown)
}

// whyUnfit returns nil if a holder is a source.
func (q *inquiry) whyUnfit(c comparison) error {
	size := q.held.sizes[c.id]
	switch {
	case c.err != nil:
		return c.err
	case c.id == q.Self || !slices.Contains(q.ISR, c.id):
		return fmt.Errorf("%s is not in sync", Name(c.id))
	case q.mayHaveLostSameFile(c.id) && q.held.unknown != nil:
		return q.held.unknown
	case q.Compacted, q.compaction && !q.d.Suspected:
		return nil
	case c.lacks != NoEnd:
		return fmt.Errorf("%s lacks records of the batch at offset %d", Name(c.id), c.lacks)
	case q.compaction, q.d.Size > 0 && size >= q.d.Size:
		return nil
	case size < q.all.size:
		return fmt.Errorf("%s lacks records that another replica has", Name(c.id))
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
			unknown = fmt.Errorf("%s: %w", Name(id), err)
		} else if was {
			return true, nil
		}
	}
	return false, unknown
}

// compare reads a holder's log up to this one's high watermark. After a shorter copy, the rest
// would come from the leader, which may have dropped the tombstones for it.
func (q *inquiry) compare(id kafka.BrokerID) comparison {
	if known, ok := q.Memory.sources[id]; ok {
		return known
	}
	c := comparison{id: id, end: q.Start, lacks: NoEnd, keys: map[uint64]bool{}, open: openTxns{}}
	cursor, end := Cursor{From: id, Next: q.Start}, max(q.HighWatermark, q.d.End)
	for c.end < end && c.err == nil {
		c.err = cursor.Read(q.Replicas, NoEnd, func(b Batch) error { return c.add(b, q.Replicas) })
		if c.err == nil { // its log may end with a gap
			c.err = c.passGap(cursor.Next, q.Replicas)
		}
	}
	c.keys, c.open = nil, nil
	if c.end >= end {
		c.err = nil
	} else if errors.Is(c.err, ErrEnd) {
		c.err = lacks(id, "has not committed offset %d", c.end)
	}
	return c
}

// add takes the holder's next batch. This log is only read where the holder has a gap.
func (c *comparison) add(b Batch, r *Replicas) error {
	if err := c.passGap(b.First, r); err != nil {
		return err
	}
	if !b.Full && c.lacks == NoEnd {
		own, err := r.OwnBatch(b.First)
		if err != nil {
			return err
		}
		if own != nil && own.Last == b.Last && own.Records > b.Records {
			c.lacks = own.First
		}
	}
	c.open.add(b)
	if len(c.keys) > 0 {
		for _, key := range r.Keys(b.Bytes) {
			c.explain(key)
		}
	}
	c.end, c.partial = b.Last+1, c.partial || !b.Full
	return nil
}

// passGap notes this log's batches in a gap of the holder, which reaches up to end.
func (c *comparison) passGap(end kafka.Offset, r *Replicas) error {
	for next := c.end; next < end; {
		own, err := r.OwnBatch(next)
		if err != nil {
			return err
		}
		if own == nil || own.Last >= end {
			break
		}
		c.lacks, next = min(c.lacks, own.First), max(own.Last, next)+1
		if expired := own.Marker && !c.open[own.Producer]; expired {
			continue
		}
		keys := r.Keys(own.Bytes)
		if keys == nil { // such as a marker
			c.lacking++
		}
		for _, key := range keys {
			if expired := c.explain(key) && key.Tombstone; expired {
				continue // together with its record
			}
			c.lacking++
			if len(c.keys) < maxKeys {
				c.keys[key.Hash] = true
			}
		}
	}
	c.end = max(c.end, end)
	return nil
}

// explain takes a later record, and reports whether it replaces one that the holder lacks.
func (c *comparison) explain(later Key) bool {
	if !c.keys[later.Hash] {
		return false
	}
	delete(c.keys, later.Hash)
	c.lacking--
	return true
}
