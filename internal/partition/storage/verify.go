package storage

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
//  1. BeginVerification records that the coordinator is being asked and returns a guard.
//  2. Verified records its confirmation.
//  3. The append checks the confirmation and discards it. For later batches the transaction is
//     already open.
//
// A marker written in between invalidates the confirmation because the coordinator may have given
// it before the transaction ended. The guard prevents the response to an older request from being
// used for a newer one.

// Guard identifies a verification. 0 means that no verification is needed.
type Guard uint64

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

// BeginVerification must be called before asking the coordinator whether a producer's transaction
// includes this partition. sequence is the first sequence number of the batch. raises is set if the
// producer epoch increases with each transaction (transaction.version 2).
func (l *Log) BeginVerification(now time.Time, id kafka.ProducerID, epoch kafka.ProducerEpoch, sequence int32, raises bool) (Guard, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.producers.byID[id]
	if err := p.checkOlder(id, epoch); err != nil {
		return 0, err
	}
	if p.inTransaction(epoch) {
		return 0, nil
	}
	v := l.verifying[id]
	switch {
	case v == nil:
		if l.verifying == nil {
			l.verifying = map[kafka.ProducerID]*verification{}
		}
		l.guards++
		v = &verification{guard: l.guards, began: now, verified: kafka.NoProducerEpoch, epoch: epoch, lowest: sequence, raises: raises}
		l.verifying[id] = v
	case epoch > v.epoch:
		v.epoch, v.lowest = epoch, sequence
	case epoch == v.epoch:
		v.lowest = min(v.lowest, sequence)
	}
	return v.guard, nil
}

// Verified records that the coordinator has confirmed a verification.
func (l *Log) Verified(id kafka.ProducerID, epoch kafka.ProducerEpoch, g Guard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if v := l.verifying[id]; v != nil && v.guard == g {
		v.verified = epoch
	}
}

func (p *producer) inTransaction(epoch kafka.ProducerEpoch) bool {
	return p != nil && p.txnFirstOffset >= 0 && p.epoch == epoch
}

func (p *producer) checkOlder(id kafka.ProducerID, epoch kafka.ProducerEpoch) error {
	if p != nil && epoch < p.epoch {
		return kerr.InvalidProducerEpoch.With("Epoch of producer %d is %d, which is smaller than the last seen epoch %d", id, epoch, p.epoch)
	}
	return nil
}

// checkVerifiedLocked returns an error if a transactional batch must not be appended because its
// transaction hasn't been verified.
func (l *Log) checkVerifiedLocked(b *record.Facts, origin record.Origin) error {
	p := l.producers.byID[b.ProducerID]
	if origin != record.Client && origin != record.Coordinator || p.inTransaction(b.ProducerEpoch) {
		return nil
	}
	if err := p.checkOlder(b.ProducerID, b.ProducerEpoch); err != nil {
		return err
	}
	v := l.verifying[b.ProducerID]
	if l.dir.verify.Load() && (v == nil || v.verified != b.ProducerEpoch) {
		return kerr.InvalidTxnState.With("Record was not part of an ongoing transaction")
	}
	if v == nil || origin != record.Client {
		return nil
	}
	if v.raises && b.BaseSequence != 0 && (p == nil || p.n == 0) {
		return kerr.OutOfOrderSequenceNumber.With("Invalid sequence number for producer %d at offset %d in partition %s: %d (incoming seq. number). Expected sequence 0 for transactions v2 idempotent producer with no existing state.",
			b.ProducerID, b.FirstOffset, l.partition, b.BaseSequence)
	}
	if b.BaseSequence > v.lowest {
		return kerr.OutOfOrderSequenceNumber.With("Out of order sequence number for producer %d at offset %d in partition %s: %d (incoming seq. number), %d (earliest seen sequence)",
			b.ProducerID, b.FirstOffset, l.partition, b.BaseSequence, v.lowest)
	}
	return nil
}

// endVerificationLocked discards a verification after a transactional batch or a marker. If the
// producer epoch increases with each transaction, a marker with the epoch of the verification ends
// the previous transaction, so the verification remains valid.
func (l *Log) endVerificationLocked(b *record.Facts) {
	if v := l.verifying[b.ProducerID]; v != nil && !(b.Control && v.raises && v.epoch == b.ProducerEpoch) {
		delete(l.verifying, b.ProducerID)
	}
}

// expireVerificationsLocked discards verifications that were not followed by an append.
func (l *Log) expireVerificationsLocked(now time.Time, after time.Duration) {
	for id, v := range l.verifying { // any order
		if now.Sub(v.began) >= after {
			delete(l.verifying, id)
		}
	}
}

// SetVerification changes whether the first batch of a transaction must be verified.
func (d *Dir) SetVerification(on bool) { d.verify.Store(on) }

// Orphan returns the state of b's producer, if b is acceptable and proves that the producer's open
// transaction has ended without a marker in this log. tv is the transaction.version of a marker.
func (l *Log) Orphan(b *record.Facts, origin record.Origin, tv int16) (ProducerState, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.producers.byID[b.ProducerID]
	if p == nil || p.txnFirstOffset < 0 || b.ProducerEpoch <= p.epoch || l.producers.check(b, origin, tv, l.partition) != nil {
		return ProducerState{}, false
	}
	var ended bool
	if b.Control {
		// A transaction's own marker may raise the epoch by one. tv can't tell, because older
		// coordinators don't send it.
		ended = b.Marker == record.Commit && b.ProducerEpoch-1 > p.epoch
	} else {
		v := l.verifying[b.ProducerID]
		ended = v != nil && v.verified == b.ProducerEpoch
	}
	return ProducerState{p.id, p.epoch, p.lastSequence(), p.lastTimestamp, p.coordinatorEpoch, p.txnFirstOffset}, ended
}
