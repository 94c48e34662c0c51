package dirhealth

// Writes can be slow although they keep ending, which Progress would not notice. So while one is
// under way, a Judge looks at every Step. Only a call that two looks in a row have found is
// evidence: short calls of a regular writer can meet every look. A look that comes late is no
// evidence either, because then the process didn't run.

import "time"

// Step is the time between two looks while writes are under way.
const Step = 100 * time.Millisecond

// These values are guesses.
const (
	// A stalled step adds stall to the score, and any other takes 1 away. Writes are slow from
	// slowScore until the score falls below easedScore.
	stall      = 3
	slowScore  = stall * int(slowWritesAfter/Step)
	easedScore = slowScore - 4
	// linger is how long the looks go on after one has found a call under way. The next ones may
	// fall between two slow calls.
	linger = 4 * Step
	// lateLook is how late a look may be.
	lateLook = Step / 2
)

// writes is the evidence about the writes that clients wait for.
type writes struct {
	last      Count
	looked    time.Time
	lastCall  time.Time // the last look that found a call under way
	lastStall time.Time // the last look that found a call of the look before

	score    int
	slow     bool
	hangsFor time.Duration // as in Progress, but only punctual looks add to it
	// waited and calls are the recent sums of proven waiting time and of ended calls.
	waited time.Duration
	calls  float64
}

// nextLook returns when the next look is due, if the last ones have found something to follow.
func (w *writes) nextLook() (due time.Time, planned bool) {
	lingers := !w.lastCall.IsZero() && w.looked.Sub(w.lastCall) < linger
	return w.looked.Add(Step), w.score > 0 || lingers
}

func (w *writes) look(now time.Time, c Count) {
	due, planned := w.nextLook()
	punctual := planned && now.Sub(due) <= lateLook
	elapsed, ended := now.Sub(w.looked), c.Ended-w.last.Ended
	// At least this many calls were under way at both looks.
	spanning := min(w.last.Waiting-min(ended, w.last.Waiting), c.Waiting)
	// The step in which such a call ends is stalled too, unless a new call fits into it.
	stallEnds := w.lastStall.Equal(w.looked) && ended <= w.last.Waiting

	w.scoreStep(punctual && (spanning > 0 || stallEnds))
	switch {
	case w.score == 0:
		w.waited, w.calls, w.hangsFor = 0, 0, 0
	case punctual:
		w.waited = w.waited*9/10 + time.Duration(spanning)*elapsed
		w.calls = w.calls*0.9 + float64(ended)
		w.hangsFor += elapsed
	}
	if ended > 0 || c.Waiting == 0 {
		w.hangsFor = 0
	}

	if punctual && spanning > 0 {
		w.lastStall = now
	}
	if c.Waiting > 0 {
		w.lastCall = now
	}
	w.last, w.looked = c, now
}

func (w *writes) scoreStep(stalled bool) {
	if stalled {
		w.score = min(w.score+stall, slowScore)
	} else {
		w.score = max(w.score-1, 0)
	}
	staysSlow := w.slow && w.score >= easedScore
	w.slow = w.score >= slowScore || staysSlow
}

// callTakes returns the time that a write takes at least, or 0 if it is short.
func (w *writes) callTakes() time.Duration {
	average := float64(w.waited) / max(w.calls+float64(w.last.Waiting), 1)
	return max(w.hangsFor, time.Duration(average))
}
