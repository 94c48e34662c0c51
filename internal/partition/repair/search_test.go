package repair

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

var corrupt = Answer{Err: kerr.CorruptMessage}

// heldBetween has the only offsets that the other replica can read of the range 10 to 899, and its
// answers for the offsets before and after them.
var heldBetween = map[string]struct {
	held          Span
	before, after Answer
}{
	"GuessDamageEnd":    {Span{300, 301}, Answer{Err: kerr.CorruptMessage, Resume: 300}, corrupt},
	"ProbeOnlyEnds":     {Span{20, 21}, corrupt, corrupt},
	"at its log start":  {Span{300, 301}, Answer{Err: kerr.OffsetOutOfRange}, corrupt},
	"before a long gap": {Span{300, 301}, corrupt, Answer{Batches: batches(950), HighWatermark: 1000, Next: -1}},
	"in unknown damage": {Span{300, 340}, corrupt, corrupt},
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
		return Answer{Batches: batches(offset), HighWatermark: 1000, Next: -1}
	})
	r.StartOf = func(kafka.BrokerID) (kafka.Offset, error) { return c.held.First, nil }
	d := Range{Span: Span{10, 900}, Missing: true}
	if got, want := fmt.Sprint(r.Plan(d).Lost), fmt.Sprint([]Span{{10, c.held.First}, {c.held.End, 900}}); got != want {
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
