package liveness

import (
	"slices"
	"time"
)

// link is the evidence about one other node. A zero time means that nothing of that kind has
// happened.
type link struct {
	Broker // only has the ID if the node is not a broker
	role

	heard    time.Time // its last sign of life
	fetched  time.Time // its last replica fetch or ping
	answered time.Time // its last response to a replica fetch or ping
	polled   time.Time // its last metadata fetch
	conns    []conn    // its open connections to this node

	// contact is a time at or after which it has heard from this node. renewed is when this node
	// learned that.
	contact, renewed time.Time

	pinging bool
	pinged  time.Time

	against
	// disconnected is Suspect.Disconnected. Unlike against, it outlasts signs that may come from
	// the next process.
	disconnected bool

	disks     description // its newest one; without directories once that has expired
	described uint32      // the number of this broker's description at the last ping

	report  report  // from its heartbeats
	finding finding // of this broker, at the last Tick
	// The verdicts that stand.
	absent, ended, silentFollower, lostFollower bool
}

// role says why a node is watched.
type role struct {
	leader, follower bool // of a partition of this broker; both brokers are unfenced
	backer           bool // it is the active controller, or a voter while this node is
	governed         bool // it is a broker, and this node is the active controller
}

func (r role) neighbor() bool { return r.leader || r.follower }

// against is the evidence that every sign of life cancels.
type against struct {
	closed time.Time // when its last connection closed
	failures
}

// failures describes the latest pings, if they have failed.
type failures struct {
	failed time.Time // the first of them
	// The latest ones were all refused, from refused until stillRefused.
	refused, stillRefused time.Time
}

// conn is an incoming connection.
type conn struct {
	id         string
	used       time.Time
	identifies bool // its requests have a broker epoch, or need a registration
}

func (l *link) use(now time.Time, id string, identifies bool) {
	i := slices.IndexFunc(l.conns, func(c conn) bool { return c.id == id })
	if i < 0 {
		l.conns = slices.DeleteFunc(l.conns, func(c conn) bool { return now.Sub(c.used) >= recent })
		i, l.conns = len(l.conns), append(l.conns, conn{id: id})
	}
	l.conns[i].used, l.conns[i].identifies = now, identifies
}

// connected reports whether the node has a connection in use. One that was given up during a
// network failure can look open for minutes.
func (l *link) connected(now time.Time, identifying bool) bool {
	return slices.ContainsFunc(l.conns, func(c conn) bool { return now.Sub(c.used) < recent && (c.identifies || !identifying) })
}

// lose handles the end of a connection in either direction.
func (l *link) lose(now time.Time) {
	l.disconnected = l.disconnected || !l.connected(now, true)
	if !l.connected(now, false) && l.closed.IsZero() {
		l.closed, l.pinged = now, time.Time{}
		l.contact, l.renewed = time.Time{}, time.Time{} // it may not wait for the silence now
	}
}

func (l *link) gone(now time.Time) bool { return !l.failed.IsZero() && !l.connected(now, false) }

// refuses reports whether the node is gone, and nothing has listened on its address for so long
// that a proxy would have restarted.
func (l *link) refuses(now time.Time) bool {
	return l.gone(now) && l.stillRefused.Sub(l.refused) >= refusal
}

// judged reports whether a sign of life could change a verdict or a report.
func (l *link) judged() bool {
	return l.finding != present || l.absent || l.ended || l.silentFollower || l.lostFollower
}
