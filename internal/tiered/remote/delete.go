package remote

import (
	"context"
	"errors"
	"slices"

	"github.com/highwater/highwater/internal/tiered"
)

// beginDeletion queues the deletion of segments that a leader no longer needs.
func (m *Manager) beginDeletion(t *task, k *outlook, obsolete []*tiered.Segment) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t.deleting {
		return
	}
	t.deleting = true
	m.deleters.add(func(ctx context.Context) {
		defer m.locked(func() { t.deleting = false })
		if k.log.Dir().Checkpoints().WriteStartOffsets() != nil { // the directory is offline
			return
		}
		m.deleteAll(ctx, m.withoutReplacements(ctx, k, obsolete), func() bool {
			_, leads := t.leading()
			return leads
		})
	})
}

// withoutReplacements leaves out the unfinished uploads whose records the store may lack. Another
// replica may be uploading them again, because it has noticed that first.
func (m *Manager) withoutReplacements(ctx context.Context, k *outlook, obsolete []*tiered.Segment) []*tiered.Segment {
	return slices.DeleteFunc(obsolete, func(s *tiered.Segment) bool {
		return s.State == tiered.CopyStarted && checkRange(ctx, k.View, max(s.Start, k.Start), s.Last+1, m.readBack) != nil
	})
}

// maxDeleteFailures ends a run of deletions. One object that can't be deleted must not keep all
// later ones, and a store that is down must not be asked for each.
const maxDeleteFailures = 3

// deleteAll deletes segments in order, while wanted returns true.
func (m *Manager) deleteAll(ctx context.Context, segments []*tiered.Segment, wanted func() bool) {
	failures := 0
	for _, seg := range segments {
		if failures == maxDeleteFailures || !wanted() || !m.mayDelete(seg.Partition) {
			return
		}
		s := m.shardOf(seg.Partition)
		listed, err := seg, error(nil)
		if seg.State != tiered.DeleteStarted {
			listed, err = s.write(ctx, *seg, tiered.DeleteStarted)
		}
		if err != nil { // a later segment must not go first
			m.warn("could not delete remote segment; retrying", seg.Partition, err)
			return
		}
		if listed != nil && listed.State == tiered.DeleteStarted && m.delete(ctx, s, listed) != nil {
			failures++
		}
	}
}

func (m *Manager) delete(ctx context.Context, s *shard, seg *tiered.Segment) error {
	m.meters.count(seg.Partition, DeleteRequests, 1)
	err := m.o.Store.Delete(ctx, seg)
	left := errors.Is(err, tiered.ErrOtherPrefix)
	if err == nil || left {
		_, err = s.write(ctx, *seg, tiered.DeleteFinished)
	}
	if err != nil {
		m.meters.count(seg.Partition, DeleteErrors, 1)
		m.warn("could not delete remote segment; retrying", seg.Partition, err)
		return err
	}
	if left {
		m.warn("removed remote segments from the catalogue, but left their objects", seg.Partition, tiered.ErrOtherPrefix)
		return nil
	}
	m.o.Info("deleted remote segment", "partition", seg.Partition.String(), "baseOffset", seg.Start, "lastOffset", seg.Last, "id", seg.ID.String())
	return nil
}
