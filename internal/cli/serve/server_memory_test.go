package serve

import "testing"

func TestTrimmer(t *testing.T) {
	var tr trimmer
	f := func(sizeMB, allocatedMB uint64, want bool) {
		t.Helper()
		if got := tr.due(sizeMB<<20, allocatedMB<<20); got != want {
			t.Errorf("due: %v, want %v", got, want)
		}
	}
	f(10, 10, false)
	f(400, 600, false) // the burst may not be over
	f(400, 601, true)
	tr.floor = 400 << 20 // all of it was in use
	f(400, 602, false)
	f(500, 603, false) // ordinary garbage for a heap of this size
	f(20, 604, false)
	f(100, 605, true)
}
