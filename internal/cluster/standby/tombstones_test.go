package standby

import "testing"

func TestGapEvidence(t *testing.T) {
	const hour = 3600_000
	var e GapEvidence
	f := func(g Gap, want int64) {
		t.Helper()
		if got := e.Since(g); got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
	// A broker has just started, with an old log or with one that is being filled.
	f(Gap{Offset: 5, AllComplete: 2 * hour, OldestWrite: hour}, 2*hour)
	f(Gap{Offset: 5, AllComplete: 2 * hour, OldestWrite: 2*hour - 1}, 0)

	e.NoteEmpty(Leaders{1, 7}, 3*hour)
	f(Gap{Offset: 5, Leaders: Leaders{1, 7}}, 3*hour)
	f(Gap{Offset: 5, Leaders: Leaders{2, 7}}, 0)
	f(Gap{Offset: 5, Leaders: Leaders{1, 8}}, 0)

	e.NoteReached(10, 4*hour)
	f(Gap{Offset: 10, Leaders: Leaders{2, 8}}, 4*hour)
	f(Gap{Offset: 9, Leaders: Leaders{2, 8}, AllComplete: 4 * hour, OldestWrite: hour}, 0)
}
