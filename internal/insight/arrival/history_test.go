package arrival

import (
	"reflect"
	"testing"
	"time"
)

func at(seconds int64) time.Time { return time.Unix(1_800_000_000+seconds, 0) }

func TestAgesOfAWeek(t *testing.T) {
	const week = 7 * 24 * 3600
	var h History
	for i := range int64(week) {
		h.Arrived(at(i), 3*(i+1))
	}
	for age := int64(1); age < week; age *= 3 {
		b := h.Backlog(at(week), 3*(week-age), 0, 0, 3*week)
		if off := b.Age.Seconds() - float64(age); off < -2 || off > 2 || b.AtLeast || b.Rate < 2.8 || b.Rate > 3.2 {
			t.Errorf("%d s ago: %+v", age, b)
		}
	}
	if cap(h.spans) != maxSpans {
		t.Errorf("%d spans", cap(h.spans))
	}
}

func TestBacklog(t *testing.T) {
	h := Opened(at(0), 10)
	f := func(offset int64, want Backlog) {
		t.Helper()
		got := h.Backlog(at(1000), offset, 0, 0, 30)
		got.End, got.Rate = 0, 0
		if !reflect.DeepEqual(got, want) {
			t.Errorf("offset %d: %+v, want %+v", offset, got, want)
		}
	}
	f(9, Backlog{Unexamined: true})
	h.FoundNoData(9, 10)
	h.FoundData(9)
	f(9, Backlog{})
	f(8, Backlog{Unread: true, AtLeast: true, Age: 1000 * time.Second})

	h.Arrived(at(100), 15) // markers and aborted records follow
	f(15, Backlog{})
	h.Arrived(at(999), 30)
	f(14, Backlog{Unread: true, Age: 900 * time.Second})
	f(15, Backlog{Unread: true, Age: time.Second})
	h.CopiedLate(30)
	f(15, Backlog{Unread: true, AtLeast: true, Age: time.Second})
	h.Truncated(20)
	f(15, Backlog{Unexamined: true})
}

func TestAgeOfATransactionThatBeganUnseen(t *testing.T) {
	f := func(first, copiedEnd int64, atLeast bool) {
		t.Helper()
		h := Opened(at(0), 10)
		h.CopiedLate(copiedEnd)
		h.SetOldestTransaction(at(0), 7, first)
		if x := h.Backlog(at(5), first, 0, 0, 30).Transaction; x == nil || x.AtLeast != atLeast {
			t.Errorf("%+v", x)
		}
	}
	f(9, 0, true)
	f(10, 0, false)
	f(10, 11, true)
}

func TestOnlyDeletedDataCounts(t *testing.T) {
	var h History
	h.Arrived(at(0), 5)
	h.StartMoved(9)
	h.Arrived(at(1), 10)
	if before, after := h.Backlog(at(1), 4, 9, 9, 10), h.Backlog(at(1), 5, 9, 9, 10); !before.Deleted || after.Deleted || after.Doubtful > 0 {
		t.Errorf("before the last record: %+v; after it: %+v", before, after)
	}
}

func BenchmarkArrived(b *testing.B) {
	for name, perSecond := range map[string]int64{"busy": 1000, "thinning": 1} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			var h History
			for i := int64(1); b.Loop(); i++ {
				h.Arrived(at(i/perSecond), i)
			}
		})
	}
}

func TestOneWriteTakesOneSpan(t *testing.T) {
	var h History
	h.Arrived(at(0), 1)
	if cap(h.spans) != 1 {
		t.Errorf("%d spans", cap(h.spans))
	}
}
