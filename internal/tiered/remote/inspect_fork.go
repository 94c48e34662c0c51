package remote

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
)

// Branches sorts the kept segments of a listing, except the missing ones, into runs of records that
// one log has had. A marker ends a transaction only within such a run.
func (i *Inspector) Branches(ctx context.Context, l *tiered.Listing) (all []tiered.Branch, _ error) {
	left := slices.DeleteFunc(slices.Clone(l.Segments), func(s *tiered.Segment) bool { return !s.Kept() || s.Missing })
	for len(left) > 0 {
		last := slices.MaxFunc(left, func(a, b *tiered.Segment) int { return cmp.Compare(a.Last, b.Last) })
		h, err := i.History(ctx, last)
		if err != nil {
			return nil, err
		}
		branches, others := h.Branches(left)
		if slices.Contains(others, last) {
			return nil, failed(last, errors.New("its leader epochs contradict the catalogue"))
		}
		all, left = append(all, branches...), others
	}
	return all, nil
}

// WriteBranch downloads and checks the batches of a branch.
func (i *Inspector) WriteBranch(ctx context.Context, w io.Writer, branch tiered.Branch) error {
	for _, p := range branch.Spans {
		var unwritten error
		err := i.source.scan(ctx, p.Segment, p.From, func(b record.Batch, _ int64) bool {
			if b.LastOffset() < p.End {
				_, unwritten = w.Write(b)
			}
			return unwritten == nil && b.NextOffset() < p.End
		})
		if err = cmp.Or(err, unwritten); err != nil {
			return err
		}
	}
	return nil
}
