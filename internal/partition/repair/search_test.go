package repair

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

var corrupt = Answer{Err: kerr.CorruptMessage}

// heldBetween has the only offsets that the other replica can read of a missing range, and its
// answers for the offsets before and after them.
var heldBetween = map[string]struct {
	held          Span
	before, after Answer
}{
	"GuessDamageEnd":     {span(3000, 3001), Answer{Err: kerr.CorruptMessage, Resume: 3000}, corrupt},
	"near its beginning": {span(20, 21), corrupt, corrupt},
	"at its log start":   {span(300, 301), Answer{Err: kerr.OffsetOutOfRange}, corrupt},
	"before a long gap":  {span(300, 301), corrupt, Answer{Batches: batches(950), HighWatermark: 1000, Next: -1}},
	"in unknown damage":  {span(300, 301), corrupt, corrupt},
}

func keepsBetween(name string) error {
	c := heldBetween[name]
	r := replicas(func(offset kafka.Offset) Answer {
		switch {
		case offset < c.held.First:
			return c.before
		case offset >= c.held.End:
			return c.after
		}
		return Answer{Batches: batches(offset), HighWatermark: 5000, Next: -1}
	})
	r.StartOf = func(kafka.BrokerID) (kafka.Offset, error) { return c.held.First, nil }
	d := Range{Span: span(10, c.held.End+599), Kind: Missing}
	r.HighWatermark = d.End
	if got, want := fmt.Sprint(r.Plan(d).Lost), fmt.Sprint([]Span{span(10, c.held.First), span(c.held.End, d.End)}); got != want {
		return fmt.Errorf("%s is lost, want %s", got, want)
	}
	r.Border.Offset = d.End
	if p := r.Plan(d); p.Verdict == GiveUp {
		return fmt.Errorf("a compacted log gets verdict %d, and %v is lost", p.Verdict, p.Lost)
	}
	return nil
}

func TestBatchesBetweenLosses(t *testing.T) {
	for name := range heldBetween {
		if err := keepsBetween(name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestLongUnknownDamage has a replica that doesn't say where its damage ends. Only an operator may
// give such a range up. One whose log ends earlier has answered for all of it.
func TestLongUnknownDamage(t *testing.T) {
	f := func(a Answer, kind Kind, want Verdict) {
		t.Helper()
		r := replicas(func(kafka.Offset) Answer { return a })
		r.HighWatermark, r.StartOf = 1e6, func(kafka.BrokerID) (kafka.Offset, error) { return 0, nil }
		if p := r.Plan(Range{Span: span(10, 1e6), Kind: kind}); p.Verdict != want {
			t.Errorf("%v, kind %d: got verdict %d (%v), want %d", a.Err, kind, p.Verdict, p.Why, want)
		}
	}
	f(corrupt, Missing, Wait)
	f(corrupt, Corrupt, Lost)
	f(Answer{Err: kerr.OffsetOutOfRange}, Missing, GiveUp)
}

// TestDamageAtLogStart has a replica with one damaged batch, far into the missing range.
func TestDamageAtLogStart(t *testing.T) {
	const start = 3 * singleSteps
	r := replicas(func(offset kafka.Offset) Answer {
		switch {
		case offset < start:
			return Answer{Err: kerr.OffsetOutOfRange}
		case offset == start:
			return corrupt
		}
		return Answer{Batches: batches(offset), HighWatermark: 1e6, Next: -1}
	})
	r.HighWatermark, r.StartOf = 1e6, func(kafka.BrokerID) (kafka.Offset, error) { return start, nil }
	if p := r.Plan(Range{Span: span(10, start+5), Kind: Missing}); len(p.Lost) != 1 || p.Lost[0] != (span(10, start+1)) {
		t.Errorf("got verdict %d (%v), and %v is lost", p.Verdict, p.Why, p.Lost)
	}
}
