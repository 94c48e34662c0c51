package storage

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// verifying is a log requiring transactions to be verified.
type verifying struct {
	t *testing.T
	*Log
	now time.Time
}

const txnProducer kafka.ProducerID = 9

func newVerifying(t *testing.T) *verifying {
	fsys := memfs.New()
	if err := fsys.MkdirAll("/d"); err != nil {
		t.Fatal(err)
	}
	d, err := OpenDir("/d", Options{FS: fsys, Files: NewFiles(fsys, 50), ProducerExpiration: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	d.Settings().SetVerification(true)
	now := time.UnixMilli(1_700_000_000_000)
	l, err := d.Create(kafka.TopicPartition{Topic: "t"}, kafka.TopicID{1}, DefaultConfig(), now)
	if err != nil {
		t.Fatal(err)
	}
	return &verifying{t, l, now}
}

func (v *verifying) append(b record.Batch, origin record.Origin, tv int16) error {
	v.t.Helper()
	x := recordtest.Validate(v.t, b, v.Config().Validation(v.Partition(), origin, v.now))
	defer x.Release()
	_, err := v.AppendAsLeader(x, LeaderAppend{Now: v.now, LeaderEpoch: 1, Origin: origin, TransactionVersion: tv})
	return err
}

func (v *verifying) produce(epoch kafka.ProducerEpoch, sequence int32) error {
	v.t.Helper()
	o := recordtest.Sequenced(txnProducer, sequence)
	o.ProducerEpoch, o.Transactional = epoch, true
	return v.append(recordtest.Batch(v.t, o, v.now.UnixMilli(), "x"), record.Client, 0)
}

func (v *verifying) end(epoch kafka.ProducerEpoch, tv int16) {
	v.t.Helper()
	b := record.MarkerBatch(0, 0, v.now.UnixMilli(), txnProducer, epoch, record.Marker{Type: record.Abort, CoordinatorEpoch: 1})
	if err := v.append(b, record.Coordinator, tv); err != nil {
		v.t.Fatal(err)
	}
}

func (v *verifying) begin(epoch kafka.ProducerEpoch, sequence int32, raises bool) producer.Guard {
	v.t.Helper()
	g, err := v.BeginVerification(v.now, txnProducer, epoch, sequence, raises)
	if err != nil {
		v.t.Fatal(err)
	}
	return g
}

func (v *verifying) want(what string, err error, want *kerr.Error) {
	v.t.Helper()
	if (want == nil && err != nil) || (want != nil && kerr.Code(err) != want.Code) {
		v.t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestVerification(t *testing.T) {
	v := newVerifying(t)
	v.want("nobody was asked", v.produce(0, 0), kerr.InvalidTxnState)
	g := v.begin(0, 0, false)
	v.want("no answer yet", v.produce(0, 0), kerr.InvalidTxnState)
	v.Verified(txnProducer, 0, g+1)
	v.want("the answer to another question", v.produce(0, 0), kerr.InvalidTxnState)
	v.Verified(txnProducer, 0, g)
	v.want("verified", v.produce(0, 0), nil)
	if again := v.begin(0, 1, false); again != 0 {
		t.Error("an open transaction must be verified again")
	}
	v.want("the next batch", v.produce(0, 1), nil)
	v.end(0, 0)
	v.want("a late batch", v.produce(0, 2), kerr.InvalidTxnState)

	// The transaction ends between the request and the response.
	old := v.begin(0, 2, false)
	v.end(0, 0)
	v.Verified(txnProducer, 0, old)
	v.want("an old answer", v.produce(0, 2), kerr.InvalidTxnState)
	g = v.begin(0, 2, false)
	v.Verified(txnProducer, 0, old)
	v.want("an old answer to a new question", v.produce(0, 2), kerr.InvalidTxnState)
	v.Verified(txnProducer, 0, g)
	v.want("the new answer", v.produce(0, 2), nil)
}

// TestVerificationRaises tests transactions that increase the epoch. The marker of the previous
// transaction may arrive while the next one is being verified.
func TestVerificationRaises(t *testing.T) {
	v := newVerifying(t)
	g := v.begin(0, 1, true)
	v.Verified(txnProducer, 0, g)
	v.want("a first batch that isn't number 0", v.produce(0, 1), kerr.OutOfOrderSequenceNumber)
	v.begin(0, 0, true)
	v.want("verified", v.produce(0, 0), nil)
	next := v.begin(1, 0, true)
	v.end(1, 2)
	v.Verified(txnProducer, 1, next)
	v.want("the next transaction", v.produce(1, 0), nil)
	v.end(2, 2)
	_, err := v.BeginVerification(v.now, txnProducer, 1, 1, true)
	v.want("an older epoch", err, kerr.InvalidProducerEpoch)
	v.want("an older epoch", v.produce(1, 1), kerr.InvalidProducerEpoch)

	// A batch that failed before the append should be appended before its successors.
	g = v.begin(2, 0, true)
	v.begin(2, 1, true)
	v.Verified(txnProducer, 2, g)
	v.want("number 1 before number 0", v.produce(2, 1), kerr.OutOfOrderSequenceNumber)
	v.want("number 0", v.produce(2, 0), nil)

	v.end(3, 2)
	v.begin(3, 0, true)
	v.ExpireProducers(v.now.Add(2 * time.Hour))
	if v.verifying.Len() != 0 {
		t.Error("a verification without an append is never forgotten")
	}
}
