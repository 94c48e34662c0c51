package txnloop

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/peer"
)

// Verifier asks transaction coordinators to check whether partitions are part of a transaction or
// to add them to it (KIP-890).
type Verifier struct {
	opts  Options
	lanes lanes[question]
}

type question struct {
	kmsg.AddPartitionsToTxnRequestTransaction
	done func(kmsg.AddPartitionsToTxnResponseTransaction, error)
}

// NewVerifier returns a Verifier.
func NewVerifier(o Options) *Verifier {
	v := &Verifier{opts: o}
	v.lanes.send = v.send
	return v
}

// Ask sends a request about one transaction to its coordinator and calls done exactly once, from
// any goroutine. The error is a kerr value. It is UNSUPPORTED_VERSION if the coordinator is too old
// to support the request.
func (v *Verifier) Ask(t kmsg.AddPartitionsToTxnRequestTransaction, done func(kmsg.AddPartitionsToTxnResponseTransaction, error)) {
	v.route(question{t, done})
}

// MetadataChanged redirects the questions that wait behind a request to their former coordinator.
func (v *Verifier) MetadataChanged() {
	moved := func(from kafka.BrokerID, q question) bool { return v.coordinatorOf(q) != from }
	for _, q := range v.lanes.takeMoved(moved) {
		v.route(q)
	}
}

func (v *Verifier) route(q question) {
	if to := v.coordinatorOf(q); to != kafka.NoBroker {
		v.lanes.add(to, q)
	} else {
		q.fail(kerr.CoordinatorNotAvailable)
	}
}

func (v *Verifier) coordinatorOf(q question) kafka.BrokerID {
	if topic := v.opts.Image().Topic(kafka.TransactionStateTopic); topic != nil {
		if p, ok := topic.Partition(v.opts.Shards.Partition(q.TransactionalID)); ok {
			return p.Leader
		}
	}
	return kafka.NoBroker
}

func (q *question) fail(err error) { q.done(kmsg.AddPartitionsToTxnResponseTransaction{}, err) }

func (v *Verifier) send(to kafka.BrokerID, all []question) {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	asked := map[string]*question{}
	var later []question
	for i, q := range all {
		// A request can only contain each transaction once.
		if asked[q.TransactionalID] != nil {
			later = append(later, q)
			continue
		}
		asked[q.TransactionalID] = &all[i]
		req.Transactions = append(req.Transactions, q.AddPartitionsToTxnRequestTransaction)
	}
	if len(later) > 0 {
		v.lanes.add(to, later...) // these wait because this request is in flight
	}
	fail := func(err error) {
		for _, t := range req.Transactions {
			if q := asked[t.TransactionalID]; q != nil {
				q.fail(err)
			}
		}
	}
	at, ok := v.opts.Endpoint(to)
	if !ok {
		fail(kerr.CoordinatorNotAvailable)
		v.lanes.next(to)
		return
	}
	v.opts.Send(at, req, peer.Range{Min: 4, Max: req.MaxVersion()}, v.opts.Timeout, func(resp kmsg.Response, err error) {
		defer v.lanes.next(to)
		if errors.Is(err, peer.ErrReplaced) {
			for _, t := range req.Transactions {
				v.route(*asked[t.TransactionalID])
			}
			return
		}
		if err != nil {
			if !errors.Is(err, kerr.UnsupportedVersion) {
				err = kerr.NetworkException.With("ask the transaction coordinator on broker %d: %v", to, err)
			}
			fail(err)
			return
		}
		r := resp.(*kmsg.AddPartitionsToTxnResponse)
		if r.ErrorCode == kerr.ClusterAuthorizationFailed.Code {
			r.ErrorCode = kerr.InvalidTxnState.Code // producers must not receive this inter-broker error
		}
		if r.ErrorCode != 0 {
			fail(kerr.ForCode(r.ErrorCode))
			return
		}
		for _, t := range r.Transactions {
			if q := asked[t.TransactionalID]; q != nil {
				asked[t.TransactionalID] = nil
				q.done(t, nil)
			}
		}
		fail(errUnanswered)
	})
}

var errUnanswered = kerr.UnknownServerError.With("the transaction is missing from the other broker's response")
