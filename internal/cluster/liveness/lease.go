package liveness

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// A leader that is cut off must stop acknowledging writes before it is replaced. It is not enough
// that it has just received something: that may have waited in a socket during a long pause. So it
// counts from the time at which it sent a request that was answered. The other node has heard it
// since then, and won't miss it before its silence has passed.
//
// The metadata fetches prove that for the controller. Only if they are overdue does the leader ping
// its followers.

const forever = 100 * 365 * 24 * time.Hour

// lease is the part of a Machine that knows whether this broker may have been replaced.
type lease struct {
	began bool // there has been a contact
	// doubt is the end of the time after a lapse in which the news of a replacement may be on its
	// way.
	doubt    time.Time
	isolated bool // the verdict Isolated stands
}

// holds reports whether a node can't be missing this broker.
func (m *Machine) holds(now time.Time, l *link) bool {
	return now.Before(l.contact.Add(m.self.Silence))
}

func (m *Machine) lapsed(now time.Time) bool {
	return m.began && m.self.Silence > 0 && !slices.ContainsFunc(m.links, func(l *link) bool { return m.holds(now, l) })
}

// renew records that a node has heard from this one at or after t.
func (m *Machine) renew(now time.Time, l *link, t time.Time) {
	if !m.holds(now, l) && m.lapsed(now) {
		m.doubt = now.Add(m.self.Silence)
	}
	l.contact, l.renewed, m.began = later(l.contact, t), now, true
	if m.isolated {
		m.at(now)
	}
}

// sole reports whether no other node could become the controller.
func (m *Machine) sole() bool { return m.active && len(m.backers) == 0 }

// backed reports whether the controller can't be missing this broker.
func (m *Machine) backed(now time.Time) bool {
	return m.sole() || slices.ContainsFunc(m.backers, func(l *link) bool { return m.holds(now, l) })
}

// unbacked reports whether the next proof from the controller is overdue, or may come too
// late. On an idle quorum, a proof is a second old when the next one arrives, which is too old for
// the shortest silences.
func (m *Machine) unbacked(now time.Time) bool {
	if m.sole() || !slices.ContainsFunc(m.links, func(l *link) bool { return l.follower }) {
		return false
	}
	var contact, renewed time.Time
	for _, l := range m.backers {
		contact, renewed = later(contact, l.contact), later(renewed, l.renewed)
	}
	return m.late(now, renewed) || m.passed(now, contact.Add(m.self.Silence-step))
}

// SafeUntil returns a time before which Replaceable is false, unless the Machine gets an event.
func (m *Machine) SafeUntil(now time.Time) (until time.Time) {
	if m.self.Silence == 0 || m.sole() {
		return now.Add(forever)
	}
	if now.Before(m.doubt) {
		return now
	}
	until = now
	for _, l := range m.backers {
		until = later(until, l.contact.Add(m.self.Silence))
	}
	return until
}

// Replaceable reports whether the controller may have given a partition of this broker to another
// leader. That takes as many witnesses in its ISR as must remain there.
func (m *Machine) Replaceable(now time.Time, isr []kafka.BrokerID, remain int) bool {
	if now.Before(m.SafeUntil(now)) {
		return false
	}
	for _, id := range isr {
		if l := m.link(id); l != nil && l.Silence > 0 && (now.Before(m.doubt) || !m.holds(now, l)) {
			remain--
		}
	}
	return remain <= 0
}

// judgeSelf tells the operator when this broker is cut off, and when that is over.
func (m *Machine) judgeSelf(now time.Time, alone bool) {
	switch lapsed := m.lapsed(now); {
	case lapsed && alone && !m.isolated && !m.self.Fenced && !m.sole():
		m.isolated = true
		m.say(Isolated, "silentFor", since(now, m.lastSign))
	case !lapsed && m.isolated:
		m.isolated = false
		m.say(Reconnected)
	}
}
