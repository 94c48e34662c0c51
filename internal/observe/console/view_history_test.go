package console

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/insight/history"
)

func TestJoinedLines(t *testing.T) {
	f := func(addUp bool, want string) {
		t.Helper()
		j := joinedLines{Lines: history.Lines{}}
		j.add(history.BytesIn, []float32{-1, -1, 0, 4}, addUp) // has restarted
		j.add(history.BytesIn, []float32{-1, 1, 0, 3}, addUp)
		if got := fmt.Sprint(j.Lines[history.BytesIn], j.Complete); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(true, "[-1 1 0 7] 2")
	f(false, "[-1 1 0 4] 0")
}

func TestQueryEndsWithTheNewestSlot(t *testing.T) {
	for length := history.Slot(6); length <= history.Slot(history.Span/history.Step); length += 6 {
		for end := history.Slot(9000); end < 9007; end++ {
			q := queryUntil(end, length)
			if beyond := q.First + q.Width*history.Slot(q.Points) - end; !q.Valid() || beyond < 0 || beyond >= q.Width {
				t.Fatalf("%d slots until %d: %+v", length, end, q)
			}
		}
	}
}
