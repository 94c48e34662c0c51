package repair

// A gap in a log without compaction may still be the work of a cleaner, from before this replica
// existed. Another replica that was cleaned less then has the records. They must not come back
// without their tombstones and markers, which lie in later gaps. So gaps are filled from the newest
// to the oldest, each with all of its records. A gap in which no replica has anything can be
// passed: a replica that has a record also has the tombstone or marker for it.

import (
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// NextGap returns the index of the gap to fill next, or -1. gaps must ascend. No replica has a
// record in those after it. With an error, it isn't known yet whether that gap can be filled.
func (r *Replicas) NextGap(gaps []Span) (int, error) {
	for i := len(gaps) - 1; i >= 0; i-- {
		var unknown []error
		for _, id := range r.Others {
			switch held, err := r.holds(id, gaps[i]); {
			case held:
				return i, nil
			case err != nil:
				unknown = append(unknown, err)
			}
		}
		if unknown != nil {
			return i, joined(unknown)
		}
	}
	return -1, nil
}

// holds reports whether a replica has a batch in a gap, and the offsets before that.
func (r *Replicas) holds(id kafka.BrokerID, gap Span) (bool, error) {
	switch a := r.fetchBatch(id, max(gap.First, r.Start)); {
	case errors.Is(a.Err, kerr.OffsetOutOfRange):
		// A replica that ends before the gap may have a record, but not yet its tombstone.
		if start, err := r.StartOf(id); err != nil || start <= max(gap.First, r.Start) {
			return false, fmt.Errorf("broker %d has not reached offset %d", id, gap.First)
		}
		return false, nil
	case a.Err != nil:
		return false, fmt.Errorf("broker %d: %w", id, a.Err)
	case len(a.Batches) == 0:
		return false, fmt.Errorf("broker %d has no intact, committed batch at or after offset %d", id, gap.First)
	default:
		return a.Batches[0].First < gap.End, nil
	}
}
