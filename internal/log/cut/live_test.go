package cut

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// oldClient returns a ledger with commits that share an epoch. It takes the times of their
// decisions and completions in turn, and gives each record its index as its offset.
func oldClient(producer kafka.ProducerID, times ...int64) *Ledger {
	l := NewLedger(nil)
	l.Holds = true
	for i, time := range times {
		v := &schema.TransactionLogValue{ProducerID: producer, TransactionStatus: prepareCommit, TransactionLastUpdateTimestampMs: time}
		if i%2 == 1 {
			v.TransactionStatus = completeCommit
		}
		l.Add("id", v, kafka.Offset(i), time)
	}
	return l
}

func TestLiveCutsInAPause(t *testing.T) {
	f := func(floor kafka.Offset, times, markerTimes, wantUndone []int64, wantUnsure bool) {
		t.Helper()
		var markers []Marker
		for _, time := range markerTimes {
			markers = append(markers, Marker{Stamp: Stamp{Time: time}})
		}
		c := FindLive([]Coordinator{{oldClient(0, times...), floor, 4}}, markers)
		undone := slices.DeleteFunc(markerTimes, func(time int64) bool { return !c.Undoes(Marker{Stamp: Stamp{Time: time}}) })
		if c.Unsure != wantUnsure || (!wantUnsure && !slices.Equal(undone, wantUndone)) {
			t.Errorf("%v are undone; unsure %v", undone, c.Unsure)
		}
	}
	f(0, []int64{100, 102, 200, 202, 210, 212}, []int64{101, 201, 211}, []int64{211}, false)
	f(0, []int64{100, 102, 200, 202, 202, 203}, []int64{101, 202, 202}, []int64{202, 202}, false) // one millisecond
	f(0, []int64{100, 102, 200, 202, 210, 212}, []int64{108, 208, 218}, []int64{208, 218}, false) // a clock is ahead
	f(4, []int64{100, 102, 200, 202, 210, 212}, []int64{108, 208, 218}, nil, true)
}

func TestLiveKeepsTheOrderOfCoordinators(t *testing.T) {
	unproven := Coordinator{oldClient(1, 150), 0, 0}
	c := FindLive([]Coordinator{unproven, {oldClient(2, 100, 101, 200, 201), 0, 4}}, nil)
	if !slices.Equal(c.Records[1], []kafka.Offset{2, 3}) || c.Unsure {
		t.Errorf("a later commit stays: %+v", c)
	}
	c = FindLive([]Coordinator{unproven, {oldClient(2, 100, 101, 200, 201), 4, 4}}, nil)
	if c.Records[1] != nil || !c.Unsure {
		t.Errorf("a commit below its floor is undone, or the clocks aren't doubted: %+v", c)
	}
	c = FindLive([]Coordinator{{oldClient(1, 100, 900), 1, 1}}, nil)
	if !c.Hasty {
		t.Errorf("a commit that ends while the ends are noted is taken for whole: %+v", c)
	}
}
