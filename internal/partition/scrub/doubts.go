package scrub

// settleDoubts asks the other replicas about the batches whose leader epochs are in doubt. Readers
// get those batches meanwhile.
func (r *Repairer) settleDoubts(j *job) (anyWrong bool) {
	l := j.log
	doubts := l.Health().EpochDoubts()
	if len(doubts) == 0 || r.o.Now().Sub(j.unanswered).Abs() < maxPause {
		return false
	}
	others, err := r.o.replicasOf(l.Partition(), l.TopicID())
	if err != nil {
		return false
	}
	for _, d := range doubts {
		if d.LastOffset < l.LocalStartOffset() || d.LastOffset >= l.EndOffset() {
			l.Health().SettleDoubt(d, false)
			continue
		}
		wrong, unknown := others.WrongEpoch(d.LastOffset, d.Epoch, d.Listed, l.Config().Compact)
		if unknown != nil {
			j.unanswered = r.o.Now()
			continue
		}
		l.Health().SettleDoubt(d, wrong)
		anyWrong = anyWrong || wrong
	}
	return anyWrong
}
