package scrub

// A missing segment is repaired like a damaged one. But it leaves no bytes that an operator could
// save, and operators also delete segments on purpose. So offsets that no replica has are given up
// without a command.

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/storage"
)

// settleMissing does what a plan allows without copying, and reports whether the segment is gone.
func (r *Repairer) settleMissing(j *job, others *repair.Replicas, d storage.Damage, p repair.Plan) bool {
	// This replica leads only after an unclean election, or if no better one exists. Its readers
	// must not wait for brokers that may never return. The repair goes on if they do.
	leads, _ := j.replica.Leads()
	skip := leads && slices.ContainsFunc(others.Others, r.stopped)
	if (!skip || p.Verdict == repair.Wait) && j.log.SkipMissing(skip) && skip {
		r.o.Log.Warn("readers skip missing records until a broker with them returns", "partition", j.log.Partition(), "offsets", text(span(d)),
			"fix", "start the partition's other brokers, or remove lost ones with a reassignment; until then the log isn't compacted")
	}
	needed := repair.Span{First: max(d.First, j.log.StartOffset()), End: d.End}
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
