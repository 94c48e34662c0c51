package txn

import (
	"time"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// InitProducerID assigns a transactional id to a producer. It bumps the epoch, which fences older
// producers with this transactional id. A producer that recovers from an error sends its producer
// id and epoch, and is rejected if it has been replaced by another one (KIP-360). fresh is a new
// producer id or -1; see ErrNeedProducerID. The request must contain a transactional id.
func (s *Shard) InitProducerID(now time.Time, call coordinator.Call, req *schema.InitProducerIDRequest, fresh kafka.ProducerID) coordinator.Result {
	return s.waitOnlyFor(*req.TransactionalID, s.initProducerID(now, call, req, fresh))
}

func (s *Shard) initProducerID(now time.Time, call coordinator.Call, req *schema.InitProducerIDRequest, fresh kafka.ProducerID) coordinator.Result {
	timeout := req.TransactionTimeoutMillis
	c := s.opts.Config()
	switch {
	case req.Enable2PC && !c.TransactionTwoPhaseCommitEnable():
		return coordinator.Refuse(call, kerr.TransactionalIDAuthorizationFailed)
	case req.KeepPreparedTxn:
		return coordinator.Refuse(call, kerr.UnsupportedVersion)
	case req.Enable2PC:
		timeout = noTimeout
	case timeout <= 0 || int64(timeout) > c.TransactionMaxTimeout().Milliseconds():
		return coordinator.Refuse(call, kerr.InvalidTransactionTimeout)
	}
	t := s.byID[*req.TransactionalID]
	if t == nil {
		if fresh == kafka.NoProducerID {
			return coordinator.Refuse(call, ErrNeedProducerID)
		}
		t = &transaction{id: *req.TransactionalID, value: schema.NewTransactionLogValue(), previous: kafka.NoProducerID, lastEpoch: kafka.NoProducerEpoch}
		t.value.ProducerID, t.value.ProducerEpoch = fresh, kafka.NoProducerEpoch
	}
	if t.preparing() {
		return coordinator.Refuse(call, kerr.ConcurrentTransactions)
	}
	v, recovers := t.value, req.ProducerID != kafka.NoProducerID
	renews := s.inherited(v.ProducerID) && (!recovers || s.stranded(t, req.ProducerID, req.ProducerEpoch))
	repeats := s.renewed(t, req.ProducerID) && req.ProducerEpoch == t.lastEpoch
	if recovers && v.ProducerEpoch != kafka.NoProducerEpoch && req.ProducerID != v.ProducerID && !renews && !repeats {
		// This may be a retry of the request that changed the id because its response was lost.
		if req.ProducerID != t.previous || !exhausted(req.ProducerEpoch) {
			return coordinator.Refuse(call, kerr.ProducerFenced)
		}
	}
	if t.state() == Ongoing {
		// The client retries until the transaction has been aborted.
		r, err := s.abort(now, t, fresh)
		if err != nil {
			return coordinator.Refuse(call, err)
		}
		s.note("aborting transaction, because its id is initialized again", "transactionalId", t.id, "producerId", v.ProducerID, "producerEpoch", v.ProducerEpoch)
		r.Replies = []coordinator.Reply{{To: call, Err: kerr.ConcurrentTransactions}}
		return r
	}
	next, last := *v, kafka.NoProducerEpoch
	switch {
	case repeats:
		last = t.lastEpoch
	case renews, exhausted(v.ProducerEpoch) && (!recovers || req.ProducerEpoch == v.ProducerEpoch):
		if fresh == kafka.NoProducerID {
			return coordinator.Refuse(call, ErrNeedProducerID)
		}
		next.ProducerID, next.ProducerEpoch = fresh, 0
		if recovers {
			last = req.ProducerEpoch
		}
	case !recovers:
		next.ProducerEpoch++
	case v.ProducerEpoch == kafka.NoProducerEpoch || req.ProducerEpoch == v.ProducerEpoch:
		next.ProducerEpoch++
		last = v.ProducerEpoch
	case req.ProducerEpoch == t.lastEpoch:
		// This is a retry after a lost response. In this case, Kafka fails with
		// UNKNOWN_SERVER_ERROR if the epoch is exhausted.
		last = t.lastEpoch
	default:
		return coordinator.Refuse(call, kerr.ProducerFenced)
	}
	next.TransactionStatus, next.TransactionPartitions, next.TransactionTimeoutMs = int8(Empty), nil, timeout
	next.TransactionStartTimestampMs, next.TransactionLastUpdateTimestampMs = -1, now.UnixMilli()
	r := s.write(now, t, &next, last)
	s.note("initializing transactional id", "transactionalId", t.id, "producerId", next.ProducerID, "producerEpoch", next.ProducerEpoch, "timeoutMs", timeout)
	resp := req.ResponseKind().(*schema.InitProducerIDResponse)
	resp.ProducerID, resp.ProducerEpoch = next.ProducerID, next.ProducerEpoch
	r.Replies = []coordinator.Reply{{To: call, Response: resp}}
	return r
}
