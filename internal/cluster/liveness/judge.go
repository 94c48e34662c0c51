package liveness

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// tick sends the pings that are due, and draws all conclusions.
func (m *Machine) tick(now time.Time, samples []Sample, clients Clients) {
	if now.Sub(m.deadline) > pause {
		m.wake(now) // signs of life may be waiting in the sockets
	}
	m.deadline = now.Add(forever)
	m.judgeClients(now, clients)
	m.expireDisks(now)
	m.judgeDisks(now, samples)
	m.judgeOffice(now)
	alone, unbacked := m.alone(now), m.unbacked(now)
	for _, l := range m.links {
		m.ping(now, l, unbacked)
	}
	m.judgeNeighbors(now, alone)
	m.judgeFollowers(now, alone)
	m.judgeBrokers(now, alone)
	m.judgeSelf(now)
}

// late reports whether traffic that was last seen at t is overdue. Ticks are frequent then, so that
// no pause of this node goes unnoticed.
func (m *Machine) late(now, t time.Time) bool {
	if !m.passed(now, t.Add(overdue)) {
		return false
	}
	m.at(now.Add(step))
	return true
}

// silent reports whether a broker's silence has passed since t, with enough of it after wake.
func (m *Machine) silent(now time.Time, l *link, t time.Time) bool {
	return l.Silence > 0 && m.late(now, t) && m.passed(now, later(t, m.awake.Add(-overdue)).Add(l.Silence))
}

func (m *Machine) ping(now time.Time, l *link, unbacked bool) {
	if !m.needsPing(now, l, unbacked) || l.pinging {
		return
	}
	interval := step
	if !l.failed.IsZero() && now.Sub(l.failed) > 2*refusal {
		interval = overdue // the verdicts are in
	}
	if m.passed(now, l.pinged.Add(interval)) {
		l.pinging, l.pinged, l.described = true, now, m.own.number
		m.ready.Ping = append(m.ready.Ping, l.ID)
	}
}

func (m *Machine) needsPing(now time.Time, l *link, unbacked bool) bool {
	switch {
	case m.untold(l):
		return true
	case l.neighbor() && (!l.closed.IsZero() || (l.Silence > 0 && m.late(now, l.heard))):
		return true
	case l.leader && l.Silence > 0 && m.late(now, l.answered):
		return true // the fetcher may be busy or throttled, but the leader must hear from this node
	case l.follower && l.Silence > 0 && unbacked && (m.passed(now, l.renewed.Add(overdue)) || m.expiring(now, l.contact)):
		return true
	}
	// The controller wants to know whether the address refuses connections.
	return l.governed && !l.ended && !l.closed.IsZero() && now.Sub(l.closed) < recent
}

// judgeNeighbors updates this broker's report.
func (m *Machine) judgeNeighbors(now time.Time, alone bool) {
	var missed []accusation
	var unlisted []kafka.BrokerID
	for _, l := range m.links {
		switch l.finding = present; {
		case !l.neighbor() || alone:
			continue
		case l.refuses(now):
			l.finding = refuses
		case l.gone(now) || (!l.closed.IsZero() && m.passed(now, later(l.closed, m.fresh).Add(reconnect))):
			l.finding = gone
		case m.silent(now, l, l.heard):
			l.finding = silent
		default:
			continue
		}
		missed = append(missed, accusation{l.ID, l.Epoch, l.finding})
		if !l.follows(l.ID) {
			unlisted = append(unlisted, l.ID)
		}
	}
	m.unlisted = unlisted
	if !slices.Equal(missed, m.report.missed) {
		m.report = report{m.report.number + 1, missed}
		m.ready.Report = m.report.encode()
	}
}

// judgeFollowers finds the followers that this broker shouldn't wait for. Only their own requests
// count here: a follower that can't reach its leader copies nothing, however alive it is.
func (m *Machine) judgeFollowers(now time.Time, alone bool) {
	var f Followers
	last, followers := m.lastFetch()
	for _, l := range m.links {
		silent := l.follower && !alone && m.silent(now, l, l.fetched)
		// Without news from the controller, this broker may not be its leader any more.
		silent = silent && (l.silentFollower || now.Before(m.SafeUntil(now)))
		// This one removes nobody from an ISR, so it also holds if all other nodes have ended.
		lost := l.follower && l.refuses(now) && !m.backed(now)
		switch {
		case lost && !l.lostFollower:
			m.say(FollowerLost, "follower", l.ID, "refusedFor", since(now, l.refused))
		case silent && !l.silentFollower:
			m.say(FollowerSilent, "follower", l.ID, "silentFor", since(now, l.fetched))
		case (l.silentFollower || l.lostFollower) && l.follower && now.Sub(l.fetched) < overdue:
			m.say(FollowerReturned, "follower", l.ID)
		}
		// Followers that have lost this broker together fall silent one after the other.
		together := now.Sub(last) >= overdue || last.Sub(l.fetched) < overdue
		unreaching := silent && together && now.Sub(l.answered) < l.Silence && l.answered.After(last)
		if unreaching {
			f.NotFetching, f.Since = append(f.NotFetching, l.ID), last
		}
		l.silentFollower = silent
		if silent && (!unreaching || followers == 1) {
			f.Silent = append(f.Silent, l.ID)
		}
		l.lostFollower = lost
		if lost {
			f.Lost = append(f.Lost, l.ID)
		}
	}
	if len(f.NotFetching) > 1 && len(m.followers.NotFetching) < 2 {
		m.say(Unreachable, "followers", f.NotFetching, "silentFor", since(now, last))
	}
	changed := !slices.Equal(f.Silent, m.followers.Silent) || !slices.Equal(f.Lost, m.followers.Lost) || !slices.Equal(f.NotFetching, m.followers.NotFetching)
	if changed || (len(f.Silent)+len(f.NotFetching) > 0 && m.passed(now, m.followersAt.Add(overdue))) {
		m.followers, m.followersAt = f, now
		m.ready.Followers = new(f)
	}
}

