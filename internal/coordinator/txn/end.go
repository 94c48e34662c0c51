package txn

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// newClient is the first version of EndTxn whose clients expect the end of a transaction to bump
// the epoch. These clients also end transactions to which they have added nothing, because they
// don't know whether the server has added a partition.
const newClient = 5

// End commits or aborts a transaction for an EndTxn request. fresh is a new producer id or -1; see
// ErrNeedProducerID.
func (s *Shard) End(now time.Time, call coordinator.Call, req *kmsg.EndTxnRequest, fresh kafka.ProducerID) coordinator.Result {
	return s.waitOnlyFor(req.TransactionalID, s.end(now, call, req, fresh))
}

func (s *Shard) end(now time.Time, call coordinator.Call, req *kmsg.EndTxnRequest, fresh kafka.ProducerID) coordinator.Result {
	t := s.byID[req.TransactionalID]
	if s.stranded(t, req.ProducerID, req.ProducerEpoch) {
		return s.endStranded(now, call, req, t, fresh)
	} else if s.renewed(t, req.ProducerID) && t.state() == CompleteAbort && !req.Commit {
		return coordinator.Answer(call, ended(req, t.value.ProducerID, t.value.ProducerEpoch))
	}
	if t == nil {
		return coordinator.Refuse(call, kerr.InvalidProducerIDMapping)
	}
	if req.Version < newClient {
		return s.endOld(now, call, req, t)
	}
	if t.preparing() {
		// Return this error even if the id or epoch is wrong because the producer may already have
		// new ones.
		return coordinator.Refuse(call, kerr.ConcurrentTransactions)
	}
	// A repeated request contains the previous epoch. If that was the last epoch of its producer
	// id, the id has changed since.
	v, state := t.value, t.state()
	current := v.ProducerEpoch == req.ProducerEpoch
	rotated := t.previous == req.ProducerID && req.ProducerEpoch == math.MaxInt16-1 && v.ProducerEpoch == 0
	repeated := rotated || int(v.ProducerEpoch) == int(req.ProducerEpoch)+1
	switch {
	case v.ProducerID != req.ProducerID && !rotated:
		return coordinator.Refuse(call, kerr.InvalidProducerIDMapping)
	case !current && (!repeated || state == Ongoing || state == Empty):
		return coordinator.Refuse(call, kerr.ProducerFenced)
	case state == Ongoing:
		return s.endNew(now, call, req, t, fresh)
	case repeated && !req.Commit && v.ProducerEpoch == math.MaxInt16:
		// The coordinator has aborted the transaction with transaction.version 0 or 1, which set
		// the epoch to the maximum. The producer can't continue with this epoch, so it gets a new
		// id.
		return s.endNew(now, call, req, t, fresh)
	case repeated && state == decision(req.Commit).complete():
		return coordinator.Answer(call, ended(req, v.ProducerID, v.ProducerEpoch))
	case !repeated && !req.Commit:
		return s.endNew(now, call, req, t, fresh) // there is no transaction to abort, so this only bumps the epoch
	}
	return coordinator.Refuse(call, kerr.InvalidTxnState)
}

// endNew ends a new client's transaction and bumps the epoch.
func (s *Shard) endNew(now time.Time, call coordinator.Call, req *kmsg.EndTxnRequest, t *transaction, fresh kafka.ProducerID) coordinator.Result {
	if s.version() < 1 {
		return coordinator.Refuse(call, kerr.UnsupportedVersion)
	}
	r, err := s.raise(now, t, decision(req.Commit), 2, fresh)
	if err != nil {
		return coordinator.Refuse(call, err)
	}
	after := completed(r.Records[0].Value.(*schema.TransactionLogValue), now)
	r.Replies = []coordinator.Reply{{To: call, Response: ended(req, after.ProducerID, after.ProducerEpoch)}}
	return r
}

// endOld ends an old client's transaction. The epoch remains the same.
func (s *Shard) endOld(now time.Time, call coordinator.Call, req *kmsg.EndTxnRequest, t *transaction) coordinator.Result {
	v := t.value
	switch {
	case v.ProducerID != req.ProducerID:
		return coordinator.Refuse(call, kerr.InvalidProducerIDMapping)
	case v.ProducerEpoch != req.ProducerEpoch:
		return coordinator.Refuse(call, kerr.ProducerFenced)
	case t.state() == Ongoing:
		next := *v
		next.ClientTransactionVersion = 0
		r := s.decide(now, t, &next, decision(req.Commit), t.lastEpoch)
		r.Replies = []coordinator.Reply{{To: call, Response: ended(req, kafka.NoProducerID, kafka.NoProducerEpoch)}}
		return r
	case t.preparing():
		return coordinator.Refuse(call, kerr.ConcurrentTransactions)
	case t.state() == decision(req.Commit).complete():
		return coordinator.Answer(call, ended(req, kafka.NoProducerID, kafka.NoProducerEpoch))
	}
	return coordinator.Refuse(call, kerr.InvalidTxnState)
}

func decision(commit bool) State {
	if commit {
		return PrepareCommit
	}
	return PrepareAbort
}

func ended(req *kmsg.EndTxnRequest, id kafka.ProducerID, epoch kafka.ProducerEpoch) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.EndTxnResponse)
	resp.ProducerID, resp.ProducerEpoch = id, epoch
	return resp
}

