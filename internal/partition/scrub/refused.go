package scrub

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/storage"
)

// refusal is the state of a log that the start has refused because of a damaged segment.
type refusal struct {
	log    *storage.RefusedLog // nil until it is examined
	tried  time.Time
	pause  time.Duration
	warned bool
}

// stepRefused makes the attempts that are due for the refused logs of a directory.
func (r *Repairer) stepRefused(d *storage.Dir) {
	for _, p := range d.Refused() {
		j := r.refusals[p]
		if j == nil {
			j = &refusal{}
			r.refusals[p] = j
		}
		config, ok := r.o.Replicas.Reopenable(d, p)
		if !ok || r.o.Now().Sub(j.tried).Abs() < j.pause {
			continue
		}
		j.pause = min(max(2*j.pause, Tick), maxPause)
		err := r.repairRefused(j, d, p, config)
		if j.tried = r.o.Now(); !passing(err) && !j.warned && j.pause == maxPause {
			j.warned = true
			r.o.Log.Warn("could not repair offline log yet; retrying", "partition", p, "error", err, "fix", r.adviceFor(p))
		}
	}
}

// adviceFor says what may help a refused log. A change of min.insync.replicas makes the controller
// forget the eligible replicas, so a partition without a leader would stay offline.
func (r *Repairer) adviceFor(tp kafka.TopicPartition) string {
	const otherwise = "follow the advice in the error that took the log offline"
	switch leader, starved := r.o.Replicas.UnderMinISR(tp); {
	case leader == kafka.NoBroker:
		return "start the partition's other brokers, and don't change min.insync.replicas while it has no leader; highwater doctor says why"
	case starved:
		return "the other replicas can't commit the records; lower min.insync.replicas of the topic, and restore it when all replicas are in sync. If that doesn't help, " + otherwise
	}
	return otherwise
}

func (r *Repairer) repairRefused(j *refusal, d *storage.Dir, p kafka.TopicPartition, config storage.Config) (err error) {
	if j.log == nil {
		if j.log, err = d.Examine(p, config, r.unpaced); err != nil {
			return err
		}
		for _, damage := range j.log.Damage() {
			r.found(j.log.Log, damage)
		}
	}
	l, damage := j.log, j.log.Damage()
	if len(damage) == 0 {
		return errors.New("the check found no damaged batch below the recovery point")
	}
	others, err := r.o.replicasOf(l.Log)
	if err != nil {
		return err
	}
	if leader, ok := r.o.Replicas.Dispensable(p); ok {
		// The first fetch will make it this log's start too, and no replica has older records.
		if start, err := others.StartOf(leader); err == nil {
			others.Start = max(others.Start, start)
		}
	} else if l.DropsTail {
		return errors.New("the repair would drop records after the recovery point, which waits for another replica to lead")
	}
	var fills []storage.Fill
	var holders []kafka.BrokerID
	for _, one := range damage {
		plan := others.Plan(rangeOf(l.Log, one))
		switch plan.Verdict {
		case repair.Patch:
			fills, holders = append(fills, fillOf(plan.Fill)), slices.Concat(holders, plan.Holders)
		case repair.Replace:
			return fmt.Errorf("the log is compacted, and no replica has the offsets %s as they were here", text(span(one)))
		default:
			return fmt.Errorf("offsets %s: %w", text(span(one)), plan.Why)
		}
	}
	commit, aside, err := l.Patch(fills, r.unpaced)
	if err != nil {
		return err
	}
	l.Close()
	j.log, j.pause = nil, 0 // another segment may be the next reason
	found, err := r.o.Replicas.Reopen(r.o.Now(), d, p, l.TopicID(), func() error {
		if err := commit(); err != nil {
			return err
		}
		r.repaired(l.Log, damage, holders, aside, nil)
		return nil
	})
	for _, n := range found.Notes {
		r.o.Log.Info(n.Text, append([]any{"partition", p}, n.Args...)...)
	}
	if err == nil {
		r.o.Log.Info("repaired log is online", "partition", p)
		if open := d.Log(p); open != nil {
			_, _ = open.Gaps() // it notes them; the background check meets any error again
		}
	} else {
		j.pause = maxPause
	}
	return err
}
