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
		lost := span(5, 6)
		r := replicas(func(kafka.Offset) Answer { return Answer{Err: kerr.CorruptMessage, Resume: lost.End} })
		r.NextAborts = func(_ kafka.BrokerID, s Span) ([]ListedAbort, error) {
			if s != (span(5, 9)) {
				t.Errorf("%s: it asks for %v, and not for the rest of its segment", name, s)
			}
			return []ListedAbort{{AbortedTxn{Producer: 1, First: 2, Marker: 5}, epoch}}, err
		}
		if p := r.Plan(Range{Span: lost, SegmentEnd: 9, Skip: lost}); p.Verdict != want || len(p.Aborts) != aborts {
			t.Errorf("%s: the verdict is %v with the aborts %v: %v", name, p.Verdict, p.Aborts, p.Why)
		}
	}
	f("the same epoch", 0, nil, GiveUp, 1)
	f("an unknown epoch", kafka.NoLeaderEpoch, nil, GiveUp, 1)
	f("a diverged replica", 1, nil, GiveUp, 0)
	f("no answer", 0, errors.New("timeout"), Wait, 0)
}

func TestAbortsAcrossLostOffsets(t *testing.T) {
	f := func(name string, first, marker kafka.Offset, want bool) {
		t.Helper()
		e := TxnEvidence{Lost: []Span{span(5, 6), span(10, 11)}}
		e.AddAborts([]AbortedTxn{{Producer: 1, First: first, Marker: marker}})
		if added := len(e.Aborted) > 0; added != want {
			t.Errorf("%s: added is %v, want %v", name, added, want)
		}
	}
	f("across the first loss", 2, 7, false)
	f("across the second loss", 7, 20, false)
	f("between the losses", 7, 8, true)
	f("a lost marker", 7, 10, true)
	f("across one loss, to a marker in the other", 2, 10, true)
}

func TestShortestAbortCounts(t *testing.T) {
	joined, right := AbortedTxn{Producer: 1, First: 2, Marker: 10}, AbortedTxn{Producer: 1, First: 7, Marker: 10}
	e := TxnEvidence{Lost: []Span{span(5, 6), span(10, 11)}}
	e.AddAborts([]AbortedTxn{joined, right})
	if len(e.Aborted) != 1 || e.Aborted[0] != right {
		t.Errorf("got %v, want only %v", e.Aborted, right)
	}
}
