package capture

import (
	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kafka"
)

// compareFormer precedes a full copy, which replaces all copies of a state. It returns the lacks
// for those that the source no longer continues. The new point can't have them, because it uses no
// older object.
func (r *runner) compareFormer(former *archive.State) ([]backup.Lack, error) {
	// A full copy is the way out of a store whose old objects can't be read.
	if err := r.store.FillLastBatches(r.ctx, former); err != nil && r.ctx.Err() == nil {
		r.o.Log.Warn("could not read the old copies; the full copy may not name each fork", "error", err)
	}
	if err := r.adopt(former); err != nil {
		return nil, err
	}
	a := &attempt{ends: map[*partition]position{}, onlyProves: true}
	for _, p := range r.partitions {
		if !p.current.empty() {
			a.ends[p] = position{p.current.end, p.leader.Epoch}
		}
	}
	if err := r.reach(a.ends, a); err != nil {
		return nil, err
	}
	for _, p := range r.partitions {
		if p.current.Stopped == stoppedByFork {
			p.drop(backup.Forked)
		}
	}
	var found archive.State
	r.describeDropped(&found)
	for i, lack := range found.Notices {
		found.Notices[i].Text = droppedTexts[lack.Kind] + restoreEarlier
	}
	return found.Notices, nil
}

// keepUnreadable follows compareFormer. It gives the full copy an empty log for each partition that
// the login may no longer read. The points then name it as behind, even if the source hides its
// topic. Otherwise an expiry would take that topic for a deleted one.
func (r *runner) keepUnreadable(empty *archive.State) {
	for _, t := range r.chosen {
		if !r.unreadable[t.Name] {
			continue
		}
		empty.Catalog.Topics = append(empty.Catalog.Topics, t)
		for n := range int32(len(t.Leaders)) {
			log := backup.Log{Topic: t.Name, TopicID: t.ID, Partition: n, LastEpoch: kafka.NoLeaderEpoch}
			empty.Logs, empty.Cursors = append(empty.Logs, log), append(empty.Cursors, archive.Cursor{})
		}
	}
}
