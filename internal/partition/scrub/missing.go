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

// withoutStopped returns the replicas to ask for a missing segment, and whether those are all. A
// replica that lacks one leads only after an unclean election, or if no better one exists. Its
// readers must not wait for brokers that may never return.
func (r *Repairer) withoutStopped(j *job, others *repair.Replicas) (_ *repair.Replicas, everyone bool) {
	if leads, _ := j.replica.Leads(); !leads {
		return others, true
	}
	running, image := *others, r.o.Replicas.Image()
	running.Others = slices.DeleteFunc(slices.Clone(others.Others), func(id kafka.BrokerID) bool {
		b := image.Broker(id)
		return b == nil || b.Fenced
	})
	return &running, len(running.Others) == len(others.Others)
}

// giveUp lets readers skip a missing segment of which nothing is needed or can be copied, and
// reports whether it did. The log start moves only if everyone has answered, because followers
// take it over.
func (r *Repairer) giveUp(j *job, d storage.Damage, p repair.Plan, everyone bool) bool {
	needed := repair.Span{First: max(d.First, j.log.StartOffset()), End: d.End}
	lost := p.Verdict == repair.Lost && p.Lost[0].First <= needed.First && p.Lost[0].End == needed.End
	if needed.First < needed.End && !lost || j.log.AcceptMissing(d, everyone, r.o.Now()) != nil {
		return false
	}
	if lost && needed.First < needed.End {
		r.o.Stats.Skipped.Add(needed.End - needed.First)
		r.noteGivenUp(j.log, needed)
	}
	return true
}

func (r *Repairer) noteGivenUp(l *storage.Log, lost ...repair.Span) {
	r.o.Log.Warn("no running replica has these missing records; readers skip them", "partition", l.Partition(), "offsets", text(lost...))
}
