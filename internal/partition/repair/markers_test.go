package repair

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func TestMarkerSearch(t *testing.T) {
	type snapshot = map[kafka.ProducerID]kafka.Offset
	// The producers 1 and 2 have a record at their own offset. The segment ends at 20.
	f := func(name string, e TxnEvidence, later []Txn, want string) {
		t.Helper()
		e.Before = []Txn{{Producer: 1, First: 1, Last: 1}, {Producer: 2, First: 2, Last: 2}}
		s := NewMarkerSearch(e)
		for _, b := range later {
			s.Add(b, Records)
		}
		got := ""
		for _, m := range s.Finish(20) {
			got += fmt.Sprintf("%d:%s@%d ", m.Producer, map[bool]string{true: "abort", false: "commit"}[m.Abort], m.Offset)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	lost, ended := []Span{span(10, 12)}, snapshot{1: -1, 2: -1}
	f("no evidence", TxnEvidence{Lost: lost}, nil, "")
	f("an empty snapshot", TxnEvidence{Lost: lost, After: snapshot{}}, nil, "")
	f("both go on", TxnEvidence{Lost: lost, After: snapshot{1: 1, 2: 2}}, nil, "")
	f("both have ended", TxnEvidence{Lost: lost, After: ended}, nil, "1:commit@10 2:commit@11 ")
	f("an abort keeps its offset", TxnEvidence{Lost: lost, After: ended, Aborted: []AbortedTxn{{1, 1, 11}}}, nil, "2:commit@10 1:abort@11 ")
	f("a later abort outweighs the snapshot", TxnEvidence{Lost: lost, After: snapshot{1: -1, 2: 2}, Aborted: []AbortedTxn{{1, 1, 25}}}, nil, "")
	f("another one was aborted", TxnEvidence{Lost: lost, Aborted: []AbortedTxn{{1, 11, 25}}}, nil, "1:commit@10 ")
	f("a higher epoch", TxnEvidence{Lost: lost}, []Txn{{Producer: 1, Epoch: 1, First: 15, Last: 15}, {Producer: 2, First: 16, Last: 16}}, "1:commit@11 ")
	f("after its last record", TxnEvidence{Lost: []Span{span(5, 6), span(10, 11)}, After: ended}, []Txn{{Producer: 1, First: 8, Last: 8}}, "2:commit@5 1:commit@10 ")
	f("its records are deleted", TxnEvidence{Lost: lost, LogStart: 2, After: ended}, nil, "2:commit@11 ")
}
