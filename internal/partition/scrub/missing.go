package scrub

// A missing segment is repaired like a damaged one. But it leaves no bytes that an operator could
// save, and operators also delete segments on purpose. So offsets that no replica has are given up
// without a command.

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/partition/storage"
)

// skipWhileStopped lets consumers pass the missing segments that an attempt has left. This replica
// leads only after an unclean election, or if no better one exists. Its readers must not wait for
// brokers that may never return. The repair goes on if they do.
func (r *Repairer) skipWhileStopped(j *job, others *repair.Replicas) {
	leads, _ := j.replica.Leads()
	missing := j.log.MissingSegments()
	if skip := leads && len(missing) > 0 && slices.ContainsFunc(others.Others, r.stopped); j.log.SkipMissing(skip) && skip {
		r.o.Log.Warn("consumers skip missing records until a broker with them returns; followers wait for them", "partition", j.log.Partition(),
			"offsets", text(span(missing[0])), "fix", repair.ReturnOrRetire)
	}
}

// settleMissing does what a plan allows without copying, and reports whether the segment is gone.
func (r *Repairer) settleMissing(j *job, d segment.Damage, p repair.Plan) bool {
	needed := repair.Span{First: max(d.First, j.log.LocalStartOffset()), End: d.End}
	lost := p.Verdict == repair.Lost && p.Lost[0].First <= needed.First && p.Lost[0].End == needed.End
	switch {
	case p.Start > 0:
		if moved, _ := j.log.AdvanceStartOffset(p.Start); moved {
			r.noteGivenUp(j.log, repair.Span{First: needed.First, End: p.Start})
		}
		return false
	case needed.First < needed.End && !lost, j.log.AcceptMissing(d, r.o.Now()) != nil:
		return false
	case needed.First < needed.End:
		r.noteGivenUp(j.log, needed)
	}
	return true
}

func (r *Repairer) stopped(id kafka.BrokerID) bool {
	b := r.o.Replicas.Image().Broker(id)
	return b == nil || b.Fenced
}

func (r *Repairer) noteGivenUp(l *storage.Log, lost ...repair.Span) {
	r.o.Log.Warn("no replica has these missing records; readers skip them", "partition", l.Partition(), "offsets", text(lost...))
}
