package repair

// A standby has the batches of its primary, with the same offsets and leader epochs. So the primary
// is one more replica. It is far away, and is only asked if the standby's own replicas can't help.

import (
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

// PlanOnStandby is Plan for a log whose Fetch also reaches Primary.
func (r *Replicas) PlanOnStandby(d Range) Plan {
	if p := r.Plan(d); p.Verdict == Patch || p.Verdict == Copy {
		return p
	}
	p := r.withPrimary().Plan(d)
	if p.Verdict == Copy && p.Source == Primary { // a single replica can't do that
		return Plan{Verdict: Wait, onlyPrimary: true, Why: errOnlyPrimary, Transactional: p.Transactional, d: d}
	}
	return p
}

// NeedsPrimary takes the plans for all ranges that remain damaged. It reports whether only a copy
// from the primary can help, and the primary is a source for each of them.
func (r *Replicas) NeedsPrimary(plans []Plan) bool {
	if !slices.ContainsFunc(plans, func(p Plan) bool { return p.onlyPrimary }) {
		return false
	}
	return !slices.ContainsFunc(plans, func(p Plan) bool {
		sources, _ := r.withPrimary().sourcesOf(Plan{d: p.d})
		return !slices.Contains(sources, Primary)
	})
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
	fork := slices.IndexFunc(a.Batches, func(b Batch) bool { return r.contradictsEpochs(from, b) })
	switch {
	case from != Primary || fork < 0:
		return a
	case fork == 0:
		return Answer{Err: kerr.OffsetOutOfRange}
	}
	return Answer{HighWatermark: a.HighWatermark, Batches: a.Batches[:fork], Next: kafka.NoOffset}
}
