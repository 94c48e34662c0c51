package dirhealth

import "time"

// These values are guesses.
const (
	// SlowProbe is the time of a call from which a probe is bad.
	SlowProbe = 50 * time.Millisecond
	// An impaired directory is well after firstProof good probes. A bad one takes back setback of
	// them. Each relapse within the time relapse doubles the number, up to longestProof.
	firstProof, longestProof, setback = 10, 40, 3
	relapse                           = 10 * time.Minute
)

// Recovery keeps a directory impaired from when it is slow or full until probes prove that it is
// well. Its counters can't prove that, because a directory without leaders gets few calls. The zero
// value is a directory that is well.
type Recovery struct {
	impaired      bool
	recovered     time.Time
	proof, needed int // good probes
}

// Impaired reports whether the directory is slow or full, or has yet to prove that it is well.
func (r *Recovery) Impaired() bool { return r.impaired }

// GoodProbes returns how many probes count as proof.
func (r *Recovery) GoodProbes() int { return r.proof }

// Probed takes the result of a probe, and the time for one of its calls.
func (r *Recovery) Probed(ok bool, took time.Duration) {
	if ok && took < SlowProbe {
		r.proof++
	} else {
		r.proof = max(r.proof-setback, 0)
	}
}

// Update takes the present verdict, and reports whether the directory has just recovered.
func (r *Recovery) Update(now time.Time, slowOrFull bool) (recovered bool) {
	switch {
	case slowOrFull:
		r.impair(now)
	case r.impaired && r.proof >= r.needed:
		r.impaired, r.recovered = false, now
		return true
	}
	return false
}

func (r *Recovery) impair(now time.Time) {
	r.proof = 0
	if r.impaired {
		return
	}
	r.impaired = true
	if now.Sub(r.recovered) > relapse {
		r.needed = 0
	}
	r.needed = min(max(2*r.needed, firstProof), longestProof)
}
