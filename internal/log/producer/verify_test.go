package producer

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
)

// A batch can wait on a connection that its producer has given up, and arrive between two later
// transactions of the same epoch.
func TestLateCopyHoldsUpNoBatch(t *testing.T) {
	f := func(last, earlier, sequence int32, want error) {
		t.Helper()
		p := &Producer{ID: 7, TxnFirstOffset: kafka.NoOffset}
		p.addBatch(Batch{LastSequence: last})
		ps, vs := NewState(0), new(Verifications)
		ps.add(p)
		for _, s := range []int32{earlier, sequence} {
			guard, err := vs.Begin(ps, time.Time{}, 7, 0, s, false)
			if err != nil {
				t.Fatal(err)
			}
			vs.Confirm(7, 0, guard)
		}
		b := new(record.Facts)
		b.ProducerID, b.BaseSequence = 7, sequence
		if err := vs.Check(ps, kafka.TopicPartition{}, b, record.Client, true); !errors.Is(err, want) {
			t.Errorf("sequence %d after %d: %v, want %v", sequence, last, err, want)
		}
	}
	f(9, 2, 10, nil)
	f(9, 9, 10, nil)
	f(math.MaxInt32, 2, 0, nil)
	f(9, 10, 11, kerr.OutOfOrderSequenceNumber)
}
