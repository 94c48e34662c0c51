package cutlog

import (
	"errors"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

// ErrLate indicates that a Reader has passed its deadline.
var ErrLate = errors.New("reading it takes too long")

// Reader reads the end of one log.
type Reader struct {
	Log      *storage.Log
	Now      func() time.Time
	Deadline time.Time // zero for none
	// FormerName is the name that the topic had at the cut, if it may have another now.
	FormerName string
}

// offsetAt returns an offset before which no batch is as new as a time.
func (r Reader) offsetAt(time int64) (kafka.Offset, error) {
	end := r.Log.EndOffset()
	first, found, err := r.Log.OffsetForTimestamp(time, end)
	if !found {
		return end, err
	}
	return first.Offset, err
}

// scan calls f with each batch from an offset on. Markers and the coordinators' batches are whole
// and verified. Of the others, f gets only the header.
func (r Reader) scan(from kafka.Offset, f func(record.Batch) error) error {
	batches, internal := r.Log.BatchesFrom(from), kafka.IsInternalTopic(r.Log.Partition().Topic)
	defer batches.Close()
	for {
		if !r.Deadline.IsZero() && r.Now().After(r.Deadline) {
			return ErrLate
		}
		b, err := batches.Next()
		if b == nil {
			return err
		}
		if internal || b.Control() {
			if b, err = batches.Whole(); err != nil {
				return err
			}
			if err := b.Check(); err != nil {
				return err
			}
		}
		if err := f(b); err != nil {
			return err
		}
	}
}

// StampOf returns a marker's stamp. LogAppendTime replaces only a batch's highest timestamp, and
// compaction only its first.
func StampOf(b record.Batch) cut.Stamp {
	if b.HasDeleteHorizon() || b.Count() == 0 {
		return cut.Stamp{Epoch: int32(b.ProducerEpoch()), Time: b.MaxTimestamp()}
	}
	return cut.Stamp{Epoch: int32(b.ProducerEpoch()), Time: b.BaseTimestamp()}
}

// transactions returns where the open transactions begin. recent is false if the log has no marker
// in a window, so that it needn't be read.
func (r Reader) transactions(w cut.Window) (open map[kafka.ProducerID]kafka.Offset, recent bool, _ error) {
	if err := r.Log.Health().ResumeProducers(r.Now()); err != nil { // Producers would return none
		return nil, false, err
	}
	open = map[kafka.ProducerID]kafka.Offset{}
	recent = r.Now().Sub(time.UnixMilli(w.Since)) >= r.Log.Dir().Settings().ProducerExpiration()
	for _, p := range r.Log.Producers() {
		recent = recent || p.CoordinatorEpoch >= 0
		if p.CurrentTxnFirstOffset >= 0 {
			open[p.ProducerID] = p.CurrentTxnFirstOffset
		}
	}
	return open, recent, nil
}

// Survey returns how far the transactional producers have come.
func (r Reader) Survey(w cut.Window) (cut.Ends, error) {
	open, recent, err := r.transactions(w)
	ends := cut.Ends{Open: open, Markers: map[kafka.ProducerID]cut.Stamp{}, Commits: map[kafka.ProducerID]cut.Stamp{}}
	if err != nil || !recent {
		return ends, err
	}
	from, err := r.offsetAt(w.Since)
	if err != nil {
		return ends, err
	}
	return ends, r.scan(from, func(b record.Batch) error {
		if b.Control() && w.Has(StampOf(b).Time) {
			ends.Markers[b.ProducerID()] = StampOf(b)
			if _, commits := commitMarker(b); commits {
				ends.Commits[b.ProducerID()] = StampOf(b)
			}
		}
		return nil
	})
}

// Review returns the verdict on a partition of __transaction_state. own describes it.
func (r Reader) Review(q *cut.Question, own *cut.Log) (_ cut.Verdict, err error) {
	from, reviewer := r.Log.LogStartOffset(), cut.NewReviewer(q, own)
	if !q.Deep {
		if from, err = r.offsetAt(q.Since); err != nil {
			return cut.Verdict{}, err
		}
	}
	err = r.scan(from, func(b record.Batch) error {
		for rec, err := range b.All() {
			if err != nil {
				return err
			}
			if id, value := TransactionOf(rec); value != nil {
				reviewer.Add(id, value, rec.Timestamp)
			}
		}
		return nil
	})
	return reviewer.Finish(), err
}

// TransactionOf decodes a record of __transaction_state. The value is nil for a tombstone, and for
// a record that no coordinator could read.
func TransactionOf(rec *record.Record) (transactionalID string, _ *schema.TransactionLogValue) {
	anyKey, _ := schema.ReadKey(schema.LogTransaction, rec.Key)
	key, known := anyKey.(*schema.TransactionLogKey)
	if !known {
		return "", nil
	}
	if rec.Value == nil {
		return key.TransactionalID, nil
	}
	anyValue, _, _ := schema.ReadValue(schema.LogTransaction, key.Info().ID, rec.Value)
	value, _ := anyValue.(*schema.TransactionLogValue)
	return key.TransactionalID, value
}
