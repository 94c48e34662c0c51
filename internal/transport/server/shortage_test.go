package server

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
)

func TestShortageIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type report = admission.MemoryShortage
		b := newBudget(100)
		f := func(after time.Duration, want report, wantReported, wantWarning bool) {
			t.Helper()
			<-time.After(after)
			b.noteLook()
			got, reported := b.report(time.Now())
			if _, warning := b.takeWarning(time.Now()); got != want || reported != wantReported || warning != wantWarning {
				t.Errorf("%+v, reported %v, warning %v", got, reported, warning)
			}
		}
		b.try(new(conn), 100)
		f(time.Hour, report{}, false, false) // a full budget is no shortage
		b.try(new(conn), 100)
		f(time.Second, report{Waiting: 1, OldestMs: 1000}, false, false)
		f(time.Second, report{Waiting: 1, OldestMs: 2000}, true, true)
		f(time.Second, report{Waiting: 1, OldestMs: 3000}, true, false)
		b.countClosed(time.Now())
		b.release(100)
		f(time.Second, report{Closed: 1}, true, false)
		f(reportTime, report{}, false, false)
		if want := (MemoryWaits{Waits: 1, Waited: 3 * time.Second, Closed: 1}); b.totals != want {
			t.Errorf("the totals are %+v", b.totals)
		}

		for second := range 11 { // short waits without an end
			b.try(new(conn), 100)
			f(time.Second, report{Waiting: 1, OldestMs: 1000}, second == 10, second == 10)
			b.release(100)
		}
		f(0, report{}, false, false)
	})
}

// A new client must not have to wait until all stalled ones in the queue have been found.
func TestQueueBehindStalledClients(t *testing.T) {
	b, conns := newBudget(100), make([]conn, 6)
	for i := range conns {
		b.try(&conns[i], 100)
	}
	b.countClosed(time.Now().Add(time.Hour)) // the test may be slow
	var order []int
	for range conns[1:] {
		b.release(100)
		for i := range conns {
			if conns[i].woken.Swap(false) {
				order = append(order, i)
			}
		}
	}
	if want := []int{1, 5, 2, 4, 3}; !slices.Equal(order, want) {
		t.Errorf("served in the order %v, want %v", order, want)
	}
}
