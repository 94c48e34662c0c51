package capture

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kafka"
)

// rewindStates is how far a run looks back for a state from before a fork. It is a guess.
const rewindStates = 30

// rewind begins the new copy of a forked log where an earlier state has ended before the fork. So
// the promotion of a standby that was a little behind needs no full copy. Like any other copy, the
// new one must prove that the source continues it.
func (r *runner) rewind() error {
	forked := map[kafka.TopicIDPartition]*partition{}
	for _, p := range r.partitions {
		if c := p.current; c.Stopped == stoppedByFork && p.next == nil && !c.rewound && c.chain.Copy != 0 {
			forked[p.id] = p
		}
	}
	id := r.writer.Parent()
	for n := 0; n < rewindStates && id != "" && len(forked) > 0; n++ {
		state, err := r.store.State(r.ctx, id)
		if archive.IsLoss(err) { // it has expired
			break
		}
		if err != nil {
			return err
		}
		for i, log := range state.Logs {
			if p := forked[idOf(&log)]; p != nil && p.rewindTo(log, state.Cursors[i]) {
				r.o.Log.Info("copying a partition again from before its fork", "partition", p.name().String(), "offset", log.End)
				delete(forked, p.id)
			}
		}
		id = state.Parent
	}
	for _, p := range forked { // in any order
		p.current.rewound = true
	}
	return nil
}

// rewindTo reports whether the next copy can go on from an earlier state of the current one.
func (p *partition) rewindTo(log backup.Log, at archive.Cursor) bool {
	c := p.current
	beforeFork := log.End < c.end && log.End <= cmp.Or(c.forkedAt, c.end)
	if log.Copy != c.chain.Copy || !beforeFork || log.End <= c.start || at.Stopped != "" {
		return false
	}
	log.Start, log.Copy, log.Earlier = c.start, 0, append(slices.Clip(log.Earlier), backup.Stretch{Copy: log.Copy, End: log.End})
	at.Unsaved = 0 // the dropped copy has them
	p.next, c.rewound = resumeCopy(log, at), true
	return true
}
