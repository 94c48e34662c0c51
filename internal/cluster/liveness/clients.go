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

	"github.com/highwater/highwater/internal/vfs/dirhealth"
)

// Clients counts the requests of clients at a Tick. The kinds are separate, because consumers go on
// polling while all writes hang. A request counts as waiting before its handler and in it. A wait
// for records or for replicas comes after that.
type Clients struct {
	Writes, Reads dirhealth.Count
	// Large counts the requests that wait for memory which handlers hold. Small ones need none.
	Large dirhealth.Count
}

// service is the part of a Machine that knows about clients.
type service struct {
	writes, reads, large dirhealth.Progress
	counted              time.Time
	stuck                bool
}

// lagOf returns the lag that other brokers learn of a hang. It begins early enough that a broker
// doesn't take over from one that got stuck shortly before itself.
func lagOf(hangsFor time.Duration) time.Duration {
	if hangsFor >= dirhealth.StuckAfter/farSlower {
		return hangsFor
	}
	return 0
}

// clientLag returns the lag that all log directories have because of unserved clients.
func (s *service) clientLag() time.Duration {
	return lagOf(max(s.writes.HangsFor(), s.reads.HangsFor(), s.large.HangsFor()))
}

// judgeClients gives the verdicts on this broker's service.
func (m *Machine) judgeClients(now time.Time, c Clients) {
	elapsed := min(now.Sub(m.counted), dirhealth.LookEvery)
	if slices.ContainsFunc(m.dirs, func(d *dir) bool { return d.state.HoldsUpClients() }) {
		elapsed = 0 // that directory gets its own verdict, which spares the others
	}
	m.counted = now
	m.writes.Look(c.Writes, elapsed)
	m.reads.Look(c.Reads, elapsed)
	m.large.Look(c.Large, elapsed)
	if c.Writes.Waiting+c.Reads.Waiting+c.Large.Waiting > 0 {
		m.at(now.Add(dirhealth.LookEvery))
	}
	stuck := m.clientLag() >= dirhealth.StuckAfter
	switch {
	case stuck && !m.stuck:
		m.say(ClientsStuck, "stuckFor", m.clientLag().Round(time.Second), "waitingWrites", c.Writes.Waiting, "waitingReads", c.Reads.Waiting,
			"waitingForMemory", c.Large.Waiting)
	case !stuck && m.stuck:
		m.say(ClientsServed)
	}
	m.stuck = stuck
}
