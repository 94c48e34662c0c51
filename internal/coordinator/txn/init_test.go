package txn

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

func TestInitProducerID(t *testing.T) {
	w := newWorld(t, 2)
	f := func(as producer, want producer, err *kerr.Error) {
		t.Helper()
		got, e := w.init("x", as)
		if got != want || code(e) != code0(err) {
			t.Errorf("init as %v: %v %v, want %v %v", as, got, e, want, err)
		}
	}
	f(producer{5, 5}, producer{1001, 0}, nil) // the transactional id is unknown, so any producer may recover
	f(producer{1001, 0}, producer{1001, 1}, nil)
	f(producer{1001, 0}, producer{1001, 1}, nil) // retry
	f(producer{1001, 2}, nobody, kerr.ProducerFenced)
	f(producer{123, 1}, nobody, kerr.ProducerFenced)
	f(nobody, producer{1001, 2}, nil)
	f(producer{1001, 1}, nobody, kerr.ProducerFenced) // another producer has taken over
}

func code0(e *kerr.Error) int16 {
	if e == nil {
		return 0
	}
	return e.Code
}

// TestInitAborts tests which producers may continue after InitProducerId has aborted an open
// transaction.
func TestInitAborts(t *testing.T) {
	for version := range int16(3) {
		w := newWorld(t, version)
		p := w.begin("x", Ongoing, 4)
		if _, err := w.init("x", p); code(err) != kerr.ConcurrentTransactions.Code || w.state("x") != PrepareAbort {
			t.Fatalf("%v, state %v", err, w.state("x"))
		}
		if _, err := w.init("x", p); code(err) != kerr.ConcurrentTransactions.Code {
			t.Errorf("before the markers are written: %v", err)
		}
		w.mark(nil)
		next, err := w.init("x", p)
		if (version == 2 && (err != nil || next != producer{p.id, p.epoch + 1})) || (version < 2 && code(err) != kerr.ProducerFenced.Code) {
			t.Errorf("transaction.version %d: the producer itself gets %v %v", version, next, err)
		}
		if next, err = w.init("x", nobody); err != nil || next.epoch != p.epoch+2 {
			t.Errorf("transaction.version %d: a new producer gets %v %v", version, next, err)
		}
	}
}

func TestInitRefuses(t *testing.T) {
	f := func(change func(*schema.InitProducerIDRequest), want *kerr.Error) {
		t.Helper()
		w, id := newWorld(t, 2), "x"
		req := new(schema.InitProducerIDRequest)
		req.Default()
		req.Version, req.TransactionalID, req.TransactionTimeoutMillis = 6, &id, 900000
		change(req)
		_, err := w.ask(func(now time.Time, call coordinator.Call, fresh kafka.ProducerID) coordinator.Result {
			return w.Shard.InitProducerID(now, call, req, fresh)
		})
		if code(err) != code0(want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
	f(func(r *schema.InitProducerIDRequest) {}, nil)
	f(func(r *schema.InitProducerIDRequest) { r.TransactionTimeoutMillis = 0 }, kerr.InvalidTransactionTimeout)
	f(func(r *schema.InitProducerIDRequest) { r.TransactionTimeoutMillis = 900001 }, kerr.InvalidTransactionTimeout)
	f(func(r *schema.InitProducerIDRequest) { r.Enable2PC = true }, kerr.TransactionalIDAuthorizationFailed)
	f(func(r *schema.InitProducerIDRequest) { r.KeepPreparedTxn = true }, kerr.UnsupportedVersion)
}
