package raft

import "github.com/highwater/highwater/internal/kafka"

// When most voters are lost, package salvage begins a new quorum in a much higher epoch. That alone
// doesn't protect it from old voters that return. They learn the new epoch from any response, and a
// majority of them could then elect a leader in the next one, which every replica would accept.
// The two rules in this file prevent that.

// RecoveryEpochStep is the distance between the highest epoch of a lost quorum and the first one of
// its replacement. Failed elections must never cover half of it: at one per second, they would need
// four months. There is room for about 100 recoveries.
const RecoveryEpochStep = 20_000_000

// superseded reports whether this replica knows the epoch of a recovered quorum, but doesn't have
// its log yet. It must not stand for election until it does.
func (r *Raft) superseded() bool { return acrossRecovery(r.log.lastEpoch(), r.epoch) }

// acrossRecovery reports whether only a recovery can explain the distance between two epochs.
func acrossRecovery(from, to kafka.LeaderEpoch) bool { return to-from > RecoveryEpochStep/2 }

// leftBehind reports whether id is outside of this static quorum, and the quorum was recovered. An
// old static voter keeps its voter set even after it has fetched the new log, so the new voters
// have to refuse it.
func (r *Raft) leftBehind(id kafka.BrokerID) bool {
	if r.log.lastEpoch() < RecoveryEpochStep || r.KRaftVersion() > 0 || r.Voters().Len() == 0 {
		return false
	}
	_, ok := r.Voters().Get(id)
	return !ok
}
