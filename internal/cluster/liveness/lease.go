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
	contact time.Time // the latest of all links; a closed connection doesn't clear it
	// graceEnd is the end of the time after a lapse in which the news of a replacement may be on
	// its way.
	graceEnd time.Time
	isolated bool // the verdict Isolated stands
}

// holds reports whether a node can't be missing this broker.
func (m *Machine) holds(now time.Time, l *link) bool {
	return now.Before(l.contact.Add(m.self.Silence))
}

func (m *Machine) lapsed(now time.Time) bool {
	return !m.contact.IsZero() && m.self.Silence > 0 && !slices.ContainsFunc(m.links, func(l *link) bool { return m.holds(now, l) })
}

// renew records that a node has heard from this one at or after t.
func (m *Machine) renew(now time.Time, l *link, t time.Time) {
	if !now.Before(m.contact.Add(m.self.Silence)) {
		m.beginGrace(now)
	}
	l.contact, l.renewed, m.contact = later(l.contact, t), now, later(m.contact, t)
	if m.isolated {
		m.at(now)
	}
}

// beginGrace must be called when this node is in touch again after a time without that.
func (m *Machine) beginGrace(now time.Time) {
	if m.lapsed(now) {
		m.graceEnd = now.Add(m.self.Silence)
	}
}

// sole reports whether no other node could become the controller.
func (m *Machine) sole() bool { return m.active && len(m.backers) == 0 }

// backed reports whether the controller can't be missing this broker.
func (m *Machine) backed(now time.Time) bool {
	return m.sole() || slices.ContainsFunc(m.backers, func(l *link) bool { return m.holds(now, l) })
}

// unbacked reports whether the next proof from the controller is overdue, or may come too late. On
// an idle quorum, a proof is a second old when the next one arrives, which is too old for the
// shortest silences.
func (m *Machine) unbacked(now time.Time) bool {
	if m.sole() || !m.leads() {
		return false
	}
	var contact, renewed time.Time
	for _, l := range m.backers {
		contact, renewed = later(contact, l.contact), later(renewed, l.renewed)
	}
	return m.late(now, renewed) || m.expiring(now, contact)
}

// expiring reports whether a proof of contact is about to be too old.
func (m *Machine) expiring(now, contact time.Time) bool {
	return m.passed(now, contact.Add(m.self.Silence-step))
}

// SafeUntil returns a time before which Replaceable is false, unless the Machine gets an event.
func (m *Machine) SafeUntil(now time.Time) (until time.Time) {
	if m.self.Silence == 0 || m.sole() {
		return now.Add(forever)
	}
	if now.Before(m.graceEnd) {
		return now
	}
	until = now
	for _, l := range m.backers {
		until = later(until, l.contact.Add(m.self.Silence))
	}
	return until
}

// Partition is a partition that this broker leads. It is implemented by *replication.Leader.
type Partition interface {
	// MaximalISR includes the members that the controller may have added already.
	MaximalISR() []kafka.BrokerID
	SafeISR() int
	// FetchedAt returns the time of a follower's last fetch of this partition.
	FetchedAt(kafka.BrokerID) time.Time
}

// Replaceable reports whether the controller may have given a partition to another leader. That
// takes as many witnesses in its ISR as must remain there. A follower that answers pings but no
// longer fetches may have been one, and follow the successor now.
func (m *Machine) Replaceable(now time.Time, p Partition) bool {
	if now.Before(m.SafeUntil(now)) {
		return false
	}
	witnesses := 0
	for _, id := range p.MaximalISR() {
		if l := m.link(id); l != nil && l.Silence > 0 && (now.Before(m.graceEnd) || !m.holds(now, l) || now.Sub(p.FetchedAt(id)) >= m.self.Silence) {
			witnesses++
		}
	}
	return witnesses >= p.SafeISR()
}

// judgeSelf gives the verdict that this leader is cut off, and that this is over.
func (m *Machine) judgeSelf(now time.Time) {
	switch {
	case m.isolated:
		m.isolated = m.lapsed(now)
		if !m.isolated {
			m.say(Reconnected)
		}
	case m.leads() && !m.sole() && m.passed(now, m.contact.Add(m.self.Silence)) && m.lapsed(now):
		m.isolated = true
		m.say(Isolated, "for", since(now, m.contact))
	}
}

func (m *Machine) leads() bool {
	return slices.ContainsFunc(m.links, func(l *link) bool { return l.follower })
}
