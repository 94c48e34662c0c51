package repair

import (
	"cmp"
	"errors"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// contradictsEpochs reports whether a replica's batch can't belong to this log's history.
//
// A follower learns of an epoch from the first batch that it gets. So where this log may have a
// gap, the next epoch may have begun earlier than its history says.
func (r *Replicas) contradictsEpochs(b Batch) bool {
	own, known := r.EpochAt(b.Last)
	if !known || b.Epoch == own || b.Epoch == kafka.NoLeaderEpoch || b.First >= r.End {
		return false
	}
	next, hasNext := r.EpochAfter(b.Last)
	mayBeInGap := r.Border.Allows(Span{First: b.Last, End: b.Last + 1})
	return !(mayBeInGap && hasNext && own < b.Epoch && b.Epoch <= next)
}

// EpochStart returns where a leader epoch begins within a torn range, or the end of the range. The
// batch after the range has that epoch. Recovery took it for the first one, because a history is
// only written with a sync. The error says that only a silent replica may know better.
func (r *Replicas) EpochStart(torn Span, epoch kafka.LeaderEpoch) (start kafka.Offset, unknown error) {
	start = NoEnd
	for _, id := range r.Others {
		first, err := r.firstInEpoch(id, torn, epoch)
		start, unknown = min(start, first), cmp.Or(unknown, err)
	}
	if start <= torn.End {
		return start, nil
	}
	return torn.End, unknown
}

// firstInEpoch returns the offset of a replica's first batch with an epoch, or NoEnd. It reads the
// span and one more batch.
func (r *Replicas) firstInEpoch(id kafka.BrokerID, s Span, epoch kafka.LeaderEpoch) (kafka.Offset, error) {
	for next := s.First; next <= s.End; {
		a := r.Fetch(id, next)
		if i := slices.IndexFunc(a.Batches, func(b Batch) bool { return b.Epoch == epoch }); i >= 0 {
			return max(a.Batches[i].First, s.First), nil
		}
		lacksOffset := a.Err == nil || errors.Is(a.Err, kerr.CorruptMessage) || errors.Is(a.Err, kerr.OffsetOutOfRange)
		switch n := len(a.Batches); {
		case !lacksOffset:
			return NoEnd, &failedFetch{id, a.Err}
		case n > 0 && a.Batches[n-1].Last >= next:
			next = a.Batches[n-1].Last + 1
		case a.Resume > next:
			next = a.Resume
		default:
			return NoEnd, nil
		}
	}
	return NoEnd, nil
}

// Doubt is an intact batch with a higher leader epoch than the one that its log's history lists.
type Doubt struct {
	Last          kafka.Offset
	Epoch, Listed kafka.LeaderEpoch
	// BeforeHistory is set if the history begins after the batch. Listed is then only an upper
	// bound.
	BeforeHistory bool
	WillCompact   bool // a cleaner works on this log
	// Overdue is set if other replicas have waited long for the answer. One of them may have the
	// same doubt, and then doesn't send the batch either.
	Overdue bool
}

// WrongEpoch decides about a doubt. The first rule that applies decides:
//
//  1. A replica has the batch in the listed epoch: the higher one is wrong.
//  2. A replica hasn't answered: that is returned as unknown. If overdue, rule 3 comes first.
//  3. A replica has it in the same epoch: that is right.
//  4. A replica has compacted it away, and no cleaner will do so here: it counts as wrong, since a
//     repair can do without it.
//  5. Nothing speaks against it, so it stays.
func (r *Replicas) WrongEpoch(d Doubt) (wrong bool, unknown error) {
	confirmed, compacted := false, false
	for _, id := range r.Others {
		a := r.Fetch(id, d.Last)
		if len(a.Batches) == 0 {
			if a.Err == nil { // its log may end right there
				a = r.Fetch(id, d.Last+1)
			}
			if !errors.Is(a.Err, kerr.OffsetOutOfRange) {
				unknown = errors.Join(errUnanswered, a.Err)
			}
			continue
		}
		switch b := a.Batches[0]; {
		case b.Last == d.Last && (b.Epoch == d.Listed || (d.BeforeHistory && b.Epoch < d.Listed)):
			return true, nil
		case b.Last == d.Last && b.Epoch == d.Epoch:
			confirmed = true
		case b.First > d.Last && !d.WillCompact:
			theirs, _, err := r.BorderOf(id)
			compacted, unknown = compacted || theirs.MayBeCompacted(d.Last), errors.Join(unknown, err)
		}
	}
	if confirmed && d.Overdue {
		return false, nil
	}
	if unknown != nil {
		return false, unknown
	}
	return compacted && !confirmed, nil
}

var errUnanswered = errors.New("a replica may have the batch, but hasn't sent it")
