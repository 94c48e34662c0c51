package console

import (
	"fmt"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/insight/charts"
	"github.com/highwater/highwater/internal/insight/timeline"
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

func TestDeadBrokerLeavesAGap(t *testing.T) {
	f := func(events []timeline.Event, want string) {
		t.Helper()
		idle := charts.Report{Topics: map[string]charts.Lines{"t": {charts.BytesIn: {0, 2, 0, 0}}}}
		p := &historyPage{From: 1000, Step: 10, Points: 4, Brokers: []*brokerHistory{{ID: 1, report: idle}, {ID: 2, Error: "down", fenced: true}}}
		p.countMissing(events)
		j := p.join([]string{"t"}, func(r charts.Report) map[string]charts.Lines { return r.Topics }, true)[0]
		if got := fmt.Sprint(j.Lines[charts.BytesIn], j.Complete); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	fenced := func(ms int64) []timeline.Event {
		return []timeline.Event{{Time: time.UnixMilli(ms), Action: timeline.Fence, Name: "2"}}
	}
	f(nil, "[-1 2 -1 -1] 4")
	f(fenced(1025), "[-1 2 -1 0] 3")
	f(fenced(900), "[0 2 0 0] 0")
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
