package txn

import (
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// The promotion of a standby may have lost a producer's last transactions, and has aborted its open
// one in the partitions. So the producer may be ahead of this shard, and must not commit. Its next
// request fails with an error that it can recover from, and the recovery gives it a new id.

// inherited reports whether a producer id is from before the last promotion.
func (s *Shard) inherited(id kafka.ProducerID) bool { return id >= 0 && id < s.promoted }

// stranded reports whether a producer has an inherited id, and isn't known to be fenced. t may be
// nil.
func (s *Shard) stranded(t *transaction, id kafka.ProducerID, epoch kafka.ProducerEpoch) bool {
	switch {
	case !s.inherited(id) || (t != nil && (t.preparing() || !s.inherited(t.value.ProducerID))):
		return false
	case t == nil:
		return true
	case id != t.value.ProducerID:
		return id != t.previous
	}
	// An abort by the coordinator raises the epoch. A new producer would have got a new id.
	return epoch >= t.value.ProducerEpoch || (t.state() == CompleteAbort && epoch == t.value.ProducerEpoch-1)
}

// renewed reports whether the last record has replaced this inherited id.
func (s *Shard) renewed(t *transaction, id kafka.ProducerID) bool {
	return t != nil && s.inherited(id) && t.previous == id && !s.inherited(t.value.ProducerID)
}

func mustAbort(newClient bool) error {
	if newClient {
		return kerr.TransactionAbortable
	}
	return kerr.InvalidProducerIDMapping
}

// ErrMayHaveCommitted refuses the commit of an old client whose last known transaction has
// committed. All its transactions have the same epoch, so the request may be about that one or
// about a later one that was lost.
var ErrMayHaveCommitted = fmt.Errorf("the outcome is unknown after a promotion: %w", kerr.InvalidProducerIDMapping)

// strandedTimeout is the clients' default. It applies if the producer's own was lost.
const strandedTimeout = 60_000

// endStranded handles the EndTxn request of a stranded producer.
func (s *Shard) endStranded(now time.Time, call coordinator.Call, req *kmsg.EndTxnRequest, t *transaction, fresh kafka.ProducerID) coordinator.Result {
	committed := t != nil && t.state() == CompleteCommit && t.value.ProducerID == req.ProducerID && t.value.ProducerEpoch == req.ProducerEpoch
	switch {
	case req.Commit && req.Version < newClient && committed && t.value.ClientTransactionVersion < 2:
		return coordinator.Refuse(call, ErrMayHaveCommitted)
	case req.Commit:
		return coordinator.Refuse(call, mustAbort(req.Version >= newClient))
	case req.Version < newClient: // its InitProducerId follows, and aborts what is open
		return coordinator.Answer(call, ended(req, kafka.NoProducerID, kafka.NoProducerEpoch))
	case s.version() < 1:
		return coordinator.Refuse(call, kerr.UnsupportedVersion)
	case fresh == kafka.NoProducerID:
		return coordinator.Refuse(call, ErrNeedProducerID)
	case t == nil:
		t = &transaction{id: req.TransactionalID, value: schema.NewTransactionLogValue()}
		t.value.ProducerID, t.value.TransactionTimeoutMs = req.ProducerID, strandedTimeout
	}
	next := *t.value
	next.ClientTransactionVersion, next.NextProducerID, next.TransactionStartTimestampMs = 2, fresh, now.UnixMilli()
	next.ProducerEpoch = min(max(next.ProducerEpoch, req.ProducerEpoch), math.MaxInt16-1) + 1
	r := s.decide(now, t, &next, PrepareAbort, req.ProducerEpoch)
	r.Replies = []coordinator.Reply{{To: call, Response: ended(req, fresh, 0)}}
	return r
}
