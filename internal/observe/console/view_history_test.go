package console

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/insight/charts"
)

func TestJoinedLines(t *testing.T) {
	f := func(addUp bool, want string) {
		t.Helper()
		j := joinedLines{Lines: charts.Lines{}}
		j.add(charts.BytesIn, []float32{-1, -1, 0, 4}, addUp) // has restarted
		j.add(charts.BytesIn, []float32{-1, 1, 0, 3}, addUp)
		if got := fmt.Sprint(j.Lines[charts.BytesIn], j.Complete); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(true, "[-1 1 0 7] 2")
	f(false, "[-1 1 0 4] 0")
}

func TestQueryEndsWithTheNewestSlot(t *testing.T) {
	for length := charts.Slot(6); length <= charts.Slot(charts.Span/charts.Step); length += 6 {
		for end := charts.Slot(9000); end < 9007; end++ {
			q := queryUntil(end, length)
			if beyond := q.First + q.Width*charts.Slot(q.Points) - end; !q.Valid() || beyond < 0 || beyond >= q.Width {
				t.Fatalf("%d slots until %d: %+v", length, end, q)
			}
		}
	}
}
