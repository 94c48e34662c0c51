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
	f(Gap{EndOffset: 5, AllCaughtUpAt: 2 * hour, OldestWrite: hour}, 2*hour)
	f(Gap{EndOffset: 5, AllCaughtUpAt: 2 * hour, OldestWrite: 2*hour - 1}, 0)

	e.NoteEmpty(LeaderEpochs{1, 7}, 3*hour)
	f(Gap{EndOffset: 5, LeaderEpochs: LeaderEpochs{1, 7}}, 3*hour)
	f(Gap{EndOffset: 5, LeaderEpochs: LeaderEpochs{2, 7}}, 0)
	f(Gap{EndOffset: 5, LeaderEpochs: LeaderEpochs{1, 8}}, 0)

	e.NoteReached(10, 4*hour)
	f(Gap{EndOffset: 10, LeaderEpochs: LeaderEpochs{2, 8}}, 4*hour)
	f(Gap{EndOffset: 9, LeaderEpochs: LeaderEpochs{2, 8}, AllCaughtUpAt: 4 * hour, OldestWrite: hour}, 0)
}
