package producer

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
)

// A delayed batch could open a transaction that the coordinator no longer knows about. No marker
// would ever end it, and read_committed consumers would be blocked forever. Therefore the first
// batch of a transaction in a partition is appended only if the coordinator has confirmed that the
// partition is part of the transaction (KIP-890):
//
//  1. Begin records that the coordinator is being asked and returns a guard.
//  2. Confirm records its confirmation.
//  3. The append checks the confirmation and discards it. For later batches the transaction is
//     already open.
//
// A marker written in between invalidates the confirmation because the coordinator may have given
// it before the transaction ended. The guard prevents the response to an older request from being
// used for a newer one.

// Guard identifies a verification. 0 means that no verification is needed.
type Guard uint64

// Verifications contains a log's producers whose transactions are being verified. The zero value is
// empty.
type Verifications struct {
	byID   map[kafka.ProducerID]*verification
	guards Guard // counts the verifications
}

// Len returns the number of producers.
func (vs *Verifications) Len() int { return len(vs.byID) }

type verification struct {
	guard Guard
	began time.Time
	// verified is the producer epoch that the coordinator has confirmed, or -1.
	verified kafka.ProducerEpoch
	// epoch is the highest epoch for which a verification was requested.
	epoch kafka.ProducerEpoch
	// lowest is the lowest sequence number that is pending or has failed. Higher ones must not be
	// appended before it, because it could never be appended after them.
	lowest int32
	raises bool // the producer epoch increases with each transaction
}

// Begin is step 1.
func (vs *Verifications) Begin(ps *State, now time.Time, id kafka.ProducerID, epoch kafka.ProducerEpoch, sequence int32, raises bool) (Guard, error) {
	p := ps.byID[id]
	if err := p.checkOlder(id, epoch); err != nil {
		return 0, err
	}
	if p.inTransaction(epoch) {
		return 0, nil
	}
	v := vs.byID[id]
	switch {
	case v == nil:
		if vs.byID == nil {
			vs.byID = map[kafka.ProducerID]*verification{}
		}
		vs.guards++
		v = &verification{guard: vs.guards, began: now, verified: kafka.NoProducerEpoch, epoch: epoch, lowest: sequence, raises: raises}
		vs.byID[id] = v
	case epoch > v.epoch:
		v.epoch, v.lowest = epoch, sequence
	case epoch == v.epoch:
		v.lowest = min(v.lowest, sequence)
	}
	return v.guard, nil
}

// Confirm is step 2.
func (vs *Verifications) Confirm(id kafka.ProducerID, epoch kafka.ProducerEpoch, g Guard) {
	if v := vs.byID[id]; v != nil && v.guard == g {
		v.verified = epoch
	}
}

func (p *Producer) inTransaction(epoch kafka.ProducerEpoch) bool {
	return p != nil && p.TxnFirstOffset >= 0 && p.Epoch == epoch
}

func (p *Producer) checkOlder(id kafka.ProducerID, epoch kafka.ProducerEpoch) error {
	if p != nil && epoch < p.Epoch {
		return kerr.InvalidProducerEpoch.With("Epoch of producer %d is %d, which is smaller than the last seen epoch %d", id, epoch, p.Epoch)
	}
	return nil
}

// Check returns an error if a transactional batch must not be appended because its
// transaction hasn't been verified.
func (vs *Verifications) Check(ps *State, tp kafka.TopicPartition, b *record.Facts, origin record.Origin, required bool) error {
	p := ps.byID[b.ProducerID]
	if (origin != record.Client && origin != record.Coordinator) || p.inTransaction(b.ProducerEpoch) {
		return nil
	}
	if err := p.checkOlder(b.ProducerID, b.ProducerEpoch); err != nil {
		return err
	}
	v := vs.byID[b.ProducerID]
	if required && (v == nil || v.verified != b.ProducerEpoch) {
		return kerr.InvalidTxnState.With("Record was not part of an ongoing transaction")
	}
	if v == nil || origin != record.Client {
		return nil
	}
	if v.raises && b.BaseSequence != 0 && (p == nil || p.n == 0) {
		return kerr.OutOfOrderSequenceNumber.With("Invalid sequence number for producer %d at offset %d in partition %s: %d (incoming seq. number). Expected sequence 0 for transactions v2 idempotent producer with no existing state.",
			b.ProducerID, b.FirstOffset, tp, b.BaseSequence)
	}
	// The producer's very next batch overtakes nothing. A lower number is then from a late copy of
	// a batch that the log already has.
	isNext := p != nil && p.Epoch == b.ProducerEpoch && b.BaseSequence-1 == p.LastSequence()
	if b.BaseSequence > v.lowest && !isNext {
		return kerr.OutOfOrderSequenceNumber.With("Out of order sequence number for producer %d at offset %d in partition %s: %d (incoming seq. number), %d (earliest seen sequence)",
			b.ProducerID, b.FirstOffset, tp, b.BaseSequence, v.lowest)
	}
	return nil
}

// End discards a verification after a transactional batch or a marker. If the
// producer epoch increases with each transaction, a marker with the epoch of the verification ends
// the previous transaction, so the verification remains valid.
func (vs *Verifications) End(b *record.Facts) {
	if v := vs.byID[b.ProducerID]; v != nil && !(b.Control && v.raises && v.epoch == b.ProducerEpoch) {
		delete(vs.byID, b.ProducerID)
	}
}

// Expire discards verifications that were not followed by an append.
func (vs *Verifications) Expire(now time.Time, after time.Duration) {
	for id, v := range vs.byID { // any order
		if now.Sub(v.began) >= after {
			delete(vs.byID, id)
		}
	}
}

// OvertakenTxn describes b's producer, and reports whether it has an open transaction that is older
// than b's.
func (ps *State) OvertakenTxn(b *record.Facts) (Description, bool) {
	p := ps.byID[b.ProducerID]
	if p == nil || p.TxnFirstOffset < 0 {
		return Description{}, false
	}
	epoch := b.ProducerEpoch
	if b.Control {
		epoch-- // a transaction's own marker may raise the epoch by one
	}
	return p.Describe(), epoch > p.Epoch
}
