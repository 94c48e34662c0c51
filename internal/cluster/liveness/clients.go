package liveness

// This file finds out whether this broker still serves its clients. Pings and heartbeats don't wait
// behind clients, so no other node can tell.
//
// An overloaded broker finishes requests all the time. One that has requests under way, and
// finishes none for a long time, is stuck. It then describes its log directories as slow, with that
// time as their lag. So the rules for disks apply: its leaders move only to brokers that do far
// better, they return when it has proved itself, and they don't move in circles.
//
// Reads that hang in a directory are judged in the same way, but count only for that directory.

import (
	"slices"
	"time"
)

// stuckAfter is the default of request.timeout.ms. Clients have given up by then.
const stuckAfter = 30 * time.Second

// Clients counts the requests of clients at a Tick. The kinds are separate, because consumers go on
// polling while all writes hang.
type Clients struct {
	Writes, Reads Requests
	// Large counts the requests that wait for memory which handlers hold. Small ones need none.
	Large Requests
}

// Requests counts the requests that wait for their handler or are in it, and those that have left
// it. A wait for records or for replicas comes after that.
type Requests struct{ Waiting, Ended uint64 }

// service is the part of a Machine that knows about clients.
type service struct {
	writes, reads, large progress
	counted              time.Time
	stuck                bool
}

// progress is the evidence about one kind of request.
type progress struct {
	last     Requests
	unserved time.Duration // for which requests have waited, and none has ended
}

func (p *progress) add(r Requests, elapsed time.Duration) {
	if p.last.Waiting > 0 && r.Waiting > 0 && r.Ended == p.last.Ended {
		p.unserved += elapsed
	} else {
		p.unserved = 0
	}
	p.last = r
}

// lag begins early enough that a broker doesn't take over from one that got stuck shortly before
// itself.
func (p *progress) lag() time.Duration {
	if p.unserved >= stuckAfter/farSlower {
		return p.unserved
	}
	return 0
}

// clientLag returns the lag that all log directories have because of unserved clients.
func (s *service) clientLag() time.Duration { return max(s.writes.lag(), s.reads.lag(), s.large.lag()) }

// dirReads is the evidence about the reads in one directory.
type dirReads struct {
	cold, calls progress
	counted     time.Time
}

func (r *dirReads) lag() time.Duration { return max(r.cold.lag(), r.calls.lag()) }

// countReads takes a directory's sample.
func (m *Machine) countReads(now time.Time, r *dirReads, s Sample) {
	elapsed := min(now.Sub(r.counted), round) // the rest was a pause of the process
	r.counted = now
	r.cold.add(s.ColdReads, elapsed)
	r.calls.add(s.Calls, elapsed)
	if s.ColdReads.Waiting+s.Calls.Waiting > 0 {
		m.at(now.Add(round))
	}
}

// holdsUpClients reports whether the directory's writes or reads hang.
func (d *dir) holdsUpClients() bool {
	return max(d.hung, d.reads.cold.unserved, d.reads.calls.unserved) >= round
}

// judgeClients gives the verdicts on this broker's service.
func (m *Machine) judgeClients(now time.Time, c Clients) {
	elapsed := min(now.Sub(m.counted), round) // the rest was a pause of the process
	if slices.ContainsFunc(m.dirs, (*dir).holdsUpClients) {
		elapsed = 0 // that directory gets its own verdict, which spares the others
	}
	m.counted = now
	m.writes.add(c.Writes, elapsed)
	m.reads.add(c.Reads, elapsed)
	m.large.add(c.Large, elapsed)
	if c.Writes.Waiting+c.Reads.Waiting+c.Large.Waiting > 0 {
		m.at(now.Add(round))
	}
	stuck := m.clientLag() >= stuckAfter
	switch {
	case stuck && !m.stuck:
		m.say(ClientsStuck, "stuckFor", m.clientLag().Round(time.Second), "waitingWrites", c.Writes.Waiting, "waitingReads", c.Reads.Waiting,
			"waitingForMemory", c.Large.Waiting)
	case !stuck && m.stuck:
		m.say(ClientsServed)
	}
	m.stuck = stuck
}
