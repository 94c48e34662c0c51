package storage

import "github.com/highwater/highwater/internal/kafka"

// ProducerState describes a producer for DescribeProducers.
type ProducerState struct {
	ProducerID            kafka.ProducerID
	ProducerEpoch         kafka.ProducerEpoch
	LastSequence          int32 // -1 if no batch is known
	LastTimestamp         int64
	CoordinatorEpoch      int32
	CurrentTxnFirstOffset kafka.Offset // -1 if no transaction is open
}

// describe returns the producer's description.
func (p *producer) describe() ProducerState {
	return ProducerState{p.id, p.epoch, p.lastSequence(), p.lastTimestamp, p.coordinatorEpoch, p.txnFirstOffset}
}

// Batches returns the producer's last batches, oldest first.
func (p *producer) Batches() []batchMeta { return p.batches[:p.n] }

// Len returns the number of producers.
func (ps *producers) Len() int { return len(ps.byID) }

// get returns a producer, or nil. The caller must not modify it.
func (ps *producers) get(id kafka.ProducerID) *producer { return ps.byID[id] }

// Ongoing returns the open transactions, oldest first. The caller must not modify them.
func (ps *producers) Ongoing() []txn { return ps.ongoing }

// Unreplicated returns the ended transactions that still hold back the last stable offset. The
// caller must not modify them.
func (ps *producers) Unreplicated() []txn { return ps.unreplicated }

// oldestTransaction returns the timestamp of the last record in the oldest open transaction, or -1.
func (ps *producers) oldestTransaction() int64 {
	if len(ps.ongoing) > 0 {
		if p := ps.byID[ps.ongoing[0].producerID]; p != nil {
			return p.lastTimestamp
		}
	}
	return -1
}

// lastOfProducer identifies an active producer's last entry in the log: a data batch with this last
// offset or, if the offset is -1, a marker with this epoch.
type lastOfProducer struct {
	offset kafka.Offset
	epoch  kafka.ProducerEpoch
}

// lasts returns the last entry of each producer.
func (ps *producers) lasts() map[kafka.ProducerID]lastOfProducer {
	out := make(map[kafka.ProducerID]lastOfProducer, len(ps.byID))
	for id, p := range ps.byID {
		e := lastOfProducer{-1, p.epoch}
		if p.n > 0 {
			e.offset = p.batches[p.n-1].lastOffset
		}
		out[id] = e
	}
	return out
}
