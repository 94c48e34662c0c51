package remote

import (
	"context"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/tiered"
)

// forksRecorded reports whether the catalogue says which segments have records that a leader
// lacks. Otherwise it begins to write that, and retention must wait.
func (m *Manager) forksRecorded(t *task, k *outlook, epoch kafka.LeaderEpoch) bool {
	changed := k.NewForks(k.Start, epoch)
	if now, leads := t.leading(); !leads || now != epoch { // k may show a follower's truncated log
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(changed) > 0 && !t.forking {
		t.forking = true
		m.o.Go(func(ctx context.Context) {
			defer m.locked(func() { t.forking = false })
			m.warn("could not mark the uploaded records that this leader lacks; retention waits for that", t.id, m.writeForks(ctx, t, changed))
		})
	}
	return len(changed) == 0 && !t.forking
}

func (m *Manager) writeForks(ctx context.Context, t *task, changed []tiered.Segment) error {
	var all tiered.Listing
	for i := range changed {
		all.Segments = append(all.Segments, &changed[i])
	}
	if lost := all.Diverged(); len(lost) > 0 {
		m.o.Warn("this leader lacks committed records that are in remote storage; keeping them for highwater tiered diverged",
			"partition", t.id.String(), "offsets", tiered.RangesOf(lost).String())
	}
	for _, s := range all.Segments {
		r := tiered.ForkRecord(s, s.Fork)
		if _, err := m.shardOf(t.id).write(ctx, r, r.State); err != nil {
			return err
		}
	}
	m.Wake()
	return nil
}
