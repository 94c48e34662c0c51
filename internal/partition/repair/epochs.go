package repair

import (
	"cmp"
	"encoding/binary"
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

// hasDoubted reports whether a replica has the doubted batch too. Its epoch has then not flipped.
func (q *inquiry) hasDoubted(id kafka.BrokerID) bool {
	theirs := q.fetchBatch(id, q.d.Doubt.Offset).Batches
	return len(theirs) > 0 && theirs[0].Digest == q.d.Doubt.Digest
}

// rulesOut reports whether b has the doubted offset, but other records. The doubted batch has the
// right checksum, so the two logs have diverged, and b says nothing about its epoch.
func (d Doubt) rulesOut(b Batch) bool {
	return d.Full && b.Full && b.First <= d.Offset && d.Offset <= b.Last && binary.BigEndian.Uint32(b.Bytes[b.Body-4:]) != d.CRC
}

// nobodyHasBetter reports whether all replicas have answered that they lack the doubted offset.
func (q *inquiry) nobodyHasBetter() bool {
	offset := max(q.d.Doubt.Offset, q.Start)
	return slices.ContainsFunc(q.all.lost, func(s Span) bool { return s.Contains(offset) })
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
