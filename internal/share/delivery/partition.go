package delivery

import (
	"slices"
	"sort"
	"time"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
)

// Partition is the state of one partition for one share group.
type Partition struct {
	// The records below start are finished. Those from end on have never been delivered.
	start, end kafka.Offset
	// spans covers the offsets from start to end, in order and without holes.
	spans []span

	changed bool // there is something to write
	writing bool // a write is in flight

	dropped []share.Batch // for TakeDropped
}

// Rules contains a group's settings. They may change between calls.
type Rules struct {
	LockDuration  time.Duration
	DeliveryLimit int16
	// MaxLocks limits the distance from the oldest unfinished record to the newest delivered one.
	// The last batch may exceed it.
	MaxLocks    int64
	Renew       bool // members may extend their locks
	DeadLetters bool // records that are given up go to a dead letter queue
}

// span is a range of offsets in the same state.
type span struct {
	share.Batch
	// member holds the lock until expires. Both remain set while the member's acknowledgement is
	// being written, so that a failed write can restore the lock.
	member   string
	expires  time.Time
	write    writeState
	rejected bool // why the status is Archiving
	lot      *lot // nil before the first delivery
}

// lot stands for records that were first delivered together. Kafka calls it an in-flight batch.
type lot struct{ size int64 }

type writeState int8

const (
	written writeState = iota
	queued
	inFlight
)

func (s *span) size() int64 { return s.Last - s.First + 1 }

func (s *span) available() bool { return s.Status == share.Available && s.write == written }

// New restores a partition from the coordinator's state, which must have a start offset.
func New(state share.State, rules Rules) *Partition {
	p := &Partition{start: state.StartOffset, end: state.StartOffset}
	for _, b := range share.Combine(state.StartOffset, state.Batches) {
		if !b.Status.Finished() && b.Status != share.Archiving {
			b.Status = share.Available
		}
		p.extend(b.First)
		p.spans = append(p.spans, span{Batch: b, lot: &lot{b.Last - b.First + 1}, rejected: b.Count < rules.DeliveryLimit})
		p.end = b.Last + 1
	}
	p.advance()
	return p
}

// StartOffset returns the first offset that is not finished.
func (p *Partition) StartOffset() kafka.Offset { return p.start }

// DropBelow forgets the records below the log start offset.
func (p *Partition) DropBelow(logStart kafka.Offset) {
	if logStart <= p.start {
		return
	}
	n := p.split(logStart)
	p.spans = slices.Delete(p.spans, 0, n)
	p.start, p.end, p.changed = logStart, max(p.end, logStart), true
	p.advance()
}

// advance moves the start over finished records, unless a failed write could still revive them.
func (p *Partition) advance() {
	n := 0
	for ; n < len(p.spans) && p.spans[n].Status.Finished() && p.spans[n].member == ""; n++ {
		p.start = p.spans[n].Last + 1
	}
	p.spans = slices.Delete(p.spans, 0, n)
}

// extend adds undelivered records until the spans reach end.
func (p *Partition) extend(end kafka.Offset) {
	if end > p.end {
		p.spans, p.end = append(p.spans, span{Batch: share.Batch{First: p.end, Last: end - 1}}), end
	}
}

// find returns the index of the first span that isn't entirely below offset.
func (p *Partition) find(offset kafka.Offset) int {
	return sort.Search(len(p.spans), func(i int) bool { return p.spans[i].Last >= offset })
}

// split is like find, but first splits a span that begins below offset.
func (p *Partition) split(offset kafka.Offset) int {
	i := p.find(offset)
	if i == len(p.spans) || p.spans[i].First >= offset {
		return i
	}
	p.spans = slices.Insert(p.spans, i, p.spans[i])
	p.spans[i].Last, p.spans[i+1].First = offset-1, offset
	return i + 1
}

// change calls f for the spans from first to last, splitting and joining them as necessary.
func (p *Partition) change(first, last kafka.Offset, f func(*span)) {
	from, to := p.split(first), p.split(last+1)
	for i := from; i < to; i++ {
		f(&p.spans[i])
	}
	if from > 0 && from < to {
		joined := p.spans[from-1]
		joined.First, joined.Last = p.spans[from].First, p.spans[from].Last
		if joined == p.spans[from] {
			p.spans[from-1].Last = joined.Last
			p.spans = slices.Delete(p.spans, from, from+1)
		}
	}
}
