package repair

// A batch that a search misses counts as lost. If the log start then moves past it, its replica
// deletes the last copy. So a search goes from one end of a replica's damage to the next.

import (
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
)

// A replica may not know or say where its damage ends. Then singleSteps offsets are tried one by
// one. If that isn't enough, a missing range waits, because it would be given up without an
// operator. Otherwise each further step is 1/stepShare of the way so far. Both values are guesses.
const singleSteps, stepShare = 1000, 8

// firstHeld returns the offset of a replica's first batch that lies within s, or s.End. With an
// error, it returns the offset from which that is unknown.
func (r *Replicas) firstHeld(id kafka.BrokerID, s Span) (kafka.Offset, error) {
	first, from := s.End, s.First
	for low, high := s.First, s.End; low < high; {
		try := low
		if low-from >= singleSteps {
			if r.planned.Kind == Missing {
				return low, fmt.Errorf("%s doesn't say where its damage at offset %d ends; run Highwater there", Name(id), from)
			}
			try += min((low-from)/stepShare, (high-low)/2)
		}
		a := r.fetchBatch(id, try)
		switch batches, err := anyEpoch(r.usable(id, &a, try)); {
		case len(batches) > 0 && batches[0].First >= s.First:
			high = min(try, batches[0].First)
			if batches[0].Last < s.End {
				first = min(first, batches[0].First) // it may lie beyond a gap
			}
		case len(batches) > 0:
			low, from = batches[0].Last+1, batches[0].Last+1
		case !IsFinal(err):
			return low, err
		case a.Resume > try:
			low, from = a.Resume, a.Resume
		default:
			low = try + 1
		}
	}
	return first, nil
}

// anyEpoch lets a search see a batch that contradicts this log's leader epochs. It can't be taken,
// but the replica has it, and this log's epochs may be the wrong ones.
func anyEpoch(batches []Batch, err error) ([]Batch, error) {
	if e, ok := errors.AsType[*otherEpoch](err); ok && len(batches) == 0 {
		return []Batch{e.batch}, nil
	}
	return batches, err
}

// resumption returns the first offset after lost that a replica has, or end.
func (r *Replicas) resumption(lost, end kafka.Offset) (first kafka.Offset, unknown error) {
	first = end
	for _, id := range r.Others {
		at, err := r.firstHeld(id, Span{First: lost + 1, End: end})
		confirmsFirst := at == first && err == nil
		if at < first || confirmsFirst {
			first, unknown = at, err
		}
		if unknown == nil {
			end = first
		}
	}
	return first, unknown
}

// LacksAll reports whether a replica has answered that it has no batch of s.
func (r *Replicas) LacksAll(id kafka.BrokerID, s Span) bool {
	held, err := r.holdsAny(id, s)
	return !held && err == nil
}

// holdsAny reports whether a replica has a batch within s, or across one of its ends.
func (r *Replicas) holdsAny(id kafka.BrokerID, s Span) (bool, error) {
	probes := []kafka.Offset{s.First}
	for back := kafka.Offset(1); s.End-back > s.First; back *= 2 { // s may end with a gap
		probes = append(probes, s.End-back)
	}
	for _, offset := range probes {
		switch batches, err := anyEpoch(r.read(id, offset)); {
		case len(batches) > 0 && batches[0].First < s.End:
			return true, nil
		case len(batches) == 0 && !IsFinal(err):
			return false, err
		}
	}
	first, err := r.firstHeld(id, s)
	return first < s.End, err
}
