package console

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

func TestReword(t *testing.T) {
	f := func(in, wantEnd string) {
		t.Helper()
		if got := reword(in); !strings.HasSuffix(got, wantEnd) {
			t.Errorf("got %q, want it to end in %q", got, wantEnd)
		}
	}
	f((&standby.Status{LagMs: 44336}).Loss(), "A promotion may lose all that the source took in the last 45 s.")
	f((&standby.Status{LagMs: 120_000, LagOffsets: 10}).Loss(), "would lose at least 10 records, and may lose all that the source took in the last 2 min.")
	f((&standby.Status{Unheard: 1}).Loss(), "would lose an unknown number of records, and may lose all that the source took in the last 0 ms.")
	f((&standby.Status{CopyIncomplete: true}).Loss(), "A promotion may lose records of any age.")
	f((&standby.Status{Role: pair.Standby, LagMs: 7_200_001}).Summary(), "and 3 h behind.")
	f((&standby.Status{Role: pair.Standby}).Summary(), "and 0 ms behind.")
	f("No answer (10.0.0.1:9092: connect to 10.0.0.1:9092: dial tcp 10.0.0.1:9092: connect: connection refused).", "(10.0.0.1:9092: connection refused).")
	f("east:9092: connect to east:9092: dial tcp 10.0.0.1:9092: i/o timeout", "east:9092: dial tcp 10.0.0.1:9092: i/o timeout")
}
