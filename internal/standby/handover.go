package standby

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// This file has steps 3 and 5 of a planned switch; see next.go.
//
// Two limits of a switch concern clients:
//   - A client that misses a switch knows only the old primary's brokers. If these then lose their
//     link to the new primary, they send Java 4.4 back to its bootstrap.servers. Older Java clients
//     and librdkafka wait for metadata.recovery.rebootstrap.trigger.ms, or for the link.
//   - If the old primary is promoted again within heartbeat.interval.ms of a switch, Kafka Streams
//     can shut down with a MissingSourceTopicException, and must be started again.

// NeedsPeerReports reports whether the next step needs the peer's reports.
func (v *View) NeedsPeerReports() bool {
	s, p := v.State, v.partner()
	frozenForUs := s.Role == pair.Standby && !s.SwitchReady && p.Role == pair.Frozen && p.SwitchAttempt == s.SwitchAttempt
	lateTakeover := HandedOver(p, s) && v.RoleAge >= v.freezeLimit()
	return frozenForUs || lateTakeover
}

// HandedOver reports whether the peer waits for this standby to take over. If the peer has copied
// in that term, this cluster has led it, and has forgotten that.
func HandedOver(peer, s pair.State) bool {
	bothStandbys := s.Role == pair.Standby && peer.Role == pair.Standby && peer.PairID == s.PairID
	return bothStandbys && peer.Term == s.Term+1 && peer.CopiedMetadataOffset == 0
}

// allWhole reports whether each copy is whole, and its whole ISR has it.
func allWhole(v *View) bool {
	uneven := func(r Report) bool { return !r.ISRCaughtUp }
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
	return endsLikeFrozen(own, source) && own.LogStartOffset >= source.LogStartOffset
}

func endsLikeFrozen(own, source Report) bool {
	final := source.FullyCommitted || (source.ISRCaughtUp && source.BelowMinISR)
	// A log whose records were all deleted has no epoch.
	// The source may have them again after a crash.
	eitherEmpty := source.LastEpoch == kafka.NoLeaderEpoch || own.LogStartOffset == own.EndOffset
	sameEpoch := own.LastEpoch == source.LastEpoch || eitherEmpty
	return final && own.FullyCommitted && own.EndOffset == source.EndOffset && sameEpoch
}

// sumOfEnds stands for all ends in the state. No copy can grow beyond a frozen log, so the sum
// stays the same only if each end does.
func sumOfEnds(reports []Report) (sum int64) {
	for _, r := range reports {
		sum += r.EndOffset
	}
	return sum
}

// takeOver is step 5. If logs have lost their ends since step 3, it returns nil until they are
// copied again. The former primary would truncate them as soon as this cluster leads.
func takeOver(v *View) *Command {
	unchanged := v.State.ReadyEndOffsetSum == 0 || v.State.ReadyEndOffsetSum == sumOfEnds(v.Reports)
	sourceHasNoMore := allMatch(v, func(own, source Report) bool { return own.EndOffset >= source.EndOffset })
	hasAll := unchanged || sourceHasNoMore
	if !allWhole(v) || !hasAll {
		return nil
	}
	s, p := v.State, v.partner()
	s.Role, s.Term, s.SwitchAttempt, s.SwitchReady, s.OwnACLs = pair.Primary, p.Term, 0, false, nil
	s.FirstProducerID, s.Promotion, s.ReadyEndOffsetSum = firstProducer(s, s.Term), p.Promotion, 0
	decided, _ := v.decideDeletions(cut.Never) // those of kept topics
	return &Command{State: &s, EpochStep: switchStep, ConfirmPrimary: true, ReachedEnds: []pair.Fork{}, Deletions: decided.list(), Reason: "the primary has handed over"}
}
