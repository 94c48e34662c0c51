package standby

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/record/cut"
)

// This file has steps 3 and 5 of a planned switch; see next.go.

// AwaitsEnds reports whether the next step needs the peer's reports.
func (v *View) AwaitsEnds() bool {
	s, p := v.State, v.partner()
	frozenForUs := s.Role == pair.Standby && !s.Ready && p.Role == pair.Frozen && p.Switch == s.Switch
	lateTakeover := HandedOver(p, s) && v.Waited >= v.freezeLimit()
	return frozenForUs || lateTakeover
}

// HandedOver reports whether the peer waits for this standby to take over. If the peer has copied
// in that term, this cluster has led it, and has forgotten that.
func HandedOver(peer, s pair.State) bool {
	bothStandbys := s.Role == pair.Standby && peer.Role == pair.Standby && peer.Pair == s.Pair
	return bothStandbys && peer.Term == s.Term+1 && peer.Synced == 0
}

// allWhole reports whether each copy is whole, and its whole ISR has it.
func allWhole(v *View) bool {
	uneven := func(r Report) bool { return !r.Level }
	if v.Reports == nil || v.State.Lists[pair.Rewinds].Count > 0 || slices.ContainsFunc(v.Reports, uneven) {
		return false
	}
	return !v.verdicts().lacksOldRecords()
}

// allMatch reports whether each copy matches its source's report.
func allMatch(v *View, match func(own, source Report) bool) bool {
	return v.Peer.Reports != nil && slices.EqualFunc(v.Reports, v.Peer.Reports, func(own, source Report) bool {
		return own.TopicIDPartition == source.TopicIDPartition && match(own, source)
	})
}

// equalsFrozen reports whether a copy has exactly the log of a frozen primary. Below
// min.insync.replicas, that log is never committed to its end. It may still have acknowledged
// records there, so the standby copies those too.
func equalsFrozen(own, source Report) bool {
	return endsLikeFrozen(own, source) && own.Start >= source.Start
}

func endsLikeFrozen(own, source Report) bool {
	final := source.Settled || (source.Level && source.BelowMinISR)
	// A log whose records were all deleted has no epoch.
	// The source may have them again after a crash.
	eitherEmpty := source.LastEpoch == kafka.NoLeaderEpoch || own.Start == own.End
	sameEpoch := own.LastEpoch == source.LastEpoch || eitherEmpty
	return final && own.Settled && own.End == source.End && sameEpoch
}

// sumOfEnds stands for all ends in the state. No copy can grow beyond a frozen log, so the sum
// stays the same only if each end does.
func sumOfEnds(reports []Report) (sum int64) {
	for _, r := range reports {
		sum += r.End
	}
	return sum
}

// takeOver is step 5. If logs have lost their ends since step 3, it returns nil until they are
// copied again. The former primary would truncate them as soon as this cluster leads.
func takeOver(v *View) *Command {
	unchanged := v.State.ReadyEnds == 0 || v.State.ReadyEnds == sumOfEnds(v.Reports)
	sourceHasNoMore := allMatch(v, func(own, source Report) bool { return own.End >= source.End })
	hasAll := unchanged || sourceHasNoMore
	if !allWhole(v) || !hasAll {
		return nil
	}
	s, p := v.State, v.partner()
	s.Role, s.Term, s.Switch, s.Ready, s.OwnACLs = pair.Primary, p.Term, 0, false, nil
	s.FirstProducer, s.Promotion, s.ReadyEnds = firstProducer(s, s.Term), p.Promotion, 0
	decided, _ := v.decideDeletions(cut.Never) // those of kept topics
	return &Command{State: &s, Step: switchStep, Release: true, Reached: []pair.Fork{}, Deletions: decided.list(), Why: "the primary has handed over"}
}
