package repair

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

func TestSkipAsksForAborts(t *testing.T) {
	f := func(name string, epoch kafka.LeaderEpoch, err error, want Verdict, aborts int) {
		t.Helper()
		lost := Span{5, 6}
		r := replicas(func(kafka.Offset) Answer { return Answer{Err: kerr.CorruptMessage, Resume: lost.End} })
		r.NextAborts = func(kafka.BrokerID, Span) ([]ListedAbort, error) {
			return []ListedAbort{{AbortedTxn{Producer: 1, First: 2, Marker: 5}, epoch}}, err
		}
		if p := r.Plan(Range{Span: lost, Skip: lost}); p.Verdict != want || len(p.Aborts) != aborts {
			t.Errorf("%s: the verdict is %v with the aborts %v: %v", name, p.Verdict, p.Aborts, p.Why)
		}
	}
	f("the same epoch", 0, nil, GiveUp, 1)
	f("an unknown epoch", kafka.NoLeaderEpoch, nil, GiveUp, 1)
	f("a diverged replica", 1, nil, GiveUp, 0)
	f("no answer", 0, errors.New("timeout"), Wait, 0)
}
