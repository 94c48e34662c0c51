package repair

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

func TestSkipAsksForAborts(t *testing.T) {
	f := func(name string, marker kafka.Offset, epoch kafka.LeaderEpoch, err error, want Verdict, aborts int) {
		t.Helper()
		lost := Span{5, 6}
		r := replicas(func(kafka.Offset) Answer { return Answer{Err: kerr.CorruptMessage, Resume: lost.End} })
		r.NextAborts = func(_ kafka.BrokerID, s Span) ([]ListedAbort, error) {
			if s != (Span{5, 9}) {
				t.Errorf("%s: it asks for %v, and not for the rest of its segment", name, s)
			}
			return []ListedAbort{{AbortedTxn{Producer: 1, First: 2, Marker: marker}, epoch}}, err
		}
		if p := r.Plan(Range{Span: lost, SegmentEnd: 9, Skip: lost}); p.Verdict != want || len(p.Aborts) != aborts {
			t.Errorf("%s: the verdict is %v with the aborts %v: %v", name, p.Verdict, p.Aborts, p.Why)
		}
	}
	f("the same epoch", 5, 0, nil, GiveUp, 1)
	f("an unknown epoch", 5, kafka.NoLeaderEpoch, nil, GiveUp, 1)
	f("a diverged replica", 5, 1, nil, GiveUp, 0)
	f("across the loss", 7, 0, nil, GiveUp, 0)
	f("no answer", 5, 0, errors.New("timeout"), Wait, 0)
}
