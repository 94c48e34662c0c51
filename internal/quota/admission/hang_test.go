package admission

import (
	"testing"
	"time"
)

const looksToHang = int(hangTime / LookEvery)

func TestStallLastsUntilACallEnds(t *testing.T) {
	var idle, busy, hung Progress
	for i := range 2 * looksToHang {
		if idle.Look(0, 0) || busy.Look(5, uint64(i)) || hung.Look(2, 0) != (i >= looksToHang) {
			t.Fatalf("look %d: idle %+v, busy %+v, hung %+v", i, idle, busy, hung)
		}
	}
	if hung.Look(1, 1) {
		t.Error("still stalled after a call has ended")
	}
	if !hung.Look(1, 1) {
		t.Error("a relapse went unnoticed")
	}
	for range looksToHang {
		hung.Look(0, 2)
	}
	if first, second := hung.Look(1, 2), hung.Look(1, 2); first || second {
		t.Error("the probation has not ended")
	}
}

func TestHangingCallIsReportedWithoutWaiters(t *testing.T) {
	gates := NewGates([]string{"/a"}, 2, time.Now)
	reads := gates.Dir("/a").Reads
	afterShortReads := func() []Overload {
		for range looksToHang + 1 {
			short := reads.Enter(Client)
			gates.Look()
			short.Leave()
		}
		return gates.Overloads()
	}
	hung := reads.Enter(Client)
	want := Overload{Resource: DiskReads, Dir: "/a", HangsMs: hangTime.Milliseconds()}
	if got := afterShortReads(); len(got) != 1 || got[0] != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	hung.Leave()
	if got := afterShortReads(); len(got) > 0 {
		t.Errorf("after its end: %+v", got)
	}
}
