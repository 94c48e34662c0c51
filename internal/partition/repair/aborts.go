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

// askAborts returns the aborts that other replicas list at lost offsets.
func (r *Replicas) askAborts(lost []Span) (aborts []AbortedTxn, unknown error) {
	for _, id := range r.Others {
		for _, s := range lost {
			listed, err := r.AbortsIn(id, s)
			if err != nil {
				return nil, &failedFetch{id, err}
			}
			for _, a := range listed {
				own, known := r.EpochAt(a.Marker)
				if diverged := known && a.Epoch >= 0 && a.Epoch != own; !diverged {
					aborts = append(aborts, a.AbortedTxn)
				}
			}
		}
	}
	return aborts, nil
}

// AddAborts adds the entries of other replicas that the log's own indexes lack.
func (e *TxnEvidence) AddAborts(others []AbortedTxn) {
	for _, a := range others {
		same := func(own AbortedTxn) bool { return own.Marker == a.Marker || own.First == a.First }
		if !slices.ContainsFunc(e.Aborted, same) {
			e.Aborted = append(e.Aborted, a)
		}
	}
	slices.SortFunc(e.Aborted, func(a, b AbortedTxn) int { return cmp.Compare(a.Marker, b.Marker) })
}
