package remote

// The catalogue says that some broker has uploaded a segment to its store. That may not be this
// broker's: one of them may have another bucket, prefix or key pair, or a directory that isn't
// shared. So a replica keeps its records until it has itself read a small part of their upload. It
// does that early, so that local retention can go on while the store is down.

import (
	"context"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/tiered"
)

// confirm returns where the local records end whose uploads this broker has found. It begins to
// look for the others.
func (m *Manager) confirm(t *task, k *outlook, leads bool) kafka.Offset {
	end := k.LocalStart
	var unseen []*tiered.Segment
	found := map[kafka.UUID]bool{}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range k.Replacing(leads) {
		if p.End <= k.LocalStart {
			continue
		}
		if found[p.ID] = t.found[p.ID]; !found[p.ID] {
			unseen = append(unseen, p.Segment)
		} else if p.From <= end {
			end = p.End
		}
	}
	if t.found = found; len(unseen) > 0 && !t.confirming {
		t.confirming = true
		m.confirmers.add(func(ctx context.Context) {
			defer m.locked(func() { t.confirming = false })
			m.find(ctx, t, k, unseen)
		})
	}
	return end
}

func (m *Manager) find(ctx context.Context, t *task, k *outlook, segments []*tiered.Segment) {
	for _, seg := range segments {
		if _, err := m.source.history(ctx, seg, seg.Last+1); err != nil {
			if seg.Last >= k.log.LogStartOffset() && k.log.Tier().On() && !superseded(err) {
				m.meters.count(t.id, FetchErrors, 1)
				m.warn("could not find uploaded segment; keeping the local copy. Do all brokers use the same store?", t.id, err)
			}
			return
		}
		m.locked(func() { t.found[seg.ID] = true })
	}
}
