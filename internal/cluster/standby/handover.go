package standby

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// This file has steps 3 and 5 of a planned switch; see next.go.

// AwaitsEnds reports whether the next step needs the peer's reports.
func (v *View) AwaitsEnds() bool {
	s, p := v.State, v.partner()
	frozenForUs := s.Role == pair.Standby && !s.Ready && p.Role == pair.Frozen && p.Switch == s.Switch
	return frozenForUs || HandedOver(p, s)
}

// HandedOver reports whether the peer waits for this standby to take over. If the peer has copied
// in that term, this cluster has led it, and has forgotten that.
func HandedOver(peer, s pair.State) bool {
	bothStandbys := s.Role == pair.Standby && peer.Role == pair.Standby && peer.Pair == s.Pair
	return bothStandbys && peer.Term == s.Term+1 && peer.Synced == 0
}

// allCopies reports whether each copy is whole, and matches its source's report.
func allCopies(v *View, match func(own, source Report) bool) bool {
	if v.Reports == nil || v.Peer.Reports == nil || v.State.Lists[pair.Rewinds].Count > 0 {
		return false
	}
	return !v.verdicts().lacksOldRecords() && slices.EqualFunc(v.Reports, v.Peer.Reports, func(own, source Report) bool {
		return own.TopicIDPartition == source.TopicIDPartition && match(own, source)
	})
}

// equalsFrozen reports whether a copy has exactly the log of a frozen primary. Below
// min.insync.replicas, that log is never committed to its end. It may still have acknowledged
// records there, so the standby copies those too.
func equalsFrozen(own, source Report) bool {
	final := source.Settled || (source.Level && source.BelowMinISR)
	// A log whose records were all deleted has no epoch.
	sameEpoch := own.LastEpoch == source.LastEpoch || source.LastEpoch == kafka.NoLeaderEpoch
	return final && own.Settled && own.End == source.End && own.Start >= source.Start && sameEpoch
}

// mayHaveLostEnds reports whether a broker has restarted, a partition has lost its leader, or a log
// was truncated since the standby was ready.
func mayHaveLostEnds(v *View) bool {
	since := kafka.BrokerEpoch(v.State.ReadyAt)
	justStarted := v.Registered < 0 || v.Registered > since // the image may not show that yet
	if justStarted || v.State.Filling {
		return true
	}
	for b := range v.Image.Brokers() {
		if b.Epoch > since {
			return true
		}
	}
	for t := range v.Image.Topics() {
		for _, p := range t.Partitions() {
			if p.Leader == kafka.NoBroker && !Local(t.Name) {
				return true
			}
		}
	}
	return false
}

// hasAll reports whether a copy lacks nothing of a source that has handed over. If that has no
// leader, a copy is trusted whose own leader has been running since the standby was ready.
func (v *View) hasAll(own, source Report) bool {
	if !own.Level && !own.Settled { // brokers of 0.4.0 report only the latter
		return false
	}
	if source.End != pair.UnknownEnd {
		return own.End >= source.End
	}
	leader := v.Image.Broker(v.placement(own).Leader)
	return !v.State.Filling && leader != nil && kafka.Offset(leader.Epoch) <= v.State.ReadyAt
}

// takeOver is step 5. If the logs may have lost their ends, it returns nil until they are copied
// again. The former primary still has them, and would truncate them as soon as this cluster leads.
func takeOver(v *View) *Command {
	if mayHaveLostEnds(v) && !allCopies(v, v.hasAll) {
		return nil
	}
	s, p := v.State, v.partner()
	s.Role, s.Term, s.Switch, s.Ready, s.OwnACLs = pair.Primary, p.Term, 0, false, nil
	s.FirstProducer, s.Promotion = firstProducer(s, s.Term), p.Promotion
	return &Command{State: &s, Step: switchStep, Release: true, Reached: []pair.Fork{}, Why: "the primary has handed over"}
}
