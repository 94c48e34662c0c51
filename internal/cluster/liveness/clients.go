package liveness

// This file finds out whether this broker still serves its clients. Pings and heartbeats don't wait
// behind clients, so no other node can tell.
//
// An overloaded broker finishes requests all the time. One that has requests under way, and
// finishes none for a long time, is stuck. It then describes its log directories as slow, with that
// time as their lag. So the rules for disks apply: its leaders move only to brokers that do far
// better, they return when it has proved itself, and they don't move in circles.

import (
	"slices"
	"time"
)

// stuckAfter is the default of request.timeout.ms. Clients have given up by then.
const stuckAfter = 30 * time.Second

// Clients counts the requests of clients at a Tick. The kinds are separate, because consumers go on
// polling while all writes hang.
type Clients struct{ Writes, Reads Requests }

// Requests counts the requests that wait for their handler or are in it, and those that have left
// it. A wait for records or for replicas comes after that.
type Requests struct{ Waiting, Ended uint64 }

// service is the part of a Machine that knows about clients.
type service struct {
	writes, reads progress
	counted       time.Time
	stuck         bool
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

// clientLag returns the lag that the log directories have because of unserved clients. It begins
// early enough that a broker doesn't take over from one that got stuck shortly before itself.
func (s *service) clientLag() time.Duration {
	if unserved := max(s.writes.unserved, s.reads.unserved); unserved >= stuckAfter/farSlower {
		return unserved
	}
	return 0
}

// judgeClients gives the verdicts on this broker's service.
func (m *Machine) judgeClients(now time.Time, c Clients) {
	elapsed := min(now.Sub(m.counted), round) // the rest was a pause of the process
	if slices.ContainsFunc(m.dirs, func(d *dir) bool { return d.hung >= round }) {
		elapsed = 0 // that directory gets its own verdict, which spares the others
	}
	m.counted = now
	m.writes.add(c.Writes, elapsed)
	m.reads.add(c.Reads, elapsed)
	if c.Writes.Waiting+c.Reads.Waiting > 0 {
		m.at(now.Add(round))
	}
	stuck := m.clientLag() >= stuckAfter
	switch {
	case stuck && !m.stuck:
		m.say(ClientsStuck, "stuckFor", m.clientLag().Round(time.Second), "waitingWrites", c.Writes.Waiting, "waitingReads", c.Reads.Waiting)
	case !stuck && m.stuck:
		m.say(ClientsServed)
	}
	m.stuck = stuck
}
