package repair

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

var (
	outOfRange = Answer{Err: kerr.OffsetOutOfRange, HighWatermark: -1, Next: -1, GapEnd: -1}
	statedGap  = Answer{Err: kerr.OffsetOutOfRange, HighWatermark: -1, Next: -1, GapEnd: 20}
)

// trailingGap returns a compacted leader's view of a follower that has the offsets below 15, and
// whose log ends at 20. The digest of each batch is 1.
func trailingGap(highWatermark kafka.Offset, inGap Answer) *Replicas {
	r := replicas(func(offset kafka.Offset) Answer {
		a := Answer{HighWatermark: highWatermark, Next: -1}
		switch {
		case offset < 15:
			a.Batches = batches(offset)
			a.Batches[0].Digest = 1
		case offset < 20:
			return inGap
		case offset > 20:
			return outOfRange
		}
		return a
	})
	r.Leads, r.Compacted = true, true
	r.StartOf = func(kafka.BrokerID) (kafka.Offset, error) { return 0, nil }
	r.HighWatermark = 20
	return r
}

func TestPlanWithTrailingGap(t *testing.T) {
	var r *Replicas
	f := func(name string, d Range, want Verdict) {
		t.Helper()
		if p := r.Plan(d); p.Verdict != want {
			t.Errorf("%s: got verdict %d (%v), want %d", name, p.Verdict, p.Why, want)
		}
	}
	damaged := Range{Span: Span{10, 20}}
	differs := Range{Span: Span{10, 20}, MayBeIntact: true, LocalDigest: 4}

	r = trailingGap(20, statedGap)
	f("up to the log end", damaged, Copy)
	f("into the gap", Range{Span: Span{10, 17}}, Copy)
	f("beyond the log end", Range{Span: Span{10, 21}}, Wait)
	f("only in the gap", Range{Span: Span{15, 20}}, Lost)
	f("other batches", differs, Copy)
	f("same batches", Range{Span: Span{10, 20}, MayBeIntact: true, LocalDigest: 5}, Keep)
	f("no batches", Range{Span: Span{15, 20}, MayBeIntact: true, LocalDigest: 5}, Keep)
	r.Compacted = false
	f("not compacted, other batches", differs, Copy)
	f("not compacted, damaged", damaged, Lost)

	r = trailingGap(12, statedGap)
	f("uncommitted, damaged", damaged, Copy)
	f("uncommitted, other batches", differs, Copy)

	fetch := r.Fetch
	r.Others = []kafka.BrokerID{2, 3}
	r.Fetch = func(id kafka.BrokerID, offset kafka.Offset) Answer {
		switch {
		case id == 2:
			return fetch(id, offset)
		case offset == 17:
			return Answer{Batches: batches(17), HighWatermark: 20, Next: -1}
		}
		return corrupt
	}
	f("another replica has a record in the gap", damaged, Wait)

	r = trailingGap(20, Answer{HighWatermark: 20, Next: -1}) // Kafka, or Highwater 0.3.0
	f("empty answer, damaged", damaged, Wait)
	f("empty answer, other batches", differs, Wait)
}

func TestWholeWithTrailingGap(t *testing.T) {
	n := 0
	count := func(Batch) error { n++; return nil }
	if err := trailingGap(20, statedGap).copyFrom(2, Span{0, 20}, count); err != nil || n != 15 {
		t.Errorf("got %d batches: %v", n, err)
	}
	refused := func(name string, at kafka.Offset, a Answer, wantFinal bool) {
		t.Helper()
		r := trailingGap(20, statedGap)
		fetch := r.Fetch
		r.Fetch = func(id kafka.BrokerID, offset kafka.Offset) Answer {
			if offset == at {
				return a
			}
			return fetch(id, offset)
		}
		if err := r.copyFrom(2, Span{0, 20}, count); err == nil || IsFinal(err) != wantFinal {
			t.Errorf("%s: got %v, final %v", name, err, IsFinal(err))
		}
	}
	refused("truncated", 15, outOfRange, true)
	refused("a begun batch", 14, Answer{Batches: batches(14), HighWatermark: 20, Next: 15}, true)
	refused("damaged", 15, corrupt, true)
	refused("timeout", 15, Answer{Err: errors.New("timeout")}, false)
}

// Broker 3 has a record in broker 2's trailing gap, but this log expects another epoch there.
func TestOtherEpochInTrailingGap(t *testing.T) {
	f := func(intact Span, want Verdict) {
		t.Helper()
		r := trailingGap(20, statedGap)
		fetch := r.Fetch
		r.Others = []kafka.BrokerID{2, 3}
		r.EpochAt = func(offset kafka.Offset) (kafka.LeaderEpoch, bool) { return kafka.LeaderEpoch(offset / 15), true }
		r.Fetch = func(id kafka.BrokerID, offset kafka.Offset) Answer {
			switch {
			case id == 2:
				return fetch(id, offset)
			case intact.First <= offset && offset < intact.End:
				return Answer{Batches: batches(offset), HighWatermark: 20, Next: -1}
			}
			return corrupt
		}
		if p := r.Plan(Range{Span: Span{10, 20}}); p.Verdict != want {
			t.Errorf("%v: got verdict %d (%v), want %d", intact, p.Verdict, p.Why, want)
		}
	}
	f(Span{0, 20}, Copy)
	f(Span{17, 18}, Wait) // between the probes of holdsAny
}
