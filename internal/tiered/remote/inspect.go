package remote

import (
	"context"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
)

// Inspector reads segments for a tool, with the checks of a broker.
type Inspector struct{ source source }

// NewInspector returns an Inspector.
func NewInspector(store tiered.Store) *Inspector { return &Inspector{source{store: store}} }

// History returns the leader epochs of the log from which a segment was uploaded.
func (i *Inspector) History(ctx context.Context, s *tiered.Segment) (tiered.History, error) {
	return i.source.history(ctx, s, s.Last+1)
}

// Batch returns the first batch that ends at or after an offset, or nil.
func (i *Inspector) Batch(ctx context.Context, s *tiered.Segment, offset kafka.Offset) (found record.Batch, _ error) {
	err := i.source.scan(ctx, s, offset, func(b record.Batch, _ int64) bool {
		found = slices.Clone(b)
		return false
	})
	return found, err
}

// OpenAfter returns the producers with an open transaction after an offset of a view.
func (i *Inspector) OpenAfter(ctx context.Context, v *tiered.View, last kafka.Offset) ([]logfile.SnapshotEntry, error) {
	p, ok := v.Find(last)
	if !ok {
		return nil, fmt.Errorf("no segment has offset %d", last)
	}
	b, err := i.Batch(ctx, p.Segment, last)
	if err != nil {
		return nil, err
	}
	if b != nil && b.BaseOffset() <= last && last < b.LastOffset() {
		return nil, fmt.Errorf("offset %d is within a batch; end with %d or with %d", last, b.BaseOffset()-1, b.LastOffset())
	}
	all, err := i.source.producers(ctx, tiered.NewView(v.Listing, tiered.History{Epochs: v.History.Epochs, End: last + 1}))
	return slices.DeleteFunc(all, func(p logfile.SnapshotEntry) bool { return p.TxnFirstOffset < 0 }), err
}