// abort aborts an open transaction on behalf of the coordinator and fences the producer.
func (s *Shard) abort(now time.Time, t *transaction, fresh kafka.ProducerID) (coordinator.Result, error) {
	if v := s.version(); v >= 2 {
		return s.raise(now, t, PrepareAbort, v, fresh)
	}
	next := *t.value
	next.ClientTransactionVersion = 0
	if next.ProducerEpoch < math.MaxInt16 {
		next.ProducerEpoch++
	}
	return s.decide(now, t, &next, PrepareAbort, kafka.NoProducerEpoch), nil
}

// raise ends a transaction and bumps the epoch. version is the transaction.version of the client
// that requested it. If the new epoch is the last one, the producer gets the id fresh when the
// transaction is complete.
func (s *Shard) raise(now time.Time, t *transaction, to State, version int16, fresh kafka.ProducerID) (coordinator.Result, error) {
	next := *t.value
	next.ClientTransactionVersion, next.NextProducerID = version, kafka.NoProducerID
	if exhausted(next.ProducerEpoch) {
		if fresh == kafka.NoProducerID {
			return coordinator.Result{}, ErrNeedProducerID
		}
		next.NextProducerID = fresh
	}
	if next.ProducerEpoch < math.MaxInt16 {
		next.ProducerEpoch++
	}
	if t.state() != Ongoing {
		next.TransactionStartTimestampMs = now.UnixMilli() // there was no transaction
	}
	return s.decide(now, t, &next, to, t.value.ProducerEpoch), nil
}

// decide writes the outcome of a transaction. The markers are sent once it is committed.
func (s *Shard) decide(now time.Time, t *transaction, next *schema.TransactionLogValue, to State, lastEpoch kafka.ProducerEpoch) coordinator.Result {
	next.TransactionStatus = int8(to)
	next.TransactionLastUpdateTimestampMs = s.updateTime(now, t, next)
	if next.TransactionPartitions == nil {
		next.TransactionPartitions = []topicPartitions{}
	}
	r := s.write(now, t, next, lastEpoch)
	r.Then = func(now time.Time) coordinator.Result { return s.decided(now, t.id) }
	return r
}

// startTimer sets the timer that aborts a transaction after its timeout. As in Kafka, timed-out
// transactions are only aborted at fixed intervals. now is the time at which the record was written
// or the shard was loaded.
func (s *Shard) startTimer(now time.Time, t *transaction) {
	at := expiry(t.value)
	if at.IsZero() {
		return
	}
	// The record's time is on the wall clock, which may have been set since the shard was loaded.
	// So only the time that is left is taken from it. The start may be in the future, because the
	// clock of another coordinator can differ.
	timeout := time.Duration(t.value.TransactionTimeoutMs+1) * time.Millisecond
	at = now.Add(max(0, min(at.Sub(now), timeout)))
	interval := s.opts.Config().TransactionAbortTimedOutTransactionCleanupInterval()
	steps := max(1, (at.Sub(s.loaded)+interval-1)/interval)
	s.abortAt(s.loaded.Add(steps*interval), t.id)
}

func (s *Shard) abortAt(at time.Time, id string) {
	s.timers.Set(timerKey{abortTimer, id}, at, func(now time.Time) coordinator.Result { return s.timedOut(now, id, kafka.NoProducerID) })
}

func (s *Shard) timedOut(now time.Time, id string, fresh kafka.ProducerID) coordinator.Result {
	t := s.byID[id]
	if t == nil || t.state() != Ongoing {
		return coordinator.Result{}
	}
	r, err := s.abort(now, t, fresh)
	if err != nil {
		t.epochExhausted = true
		s.epochExhausted = append(s.epochExhausted, id)
		return coordinator.Result{}
	}
	// Replay cancels this timer, so it only fires if the append fails.
	s.abortAt(now.Add(s.opts.Config().TransactionAbortTimedOutTransactionCleanupInterval()), id)
	s.note("aborting transaction after its timeout", "transactionalId", id, "producerId", t.value.ProducerID, "producerEpoch", t.value.ProducerEpoch)
	return r
}

// TakeEpochExhausted returns the transactional ids whose transaction must be aborted but whose
// producer needs a new id for that, and clears the list. The caller must allocate an id for each
// and call Feed.
func (s *Shard) TakeEpochExhausted() []string {
	ids := s.epochExhausted
	s.epochExhausted = nil
	return ids
}

// AbortWithNewProducerID aborts a transaction returned by TakeEpochExhausted. Without a new
// producer id, the shard requests one again later.
func (s *Shard) AbortWithNewProducerID(now time.Time, call coordinator.Call, id string, fresh kafka.ProducerID) coordinator.Result {
	if t := s.byID[id]; t == nil || !t.epochExhausted {
		return coordinator.Answer(call, nil) // the producer may have begun another transaction
	}
	var r coordinator.Result
	if fresh == kafka.NoProducerID {
		s.abortAt(now.Add(time.Second), id)
	} else {
		r = s.timedOut(now, id, fresh)
	}
	r.Replies = append(r.Replies, coordinator.Reply{To: call})
	return r
}
