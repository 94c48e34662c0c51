package monitor

import (
	"context"
	"time"

	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/partition/replica"
)

// lateAfter is the time beyond transaction.max.timeout.ms after which Kafka calls a transaction
// late (KIP-664).
const lateAfter = 5 * time.Minute

// writeProducers writes what the partitions know about producers and their transactions.
func (m *Monitor) writeProducers(w *observe.Writer, partitions []replica.PartitionStats) {
	limit := time.Now().Add(-m.static.TransactionMaxTimeout() - lateAfter).UnixMilli()
	var producers, late int64
	for i := range partitions {
		if p := &partitions[i]; p.Leads {
			late += oneIf(p.OldestTransaction > 0 && p.OldestTransaction < limit)
		}
		producers += partitions[i].Producers
	}
	b := w.Beans("kafka.server", "ReplicaManager")
	b.Gauge("ProducerIdCount").Int(producers)
	b.Gauge("PartitionsWithLateTransactionsCount").Int(late)
}

// writeTransactions writes the transactions that this broker coordinates.
func writeTransactions(ctx context.Context, w *observe.Writer, b *Broker) {
	shards, complete := askShards(ctx, b.Transactions, func(s *txn.Shard) []txn.Stats { return []txn.Stats{s.Stats()} })
	if !complete {
		return
	}
	f := w.Gauge("highwater_transactional_ids", "Transactional ids of this coordinator, by the state of their last transaction.")
	for state := txn.Empty; state <= txn.CompleteAbort; state++ {
		var n int64
		for _, s := range shards {
			n += s.IDs[state]
		}
		f.Int(n, w.Label("state", state.String()))
	}
	var age time.Duration
	for _, s := range shards {
		if !s.Oldest.IsZero() {
			age = max(age, time.Since(s.Oldest))
		}
	}
	w.Gauge("highwater_transaction_max_age_seconds", "Age of this coordinator's oldest transaction that is not complete, or 0.").Float(age.Seconds())
}
