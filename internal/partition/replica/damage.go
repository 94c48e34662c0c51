package replica

// Package scrub finds and repairs damage in the logs. This file has what it needs from a replica,
// and what the replica's readers and the tools see of it.

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/partition/repair"
)

// damage is the part of a Replica that concerns damaged records.
type damage struct {
	findings atomic.Pointer[[]repair.Finding]
	hopeless atomic.Bool // waiting for a repair is of no use to readers
	noted    atomic.Bool // a reader's error has been reported
	skip     atomic.Pointer[repair.Span]
}

// refuseDamaged converts the error for a corrupt batch into one for the reader. Readers of other
// batches aren't affected, so the replica remains online.
//
// Clients give up after CORRUPT_MESSAGE. So while a repair may succeed, they get an error after
// which they look for the leader and try again. So they do until a scan has found
// the damage, because it may lie next to their records, and while records are only missing or
// doubted, because even an only replica then goes on.
func (r *Replica) refuseDamaged(reader Reader, err error) error {
	if err == nil {
		return nil
	}
	c, damaged := errors.AsType[*logfile.CorruptError](err)
	if !damaged {
		return err
	}
	// The check reports only damaged batches, not a missing segment.
	if len(r.Findings()) == 0 && !r.damage.noted.Swap(true) {
		r.set.opts.Note("records are damaged, and can't be read from this replica", r.partition, err)
	}
	p, _ := r.state()
	awaitsScan := !c.Known && len(r.Findings()) == 0
	endsAlone := c.Known && !slices.ContainsFunc(r.Log().Damage(), func(d segment.Damage) bool {
		return !d.Kind.Gone() && d.Kind != segment.Gap && d.Doubt == segment.Doubt{}
	})
	mayHeal := len(p.Replicas) > 1 || r.Log().Health().HasTears() || awaitsScan || endsAlone
	if mayHeal && !reader.Repairing && !r.damage.hopeless.Load() {
		return kerr.KafkaStorageError.With("%v", err)
	}
	return kerr.CorruptMessage.With("%v", err)
}

// Lags reports whether the replica is a follower that isn't known to have caught up.
func (r *Replica) Lags() bool {
	p, _ := r.state()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fetchedIn != nil && r.fetchedIn.epoch == r.role.Load().epoch {
		return r.lag > 0
	}
	return !p.InISR(r.set.opts.ID)
}

// Findings returns the offsets that the replica can't serve. The caller must not modify them.
func (r *Replica) Findings() []repair.Finding {
	if p := r.damage.findings.Load(); p != nil {
		return *p
	}
	return nil
}

// Findings returns the findings and the missing end of this broker's replica.
func (s *Set) Findings(p kafka.TopicPartition) []repair.Finding {
	r, err := s.Lookup(p.Topic, p.Partition)
	if err != nil {
		return nil
	}
	return slices.Concat(r.Findings(), r.missingEnd())
}

// UpdateFindings lets change edit a copy of the findings, which then replaces them.
func (r *Replica) UpdateFindings(change func([]repair.Finding)) {
	findings := slices.Clone(r.Findings())
	change(findings)
	r.damage.findings.Store(&findings)
	r.set.reportDamage(r)
}

// SetFindings records the state of the repair. hopeless is set if readers shouldn't wait for it.
func (r *Replica) SetFindings(findings []repair.Finding, hopeless bool) {
	r.damage.findings.Store(&findings)
	r.damage.hopeless.Store(hopeless)
	r.set.reportDamage(r)
}

// AllowSkip lets the next attempt at a repair drop those offsets of s that are still lost then. It
// returns OFFSET_OUT_OF_RANGE unless s contains a whole lost range.
func (r *Replica) AllowSkip(s repair.Span) error {
	if !slices.ContainsFunc(r.Findings(), func(f repair.Finding) bool { return f.Lost && s.First <= f.First && f.Last < s.End }) {
		return kerr.OffsetOutOfRange
	}
	r.damage.skip.Store(&s)
	return nil
}

// TakeSkip returns the offsets of the last AllowSkip, and forgets them. They are empty if there was
// no such call.
func (r *Replica) TakeSkip() repair.Span {
	if s := r.damage.skip.Swap(nil); s != nil {
		return *s
	}
	return repair.Span{}
}

// StepDown asks the controller for another leader, because this one is damaged, and reports whether
// it did. holders have the damaged records. stuck is set if followers or consumers won't get past
// them under this leader.
//
// The replica is reported as lost, which also takes it out of the ISR. With the next image, it
// reports its directory again and rejoins as a follower.
func (r *Replica) StepDown(holders []kafka.BrokerID, stuck bool) bool {
	spared := false
	r.mu.Lock()
	if l := r.leader; l != nil && r.move == nil && !l.Pending() {
		held := slices.ContainsFunc(holders, func(id kafka.BrokerID) bool { return slices.Contains(l.ISR(), id) })
		othersSuffice := held && l.Suffices(r.set.others(l.ISR()))
		mustGo := stuck && len(l.ISR()) > 1
		spared = othersSuffice || mustGo
	}
	r.mu.Unlock()
	if !spared || !r.set.canReport() {
		return false
	}
	r.resign()
	return true
}

// NextAborts answers repair.Replicas.NextAborts.
func (r *Replica) NextAborts(s repair.Span) (aborts []repair.ListedAbort, _ error) {
	log := r.Log()
	entries, err := log.Health().NextAborts(s.First, s.End)
	if err != nil {
		return nil, kerr.KafkaStorageError.With("%v", err)
	}
	for _, e := range entries {
		epoch, known := log.EpochAt(e.LastOffset)
		if !known {
			epoch = kafka.NoLeaderEpoch
		}
		txn := repair.AbortedTxn{Producer: e.ProducerID, First: e.FirstOffset, Marker: e.LastOffset}
		aborts = append(aborts, repair.ListedAbort{AbortedTxn: txn, Epoch: epoch})
	}
	return aborts, nil
}
