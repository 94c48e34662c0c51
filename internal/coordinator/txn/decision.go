package txn

// A partition can lose a marker after the transaction is complete. Kafka's DescribeTransactions
// can't prove which transaction that was: CompleteCommit with the next epoch also results if an old
// client aborts, restarts, and commits another one. So a shard remembers the last decision that an
// epoch identifies, and package unclean writes its marker again.
//
// That knowledge is only in memory, and comes from the replay. If compaction has removed one of the
// records, the decision is unknown.

import (
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/schema"
)

// past is what the earlier records of a transactional id have shown.
type past struct {
	// epochShared is set if a transaction may have ended without raising the current epoch.
	epochShared bool
	// identified is set if the last record decides the only transaction of an epoch.
	identified bool
	// decision is the last such record that a Complete… record has followed, or nil. It was
	// committed, because markers are only written after that.
	decision *schema.TransactionLogValue
}

// remember updates the past after the current record has replaced old, which may be nil.
func (t *transaction) remember(old *schema.TransactionLogValue) {
	h, v, state := &t.past, t.value, t.state()
	if old == nil {
		endRaisedEpoch := state != Ongoing && v.ClientTransactionVersion >= 2
		h.epochShared = state != Empty && !endRaisedEpoch
		return
	}
	if h.identified && state == State(old.TransactionStatus).complete() {
		h.decision = old
	}
	newEpoch := v.ProducerID != old.ProducerID || v.ProducerEpoch != old.ProducerEpoch
	h.identified = State(old.TransactionStatus) == Ongoing && state.preparing() && newEpoch && !h.epochShared
	h.epochShared = !newEpoch && (h.epochShared || (state.preparing() && State(old.TransactionStatus) == Ongoing))
}

// LastDecision returns the last complete transaction that was the only one of its epoch, or nil.
func (s *Shard) LastDecision(id string) *extension.Decision {
	t := s.byID[id]
	if t == nil || t.past.decision == nil {
		return nil
	}
	v := t.past.decision
	if s.inherited(v.ProducerID) {
		return nil // the cut of a promotion may have aborted it
	}
	d := &extension.Decision{
		Producer: v.ProducerID, Epoch: v.ProducerEpoch - 1, Committed: State(v.TransactionStatus) == PrepareCommit,
		Partitions: map[string][]int32{},
	}
	for _, in := range v.TransactionPartitions {
		d.Partitions[in.Topic] = in.PartitionIDs
	}
	return d
}
