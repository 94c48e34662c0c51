package repair

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

func TestWrongEpoch(t *testing.T) {
	answers := map[string]Answer{
		"listed":    {Batches: []Batch{{First: 10, Last: 10, Epoch: 2}}},
		"same":      {Batches: []Batch{{First: 10, Last: 10, Epoch: 4}}},
		"compacted": {Batches: []Batch{{First: 11, Last: 11, Epoch: 2}}},
		"short":     {Err: kerr.OffsetOutOfRange},
		"offline":   {Err: kerr.KafkaStorageError},
	}
	overdue := false
	f := func(want string, willCompact bool, others ...string) {
		t.Helper()
		r := Replicas{
			Others:       []kafka.BrokerID{0, 1}[:len(others)],
			Fetch:        func(id kafka.BrokerID, _ kafka.Offset) Answer { return answers[others[id]] },
			WasCompacted: func(kafka.BrokerID) (bool, error) { return true, nil },
		}
		if wrong, unknown := r.WrongEpoch(Doubt{Last: 10, Epoch: 4, Listed: 2, WillCompact: willCompact, Overdue: overdue}); wrong != (want == "wrong") || (unknown != nil) != (want == "unknown") {
			t.Errorf("%v: got %v, %v, want %s", others, wrong, unknown, want)
		}
	}
	f("stays", false)
	f("stays", false, "short")
	f("stays", false, "compacted", "same")
	f("stays", true, "compacted")
	f("wrong", false, "compacted")
	f("wrong", false, "same", "listed")
	f("wrong", false, "offline", "listed")
	f("unknown", false, "same", "offline")
	overdue = true
	f("stays", false, "same", "offline")
	f("wrong", false, "same", "listed")
	f("unknown", false, "short", "offline")
}

// This log is damaged at offset 10, and has copied a gap from 20 to 29. Its epoch 2 begins at 30.
func TestEpochBeginsInGap(t *testing.T) {
	f := func(epoch kafka.LeaderEpoch, begins kafka.Offset, want Verdict) {
		t.Helper()
		own := func(offset kafka.Offset) (kafka.LeaderEpoch, bool) {
			return 2 * kafka.LeaderEpoch(min(offset/30, 1)), true
		}
		r := replicas(func(offset kafka.Offset) Answer {
			if offset == 10 {
				offset++
			}
			theirs := batches(offset)
			theirs[0].Epoch, _ = own(offset)
			if begins <= offset && offset < 30 {
				theirs[0].Epoch = epoch
			}
			return Answer{Batches: theirs, HighWatermark: 1000, Next: -1}
		})
		r.Compacted, r.EpochAt = true, own
		r.OwnBatch = func(offset kafka.Offset) (*Batch, error) {
			for offset == 10 || 20 <= offset && offset < 30 {
				offset++
			}
			return &batches(offset)[0], nil
		}
		if p := r.Plan(Range{Span: Span{10, 11}}); p.Verdict != want {
			t.Errorf("epoch %d from offset %d: got verdict %d (%v), want %d", epoch, begins, p.Verdict, p.Why, want)
		}
	}
	f(1, 25, Copy)
	f(2, 20, Copy)
	f(3, 25, Wait)
	f(2, 19, Wait)
}

// This log ends with its damage. The other replica's next batch is from a later leader.
func TestEpochBeginsAfterEnd(t *testing.T) {
	theirs := batches(20)
	theirs[0].Epoch = 1
	r := replicas(func(kafka.Offset) Answer { return Answer{Batches: theirs, HighWatermark: 1000, Next: -1} })
	r.Compacted, r.HighWatermark = true, 12
	if p := r.Plan(Range{Span: Span{10, 15}}); p.Verdict != Copy {
		t.Errorf("got verdict %d (%v)", p.Verdict, p.Why)
	}
}
