package scrub

import (
	"time"

	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/repair"
)

// These are how long other replicas wait before a batch whose leader epoch is in doubt. Both are
// guesses. The first is below the default of replica.lag.time.max.ms. In a damaged log, a flipped
// bit is more likely. That wait must end too, because all replicas may have the same doubt.
const (
	doubtPatience        = 20 * time.Second
	damagedDoubtPatience = 5 * time.Minute
)

// doubting is the state of a log with open doubts.
type doubting struct{ since, asked time.Time }

// settleDoubts asks the other replicas about the batches whose leader epochs are in doubt.
func (r *Repairer) settleDoubts(j *job) {
	health, now := j.log.Health(), r.o.Now()
	doubts := health.EpochDoubts()
	if len(doubts) == 0 {
		return
	}
	if j.doubting.since.IsZero() {
		j.doubting.since = now
	}
	waited := now.Sub(j.doubting.since).Abs()
	late := waited >= doubtPatience
	if late {
		if j.log.Damage() == nil || waited >= damagedDoubtPatience {
			health.ReleaseDoubted()
		}
		if now.Sub(j.doubting.asked).Abs() < maxPause {
			return
		}
	}
	j.doubting.asked = now
	others, err := r.o.replicasOf(j.log)
	if err != nil {
		return
	}
	for _, d := range doubts {
		if r.decide(j.log, others, d, late) {
			health.EndDoubt(d)
		}
	}
	if len(health.EpochDoubts()) == 0 {
		j.doubting = doubting{}
	}
}

// decide reports whether a doubt is over. A batch with a wrong epoch is then known as damaged.
func (r *Repairer) decide(l *storage.Log, others *repair.Replicas, d storage.EpochDoubt, late bool) bool {
	if d.LastOffset < l.LocalStartOffset() || d.LastOffset >= l.EndOffset() {
		return true
	}
	damaged := l.Damage() != nil
	_, inHistory := l.EpochAt(d.LastOffset)
	wrong, unknown := others.WrongEpoch(repair.Doubt{
		Last: d.LastOffset, Epoch: d.Epoch, Listed: d.Listed, BeforeHistory: !inHistory,
		WillCompact: l.Config().Compact && !damaged, Overdue: late && damaged,
	})
	if !wrong {
		return unknown == nil
	}
	l.Health().RefuteEpoch(d)
	return l.Health().CheckSuspectAt(d.LastOffset, r.unpaced) == nil
}
