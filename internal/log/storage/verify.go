package storage

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/record"
)

// BeginVerification must be called before asking the coordinator whether a producer's transaction
// includes this partition. sequence is the first sequence number of the batch. raises is set if the
// producer epoch increases with each transaction (transaction.version 2).
func (l *Log) BeginVerification(now time.Time, id kafka.ProducerID, epoch kafka.ProducerEpoch, sequence int32, raises bool) (producer.Guard, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.verifying.Begin(l.producers, now, id, epoch, sequence, raises)
}

// Verified records that the coordinator has confirmed a verification.
func (l *Log) Verified(id kafka.ProducerID, epoch kafka.ProducerEpoch, g producer.Guard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.verifying.Confirm(id, epoch, g)
}

// OvertakenTxn returns the state of b's producer, if that has an open transaction that is older
// than b's.
func (l *Log) OvertakenTxn(b *record.Facts) (producer.Description, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.producers.OvertakenTxn(b)
}