// lastFetch returns when a follower has last reached this broker, and the number of followers.
func (m *Machine) lastFetch() (last time.Time, followers int) {
	for _, l := range m.links {
		if l.follower {
			last, followers = later(last, l.fetched), followers+1
		}
	}
	return last, followers
}

// judgeBrokers gives the active controller's verdicts.
func (m *Machine) judgeBrokers(now time.Time, alone bool) {
	var suspects []Suspect
	for _, l := range m.links {
		if l.Fenced || !l.governed {
			l.absent = false
		}
		if !l.governed {
			l.ended = false
			continue
		}
		s := Suspect{ID: l.ID, Epoch: l.Epoch, Disconnected: l.disconnected}
		if !alone {
			s.Witnesses = m.judgeBroker(now, l)
		}
		s.Absent, s.Ended = l.absent, l.ended
		if s.Disconnected || s.Absent || s.Ended {
			suspects = append(suspects, s)
		}
	}
	if m.compareDisks(now) || !slices.EqualFunc(suspects, m.suspects, func(a, b Suspect) bool {
		return a.ID == b.ID && a.Epoch == b.Epoch && a.Disconnected == b.Disconnected && a.Absent == b.Absent && a.Ended == b.Ended && slices.Equal(a.Witnesses, b.Witnesses)
	}) {
		m.suspects = suspects
		m.ready.Suspects = &Suspects{now, suspects, m.compared}
	}
}

// judgeBroker returns the witnesses if the broker is absent. A verdict stands until the broker
// shows a sign of life, although its neighbors change when its leaders move.
func (m *Machine) judgeBroker(now time.Time, l *link) []kafka.BrokerID {
	quiet := !l.Fenced && m.silent(now, l, l.heard)
	if !quiet && l.connected(now, false) {
		return nil
	}
	witnesses, least, most := m.askNeighbors(now, l)
	if least == present {
		return nil
	}
	switch {
	case l.absent || l.Fenced || witnesses == nil:
	case least >= gone && !l.connected(now, false):
		l.absent = true
		m.say(BrokerDisconnected, "broker", l.ID, "brokerEpoch", l.Epoch, "witnesses", witnesses)
	case quiet:
		l.absent = true
		m.say(BrokerSilent, "broker", l.ID, "brokerEpoch", l.Epoch, "silentFor", since(now, l.heard), "witnesses", witnesses)
	}
	// A new controller may never have had a connection from the broker. That is as good as a closed
	// one, except with Kafka's brokers, which may need seconds to find it.
	closed := !l.closed.IsZero() || (l.Silence > 0 && len(l.conns) == 0)
	refused := most == refuses || (l.refuses(now) && !l.closed.IsZero() && (witnesses != nil || m.needsNoWitness(now, l)))
	if from := later(l.closed, m.fresh); !l.ended && closed && refused && m.passed(now, from.Add(refusal)) {
		l.ended = true
		m.say(BrokerEnded, "broker", l.ID, "brokerEpoch", l.Epoch, "closedFor", since(now, from), "refusedHere", l.refuses(now), "witnesses", witnesses)
	}
	if !l.absent {
		return nil
	}
	return witnesses
}

// needsNoWitness reports whether the controller may trust its own evidence alone. It may not if it
// has also lost the broker's neighbors or all other brokers. They may be behind the same firewall.
func (m *Machine) needsNoWitness(now time.Time, l *link) bool {
	others, heard := false, false
	for _, w := range m.links {
		if w == l || !w.governed || w.Fenced {
			continue
		}
		if l.witnessedBy(&w.Broker) {
			return false
		}
		others, heard = true, heard || m.hears(now, w)
	}
	return heard || !others
}

func (m *Machine) hears(now time.Time, l *link) bool {
	return l.closed.IsZero() && !m.silent(now, l, l.heard)
}

// askNeighbors returns the neighbors that miss a broker, and their weakest and strongest finding.
// least is present if one doesn't miss it. Only those that reach this controller have a say.
func (m *Machine) askNeighbors(now time.Time, l *link) (witnesses []kafka.BrokerID, least, most finding) {
	least = refuses
	for i := range m.brokers {
		b := &m.brokers[i]
		if !l.witnessedBy(b) {
			continue
		}
		f := l.finding
		if b.ID != m.self.ID {
			w := m.link(b.ID)
			if !m.hears(now, w) {
				continue
			}
			f = w.report.on(&l.Broker)
		}
		if f == present {
			return nil, present, present
		}
		witnesses, least, most = append(witnesses, b.ID), min(least, f), max(most, f)
	}
	return witnesses, least, most
}
