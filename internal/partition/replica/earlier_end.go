package replica

// A leader that may lack records gives their offsets to new ones, and a group beyond its end would
// skip those. So it reports where it goes on, and the coordinators move such groups back; see
// package positions. The rules:
//
//  1. A replica is suspect if its election was unclean, or its log is known to lack its end.
//     Without the ELR a crash looks clean to the controller, so the replica then decides by itself.
//  2. It stops being suspect when it follows another leader, which has then reported its own end.
//  3. A suspect leader reports the start of its epoch as soon as that is final, which is when it
//     may take writes. It repeats that until the controller has answered.
//  4. If an operator has elected it, and another broker may have led since its last record, its
//     uncommitted records may differ from those that the groups have read. It then reports its
//     high watermark.
//
// New records are appended before the answer, although they aren't committed. If the leader fails
// in between, the next one reports a later end, and a group can skip those records. A tiered leader
// that was held reports up to a second after its first write.
//
// The caller must hold Set.changing, except for EarlierEnd and endAnsweredLocked.

import (
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/positions"
)

// earlierEnd is the state of a suspect replica. Only reported ever changes.
type earlierEnd struct {
	final    bool
	end      *positions.LostEnd // until it is final, only a limit for its offset
	reported atomic.Bool
}

const anyEnd = math.MaxInt64

var errEndNotFinal = kerr.NotLeaderOrFollower.With("The new leader doesn't know yet where its log goes on.")

// suspectEnd applies rule 1.
func (r *Replica) suspectEnd(atMost kafka.Offset) {
	if e := r.earlier.Load(); e != nil && !e.reported.Load() {
		atMost = min(atMost, e.end.Offset)
	}
	r.earlier.Store(&earlierEnd{end: &positions.LostEnd{Offset: atMost}})
	r.set.unreported[r] = true
}

// considerOpenedLog applies rule 1 to a new replica. A partition in its first leader epoch has not
// been through a restart.
func (r *Replica) considerOpenedLog(p *metadata.Partition, created bool) {
	s, log := r.set, r.Log()
	clean, _ := log.Dir().Clean()
	unnoticed := s.starting && (created || !clean) && p.LeaderEpoch > 0 && !s.Image().ELREnabled()
	if unnoticed || log.Health().MissingEnd() > 0 {
		r.suspectEnd(anyEnd)
	}
}

// considerEnd applies rules 1 and 2. Call it for each change of the partition, before Lead.
func (r *Replica) considerEnd(p *metadata.Partition) {
	leads, epoch := r.Leads()
	stays := leads && p.LeaderEpoch <= epoch+1
	unclean := p.Recovery == metadata.Recovering || (p.LastUnclean != 0 && p.CleanSince >= p.LeaderEpoch)
	switch id := r.set.opts.ID; {
	case p.Leader == id && !stays && unclean:
		r.suspectEnd(r.commonEnd(p))
	case p.Leader != id && p.Leader != kafka.NoBroker:
		r.forgetEnd()
	}
}

// commonEnd applies rule 4. The loss of the last leader and this election take two epochs.
func (r *Replica) commonEnd(p *metadata.Partition) kafka.Offset {
	latest, _ := r.Log().LatestEpoch()
	if r.set.wasElectedOnRequest(p) && latest < p.LeaderEpoch-2 && r.HighWatermark() < r.Log().EndOffset() {
		return r.HighWatermark()
	}
	return anyEnd
}

func (r *Replica) forgetEnd() {
	r.earlier.Store(nil)
	delete(r.set.unreported, r)
}

// reportEnd applies rule 3.
func (r *Replica) reportEnd(now time.Time) {
	s, e, ro := r.set, r.earlier.Load(), r.role.Load()
	switch {
	case e == nil:
	case e.reported.Load():
		delete(s.unreported, r)
	case s.getsEndElsewhere() || kafka.IsInternalTopic(r.partition.Topic) || r.removed.Load() || ro.offline != nil:
		r.forgetEnd()
	case ro.leads && r.restoring() == nil && r.checkHold() == nil:
		r.ifNotStalled(func() {
			_ = r.step(func(a *after) error {
				if r.leader != nil {
					end := r.finalEndLocked(now, e)
					r.applyLocked(a, r.leader.ReportEnd(kafka.OffsetAndEpoch{Offset: end.Offset, Epoch: end.Epoch}, now))
				}
				return nil
			})
		})
	}
}

// finalEndLocked returns the end of a leader that may take writes.
func (r *Replica) finalEndLocked(now time.Time, e *earlierEnd) *positions.LostEnd {
	if e.final {
		return e.end
	}
	end := &positions.LostEnd{Epoch: r.leader.Epoch(), Offset: min(r.leader.EpochStart(), e.end.Offset), At: positions.Moment(now.UnixMilli())}
	r.earlier.Store(&earlierEnd{final: true, end: end})
	return end
}

// endAnsweredLocked takes the controller's confirmation of a change. report may be nil.
func (r *Replica) endAnsweredLocked(a *after, now time.Time, report *kafka.OffsetAndEpoch) {
	if report == nil {
		return
	}
	r.applyLocked(a, r.leader.EndReported(*report, now))
	if e := r.earlier.Load(); e != nil && e.final && *report == (kafka.OffsetAndEpoch{Offset: e.end.Offset, Epoch: e.end.Epoch}) {
		e.reported.Store(true)
	}
}

// reviewEnds repeats the reports that have no answer.
func (s *Set) reviewEnds(now time.Time) {
	for _, r := range slices.SortedFunc(maps.Keys(s.unreported), compareReplicas) {
		r.reportEnd(now)
	}
}

// EarlierEnd returns the last end that this leader has gone on from, or nil. The metadata may not
// have it yet. It returns an error while that end isn't final.
func (r *Replica) EarlierEnd() (*positions.LostEnd, error) {
	switch e := r.earlier.Load(); {
	case e == nil:
		return nil, nil
	case e.final:
		return e.end, nil
	}
	return nil, errEndNotFinal
}
