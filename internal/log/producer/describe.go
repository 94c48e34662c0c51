package producer

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
)

// Description describes a producer for DescribeProducers.
type Description struct {
	ProducerID            kafka.ProducerID
	ProducerEpoch         kafka.ProducerEpoch
	LastSequence          int32 // -1 if no batch is known
	LastTimestamp         int64
	CoordinatorEpoch      int32
	CurrentTxnFirstOffset kafka.Offset // -1 if no transaction is open
}

// Describe returns the producer's description.
func (p *Producer) Describe() Description {
	return Description{p.ID, p.Epoch, p.LastSequence(), p.LastTimestamp, p.CoordinatorEpoch, p.TxnFirstOffset}
}

// Describe returns the descriptions of all producers, sorted by id.
func (ps *State) Describe() (all []Description) {
	all = slices.Grow(all, len(ps.byID))
	for _, p := range ps.Sorted() {
		all = append(all, p.Describe())
	}
	return all
}

// Batches returns the producer's last batches, oldest first.
func (p *Producer) Batches() []Batch { return p.batches[:p.n] }

// Len returns the number of producers.
func (ps *State) Len() int { return len(ps.byID) }

// Get returns a producer, or nil. The caller must not modify it.
func (ps *State) Get(id kafka.ProducerID) *Producer { return ps.byID[id] }

// Ongoing returns the open transactions, oldest first. The caller must not modify them.
func (ps *State) Ongoing() []Txn { return ps.ongoing }

// Unreplicated returns the ended transactions that still hold back the last stable offset. The
// caller must not modify them.
func (ps *State) Unreplicated() []Txn { return ps.unreplicated }

// OldestTransaction returns the timestamp of the last record in the oldest open transaction, or -1.
func (ps *State) OldestTransaction() int64 {
	if len(ps.ongoing) > 0 {
		if p := ps.byID[ps.ongoing[0].ProducerID]; p != nil {
			return p.LastTimestamp
		}
	}
	return -1
}

// Last identifies an active producer's last entry in the log: a data batch with this last
// offset or, if the offset is -1, a marker with this epoch.
type Last struct {
	id     kafka.ProducerID
	Offset kafka.Offset
	Epoch  kafka.ProducerEpoch
}

// Lasts has the last entry of each producer, sorted by id.
type Lasts []Last

// Lasts returns the last entry of each producer.
func (ps *State) Lasts() Lasts {
	out := make(Lasts, 0, len(ps.byID))
	for _, p := range ps.Sorted() {
		out = append(out, Last{p.ID, p.entry().LastOffset, p.Epoch})
	}
	return out
}

// Of returns the last entry of one producer.
func (ls Lasts) Of(id kafka.ProducerID) (_ Last, found bool) {
	i, found := slices.BinarySearchFunc(ls, id, func(l Last, id kafka.ProducerID) int { return cmp.Compare(l.id, id) })
	if !found {
		return Last{}, false
	}
	return ls[i], true
}

// Entry returns the snapshot entry of a producer.
func (ps *State) Entry(id kafka.ProducerID) (logfile.SnapshotEntry, bool) {
	p := ps.Get(id)
	if p == nil {
		return logfile.SnapshotEntry{}, false
	}
	return p.entry(), true
}
