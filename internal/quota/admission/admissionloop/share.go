package admissionloop

// GOMAXPROCS says how many goroutines Go runs at a time, not how many the system runs. A pod on a
// busy host of 64 cores may get a tenth of one. Its work then waits in the kernel's queue, while Go
// sees idle processors. No file tells that share: it depends on the neighbours, and a container
// can't see the quotas above it.
//
// So it is measured, while goroutines are ready all the time:
//
//  1. The process is starved if they far outnumber the processors whose time it gets. It then
//     counts on twice as many processors as it gets.
//  2. Otherwise that number can only rise. If the gate is what limits the CPU time, it doubles with
//     each measurement.
//  3. After trustTime in which no measurement found it starved, or found work held back at a gate
//     throughout, all processors count again.

import (
	"math"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
)

const (
	// leastProcessors is also the least that Go derives from a quota.
	leastProcessors = 2
	// measureTime is two of the periods in which the kernel hands out a quota. The first
	// measurement is shorter, because clients pass the gate until it ends. The next corrects it.
	firstMeasureTime, measureTime = 30 * time.Millisecond, 200 * time.Millisecond
	// starvation is the number of ready goroutines for each processor in rule 1. It is a guess.
	starvation = 4
	// sampleEvery is the pause between two counts of the ready goroutines. It is a guess.
	sampleEvery = 10 * time.Millisecond
	// trustTime is how long a measurement holds after the shortage has ended. It is a guess.
	trustTime = 10 * time.Second
)

// usable returns the number of processors that the process can count on.
func (p *Processors) usable() int {
	return min(p.system.processors(), int(p.measured.Load()))
}

// isLimited reports whether Go has more processors than the process can count on.
func (p *Processors) isLimited() bool { return p.usable() < p.system.processors() }

// reviewShare applies rule 3, and begins to measure if there is a backlog.
func (p *Processors) reviewShare(at time.Duration, ready int) {
	if p.system.processors() <= leastProcessors || !p.measuring.CompareAndSwap(false, true) {
		return
	}
	if at-p.shortAt > trustTime {
		p.setShare(math.MaxInt32)
	}
	if p.hasBacklog(ready) {
		p.running.Go(p.measure)
		return
	}
	p.measuring.Store(false)
}

func (p *Processors) hasBacklog(ready int) bool {
	return p.scarce.Load() || ready+p.handshakes.Waiting() > leastProcessors
}

// measure runs while there is a backlog. It looks by the clock, because requests that come in
// bursts would only ever see the bursts.
func (p *Processors) measure() {
	defer p.measuring.Store(false)
	for length := firstMeasureTime; ; length = measureTime {
		u, ok := p.sample(length)
		if !ok {
			return
		}
		at, starved := time.Since(p.began), float64(u.fewestReady) > starvation*max(u.got, 1)
		if starved || u.heldBack {
			p.shortAt = at
		}
		if p.isLimited() && at-p.shortAt > trustTime {
			return // reviewShare applies rule 3, and begins with a short measurement
		}
		processors := int(math.Ceil(2 * u.got))
		if p.handshakes.Waiting() > 0 {
			processors++ // they leave one to other work, so one alone could never become two
		}
		processors = max(processors, leastProcessors)
		if !starved {
			processors = max(processors, int(p.measured.Load()))
		}
		p.setShare(processors)
	}
}

// usage describes the process during one measurement.
type usage struct {
	got         float64 // the processors whose time it got
	fewestReady int
	heldBack    bool // all the time, clients took turns or handshakes waited
}

// sample watches the process for some time. It returns false as soon as the backlog has gone.
func (p *Processors) sample(length time.Duration) (usage, bool) {
	began, before := time.Now(), p.system.cpuTime()
	u := usage{fewestReady: math.MaxInt, heldBack: true}
	for time.Since(began) < length {
		time.Sleep(sampleEvery)
		ready := p.system.ready()
		if p.closed.Load() || !p.hasBacklog(ready) {
			return usage{}, false
		}
		u.fewestReady = min(u.fewestReady, ready)
		u.heldBack = u.heldBack && (p.scarce.Load() || p.handshakes.Waiting() > 0)
	}
	u.got = (p.system.cpuTime() - before).Seconds() / time.Since(began).Seconds()
	return u, true
}

func (p *Processors) setShare(processors int) {
	p.measured.Store(int64(processors))
	if p.handshakes != nil {
		p.handshakes.SetLimit(admission.HandshakesFor(p.usable()))
	}
}

// awaitUsable waits until one of the usable processors is idle. Go's other processors are always
// idle, so the scheduler can't tell. As Go does, it gives waiters a chance after pollTime.
func (p *Processors) awaitUsable() {
	const pollTime = 10 * time.Millisecond
	for began := time.Now(); !p.closed.Load(); {
		time.Sleep(idleSlice)
		due := p.gate.Waiting() > 0 && time.Since(began) >= pollTime
		if due || p.system.ready() < p.usable() {
			return
		}
	}
}
