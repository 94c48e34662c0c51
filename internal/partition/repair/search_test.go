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
	"GuessDamageEnd":    {Span{3000, 3001}, Answer{Err: kerr.CorruptMessage, Resume: 3000}, corrupt},
	"ProbeOnlyEnds":     {Span{20, 21}, corrupt, corrupt},
	"at its log start":  {Span{300, 301}, Answer{Err: kerr.OffsetOutOfRange}, corrupt},
	"before a long gap": {Span{300, 301}, corrupt, Answer{Batches: batches(950), HighWatermark: 1000, Next: -1}},
	"in unknown damage": {Span{300, 301}, corrupt, corrupt},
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
	d := Range{Span: Span{10, c.held.End + 599}, Missing: true}
	r.HighWatermark = d.End
	if got, want := fmt.Sprint(r.Plan(d).Lost), fmt.Sprint([]Span{{10, c.held.First}, {c.held.End, d.End}}); got != want {
		return fmt.Errorf("%s is lost, want %s", got, want)
	}
	r.Compacted = true
	if p := r.Plan(d); p.Verdict != Wait {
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
	f := func(a Answer, missing bool, want Verdict) {
		t.Helper()
		r := replicas(func(kafka.Offset) Answer { return a })
		r.HighWatermark, r.StartOf = 1e6, func(kafka.BrokerID) (kafka.Offset, error) { return 0, nil }
		if p := r.Plan(Range{Span: Span{10, 1e6}, Missing: missing}); p.Verdict != want {
			t.Errorf("%v, missing %v: got verdict %d (%v), want %d", a.Err, missing, p.Verdict, p.Why, want)
		}
	}
	f(corrupt, true, Wait)
	f(corrupt, false, Lost)
	f(Answer{Err: kerr.OffsetOutOfRange}, true, GiveUp)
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
	if p := r.Plan(Range{Span: Span{10, start + 5}, Missing: true}); len(p.Lost) != 1 || p.Lost[0] != (Span{10, start + 1}) {
		t.Errorf("got verdict %d (%v), and %v is lost", p.Verdict, p.Why, p.Lost)
	}
}
