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
	r.Leads, r.Border.Offset = true, 20
	r.HighWatermark = 20
	return r
}

// A follower's log ends with a gap only if it has given those records up.
func TestPlanWithTrailingGap(t *testing.T) {
	f := func(name string, r *Replicas, d Range, want Verdict) {
		t.Helper()
		if p := r.Plan(d); p.Verdict != want {
			t.Errorf("%s: got verdict %d (%v), want %d", name, p.Verdict, p.Why, want)
		}
	}
	damaged := Range{Span: span(10, 20)}
	f("up to the log end", trailingGap(20, statedGap), damaged, TakeCompacted)
	f("uncommitted", trailingGap(12, statedGap), damaged, TakeCompacted)
	f("other batches", trailingGap(20, statedGap), Range{Span: span(10, 20), Kind: Differing}, TakeCompacted)
	f("no batches", trailingGap(20, statedGap), Range{Span: span(15, 20), Kind: Differing}, Keep)
	dense := trailingGap(20, statedGap)
	dense.Border.Offset = 0
	f("above the border", dense, damaged, Lost)
	f("Kafka's empty answer", trailingGap(20, Answer{HighWatermark: 20, Next: -1}), damaged, Wait)
}

func TestWholeWithTrailingGap(t *testing.T) {
	n := 0
	count := func(Batch) error { n++; return nil }
	if err := trailingGap(20, statedGap).copyFrom(2, span(0, 20), count); err != nil || n != 15 {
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
		if err := r.copyFrom(2, span(0, 20), count); err == nil || IsFinal(err) != wantFinal {
			t.Errorf("%s: got %v, final %v", name, err, IsFinal(err))
		}
	}
	refused("truncated", 15, outOfRange, true)
	refused("a begun batch", 14, Answer{Batches: batches(14), HighWatermark: 20, Next: 15}, true)
	refused("damaged", 15, corrupt, true)
	refused("timeout", 15, Answer{Err: errors.New("timeout")}, false)
}
