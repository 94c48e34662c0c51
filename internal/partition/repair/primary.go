package repair

// A standby has the batches of its primary, with the same offsets and leader epochs. So the primary
// is one more replica. It is far away, and is only asked if the standby's own replicas can't help.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Primary stands for the partition's leader in the cluster that a standby copies.
const Primary kafka.BrokerID = -2

// Name returns what messages call a replica.
func Name(id kafka.BrokerID) string {
	if id == Primary {
		return "the primary cluster"
	}
	return fmt.Sprint("broker ", id)
}

var errOnlyPrimary = errors.New("only the primary cluster has an intact log, so the standby copies the whole partition from there again once the brokers and log directories of all its replicas are online")

// PlanOnStandby is Plan for a log whose Fetch also reaches Primary. That is no donor for a single
// replica, because its cleaner has seen records that the standby may never get.
func (r *Replicas) PlanOnStandby(d Range) Plan {
	if p := r.Plan(d); p.Verdict == Patch || p.Verdict == TakeCompacted || p.Verdict == BeginAgain {
		return p
	}
	all := r.withPrimary()
	p := all.Plan(d)
	if p.Verdict != TakeCompacted || p.Donor != Primary {
		return p
	}
	unread := all.copyFrom(Primary, Span{First: r.Start, End: max(r.HighWatermark, d.End)}, func(Batch) error { return nil })
	return Plan{Verdict: Wait, OnlyPrimary: unread == nil, Why: cmp.Or(unread, errOnlyPrimary), Transactional: p.Transactional, d: d}
}

func (r *Replicas) withPrimary() *Replicas {
	all := *r
	all.Others, all.ISR = append(slices.Clone(r.Others), Primary), append(slices.Clone(r.ISR), Primary)
	all.Fetch = r.fetchBelowFork
	return &all
}

// fetchBelowFork lets the primary's log end where its leader epochs differ from this log's. Between
// two clusters that is a fork, and no sign of damage.
func (r *Replicas) fetchBelowFork(from kafka.BrokerID, offset kafka.Offset) Answer {
	a := r.Fetch(from, offset)
	fork := slices.IndexFunc(a.Batches, r.contradictsEpochs)
	switch {
	case from != Primary || fork < 0:
		return a
	case fork == 0:
		return Answer{Err: kerr.OffsetOutOfRange}
	}
	return Answer{HighWatermark: a.HighWatermark, Batches: a.Batches[:fork], Next: kafka.NoOffset}
}
