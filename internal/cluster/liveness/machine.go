package liveness

import (
	"cmp"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

const (
	// overdue is when pings begin. Idle nodes fetch every 500 ms, so they send none.
	overdue = 600 * time.Millisecond
	// step is the interval of ticks while something is overdue, and of pings at first.
	step = 100 * time.Millisecond
	// reconnect is how long a node with no connection left has to answer a ping. Its address may
	// have vanished with its container, and then nothing refuses. The value is a guess.
	reconnect = 200 * time.Millisecond
	// pause is how late a tick must be to show that this process didn't run. It is a guess.
	pause = 250 * time.Millisecond
	// refusal is how long an address must refuse connections. A proxy restarts in half of that.
	refusal = time.Second
	// recent is how long an unused or closed connection means something. It is more than two of
	// Kafka's heartbeat intervals.
	recent = 5 * time.Second
	// newFollower is the additional time for a follower's first fetch. It may have to create many
	// logs first. The value is a guess.
	newFollower = 3 * time.Second
)

// Machine is one node's view of the others. It is not safe for concurrent use.
type Machine struct {
	self Broker // has no silence unless this node is a registered broker
	// controller is the last known active controller. It stays during an election.
	controller kafka.BrokerID
	active     bool // this node is the active controller
	voters     []kafka.BrokerID
	brokers    []Broker
	links      []*link // in ascending order of their ids
	backers    []*link

	deadline time.Time
	lastSign time.Time // from any other node, or the end of a pause
	// awake is the end of this node's last pause or isolation. fresh is the same, or a later change
	// of the controller. A ping from before that proves nothing.
	awake, fresh time.Time

	lease
	disks
	service
	unlisted []kafka.BrokerID
	// What Ready has returned last.
	report      report
	suspects    []Suspect
	followers   Followers
	followersAt time.Time

	ready Ready
}

// New returns the Machine of a process that knows no other nodes yet.
func New(id kafka.BrokerID, incarnation kafka.UUID, now time.Time) *Machine {
	return &Machine{self: Broker{ID: id, Incarnation: incarnation, Epoch: -1, Fenced: true}, controller: kafka.NoBroker, deadline: now, lastSign: now, awake: now, fresh: now}
}

// Epoch returns the broker epoch of this node in the metadata, or -1.
func (m *Machine) Epoch() kafka.BrokerEpoch { return m.self.Epoch }

// Deadline returns the time of the next Tick. Any other call may make it earlier.
func (m *Machine) Deadline() time.Time { return m.deadline }

// Ready returns the work to do. Each piece of work is returned once.
func (m *Machine) Ready() Ready {
	r := m.ready
	m.ready = Ready{}
	return r
}

// HiddenBrokers returns the neighbors that this broker misses and that lead nothing. Clients have
// no use for them, and some keep waiting for a broker as long as it is listed. The result is
// immutable.
func (m *Machine) HiddenBrokers() []kafka.BrokerID { return m.unlisted }

// SetBrokers sets the registered brokers, as returned by Topology.Apply.
func (m *Machine) SetBrokers(now time.Time, brokers []Broker) {
	// A registration with this node's id may be that of an earlier process.
	m.brokers = slices.DeleteFunc(slices.Clone(brokers), func(b Broker) bool { return b.ID == m.self.ID && b.Incarnation != m.self.Incarnation })
	m.assign(now)
}

// SetVoters sets the voters of the quorum.
func (m *Machine) SetVoters(now time.Time, voters []kafka.BrokerID) {
	if !slices.Equal(voters, m.voters) {
		m.voters = voters
		m.assign(now)
	}
}

// SetController sets the quorum's leader, which is NoBroker during an election. active is set if
// this node is the active controller. After it has resigned, it is still the leader of that epoch.
func (m *Machine) SetController(now time.Time, leader kafka.BrokerID, active bool) {
	if active || (leader != kafka.NoBroker && leader != m.controller) {
		// The same trouble may have cut this node off from the controller and from its neighbors.
		m.controller = leader
		m.forgetFailures(now)
	}
	m.active = active
	m.assign(now)
}

// assign gives each other node its link and its role.
func (m *Machine) assign(now time.Time) {
	m.at(now)
	m.self = Broker{ID: m.self.ID, Incarnation: m.self.Incarnation, Epoch: -1, Fenced: true}
	known := map[kafka.BrokerID]Broker{}
	ids := append([]kafka.BrokerID{m.controller}, m.voters...)
	for _, b := range m.brokers {
		known[b.ID], ids = b, append(ids, b.ID)
		if b.ID == m.self.ID {
			m.self = b
		}
	}
	slices.Sort(ids)
	var links, backers []*link
	for _, id := range slices.Compact(ids) {
		if id == m.self.ID || id < 0 {
			continue
		}
		b, registered := known[id]
		b.ID = id
		l := m.link(id)
		if l == nil {
			l = new(link)
		} else if l.Epoch != b.Epoch {
			*l = link{conns: l.conns, pinging: l.pinging, contact: l.contact, renewed: l.renewed} // another process
		}
		l.Broker = b
		serving := registered && !b.Fenced && !m.self.Fenced
		l.become(now, role{
			leader: serving && m.self.follows(id), follower: serving && b.follows(m.self.ID),
			backer: id == m.controller || (m.active && slices.Contains(m.voters, id)), governed: m.active && registered,
		})
		links = append(links, l)
		if l.backer {
			backers = append(backers, l)
		}
	}
	m.links, m.backers = links, backers
}

// become changes the role. A node had no reason to send anything in a role that it didn't have.
func (l *link) become(now time.Time, r role) {
	if l.role == (role{}) && r != l.role {
		l.against, l.disconnected = against{}, false
		l.heard = later(l.heard, now.Add(-overdue)) // brokers contact a new controller at once
	}
	if r.governed && !l.governed {
		l.report.missed = nil // they may be old; the number stays, to refuse overtaken heartbeats
		if now.Sub(l.closed) > recent {
			l.closed = time.Time{}
		}
	}
	if r.neighbor() && !l.neighbor() {
		l.heard = now
	}
	if r.leader && !l.leader {
		l.answered = now
	}
	if r.follower && !l.follower {
		l.fetched = now.Add(newFollower)
	}
	l.role = r
}

func (m *Machine) link(id kafka.BrokerID) *link {
	if i, ok := slices.BinarySearchFunc(m.links, id, func(l *link, id kafka.BrokerID) int { return cmp.Compare(l.ID, id) }); ok {
		return m.links[i]
	}
	return nil
}

// Step applies one event. It allocates nothing for a sign of life on a known connection.
func (m *Machine) Step(now time.Time, e Event) {
	l := m.link(e.Node)
	switch e.Kind {
	case Tick:
		m.tick(now, e.Samples, e.Clients)
	case Closed:
		for _, l := range m.links {
			before := len(l.conns)
			l.conns = slices.DeleteFunc(l.conns, func(c conn) bool { return c.id == e.Conn })
			if len(l.conns) < before {
				l.lose(now)
				m.at(now)
			}
		}
	case Disconnected:
		if l != nil {
			l.lose(now)
			m.at(now)
		}
	case PingUnclear, PingRefused, PingHungUp:
		if l != nil {
			m.pingFailed(now, l, &e)
		}
	default:
		m.sign(now, l, &e)
	}
}

func (m *Machine) pingFailed(now time.Time, l *link, e *Event) {
	l.pinging = false
	m.at(now)
	switch {
	case e.Sent.Before(m.fresh) || e.Sent.Before(l.heard):
	case e.Kind == PingUnclear:
		l.failures = failures{}
	case e.Kind == PingRefused:
		l.failures = failures{cmp.Or(l.failed, now), cmp.Or(l.refused, now), now}
	default:
		l.failures = failures{failed: cmp.Or(l.failed, now)}
	}
}

// sign handles a sign of life. l is nil if the node is unknown.
func (m *Machine) sign(now time.Time, l *link, e *Event) {
	if e.Node == m.self.ID {
		return
	}
	if m.alone(now) {
		m.wake(now)
	}
	m.lastSign = now
	if l == nil || ((e.Kind == Heartbeat || e.Kind == ReplicaFetch) && e.Epoch >= 0 && e.Epoch < l.Epoch) {
		return
	}
	// A new process uses the quorum before it registers, so that traffic doesn't identify one.
	identifies := e.Kind != MetadataFetch && e.Kind != MetadataAnswered && e.Kind != QuorumAnswered
	if l.judged() || (l.disconnected && identifies) {
		m.at(now)
	}
	l.disconnected = l.disconnected && !identifies
	if !l.disconnected && (l.absent || l.ended) {
		l.absent, l.ended = false, false
		m.say(BrokerReturned, "broker", l.ID)
	}
	l.heard, l.against = now, against{}
	m.learn(now, e.Disks)
	switch e.Kind {
	case Heartbeat:
		l.use(now, e.Conn, identifies)
		r := decodeReport(e.Report)
		restoresFindings := r.number == l.report.number && len(r.missed) > len(l.report.missed)
		if r.number > l.report.number || restoresFindings {
			l.report = r
			m.at(now)
		}
	case MetadataFetch:
		l.use(now, e.Conn, identifies)
		if l.backer && m.active {
			m.renew(now, l, l.polled) // a voter sends a fetch after the response to its last one
		}
		l.polled = now
	case ReplicaFetch:
		l.use(now, e.Conn, identifies)
		l.fetched = now
	case LeaderAnswered:
		l.answered = now
	case MetadataAnswered:
		m.renew(now, l, e.Sent)
	case PingAnswered:
		l.pinging, l.answered = false, now
		m.renew(now, l, e.Sent)
		m.at(now)
	}
}

// alone reports whether this node hears from nobody. Then the fault is probably its own. With only
// one other node, there is no way to tell.
func (m *Machine) alone(now time.Time) bool {
	quiet, others := now.Sub(m.lastSign) >= overdue, 0
	var closed time.Time
	for _, l := range m.links {
		if !l.neighbor() && !l.backer && (!l.governed || l.Fenced) {
			continue
		}
		if !quiet && l.closed.IsZero() {
			return false
		}
		others, closed = others+1, later(closed, l.closed)
	}
	return others > 1 && (quiet || !m.lastSign.After(closed))
}

// wake ends a pause or an isolation of this node. The others get time to show that they are alive.
func (m *Machine) wake(now time.Time) {
	m.awake, m.lastSign = now, now
	m.beginGrace(now)
	m.forgetFailures(now)
}

func (m *Machine) forgetFailures(now time.Time) {
	m.fresh = now
	for _, l := range m.links {
		l.failures, l.pinged = failures{}, time.Time{}
	}
	m.at(now)
}

// at sets the deadline to t if t is earlier.
func (m *Machine) at(t time.Time) {
	if t.Before(m.deadline) {
		m.deadline = t
	}
}

// passed reports whether t has come. If not, it makes sure that a Tick happens then.
func (m *Machine) passed(now, t time.Time) bool {
	if now.Before(t) {
		m.at(t)
		return false
	}
	return true
}

func (m *Machine) say(k VerdictKind, evidence ...any) {
	m.ready.Verdicts = append(m.ready.Verdicts, Verdict{k, evidence})
}

func since(now, t time.Time) time.Duration { return now.Sub(t).Round(time.Millisecond) }

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
