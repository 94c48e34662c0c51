package repair

// A replica may have lost its transaction index together with an abort marker. So before it gives
// offsets up, it asks which aborts the other indexes list there. Otherwise it would write a commit.

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// ListedAbort is an entry of another replica's transaction index.
type ListedAbort struct {
	AbortedTxn
	Epoch kafka.LeaderEpoch // that replica's leader epoch at the marker, or -1
}

// askAborts returns the aborts that other replicas list at and after lost offsets. One that
// follows them can prove that an earlier transaction has ended.
func (q *inquiry) askAborts(lost []Span) (aborts []AbortedTxn, unknown error) {
	for _, id := range q.Others {
		for _, s := range lost {
			listed, err := q.NextAborts(id, Span{First: s.First, End: max(s.End, q.d.SegmentEnd)})
			if err != nil {
				return nil, &failedFetch{id, err}
			}
			for _, a := range listed {
				own, known := q.EpochAt(a.Marker)
				diverged := known && a.Epoch >= 0 && a.Epoch != own
				if !diverged {
					aborts = append(aborts, a.AbortedTxn)
				}
			}
		}
	}
	return aborts, nil
}

// AddAborts adds the entries of other replicas that the log's own indexes lack. An index that was
// rebuilt without a lost marker joins two transactions in one entry. So their shortest entry for an
// offset counts, and a doubtful one proves only where a transaction began.
func (e *TxnEvidence) AddAborts(others []AbortedTxn) {
	taken := map[kafka.Offset]bool{} // an offset belongs to one transaction
	for _, a := range e.Aborted {
		taken[a.First], taken[a.Marker] = true, true
	}
	byLength := func(a, b AbortedTxn) int { return cmp.Compare(a.Marker-a.First, b.Marker-b.First) }
	for _, a := range slices.SortedStableFunc(slices.Values(others), byLength) {
		switch {
		case taken[a.First]:
		case taken[a.Marker], e.crossesLoss(a):
			e.doubtful = append(e.doubtful, a)
		default:
			taken[a.First], taken[a.Marker] = true, true
			e.Aborted = append(e.Aborted, a)
		}
	}
	slices.SortFunc(e.Aborted, func(a, b AbortedTxn) int { return cmp.Compare(a.Marker, b.Marker) })
}

// crossesLoss reports whether an entry reaches across lost offsets to a marker that the log has.
func (e *TxnEvidence) crossesLoss(a AbortedTxn) bool {
	crossed := func(lost Span) bool { return a.First < lost.First && a.Marker >= lost.End }
	return slices.ContainsFunc(e.Lost, crossed) && !e.isLost(a.Marker)
}
