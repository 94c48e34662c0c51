package controller

import (
	"math"
	"time"

	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// heartbeats tracks the heartbeats that this controller has received from each broker. This state
// is not in the log, so a new controller measures every session from its own start.
type heartbeats struct {
	brokers map[kafka.BrokerID]*heartbeatState
	timeout time.Duration // of a session
	// startsUntil is set for a session after any broker has begun to start. Others may follow.
	startsUntil time.Time
}

// heartbeatState is the state of one broker.
type heartbeatState struct {
	// last is when the broker's latest heartbeat arrived. If the broker was unfenced when this
	// controller became active, last is at least that time.
	last  time.Time
	epoch kafka.BrokerEpoch // epoch of the process that sent the heartbeat
	// session is set while the broker has a session, which starts with the first heartbeat rather
	// than the registration, and expires if no heartbeat arrives within the timeout after last.
	// Being fenced doesn't end a session, but the end of the process does.
	session bool
	// presumed is set if the session was taken over from the previous controller, and this one has
	// not received a heartbeat from the broker yet.
	presumed bool
	// leftActive is set if the broker was active when this controller became active, and has sent
	// it no heartbeat. Unlike presumed, it outlasts the session.
	leftActive bool
	// suspect is the evidence against the process at the time judged. A later heartbeat clears it.
	suspect liveness.Suspect
	judged  time.Time
	disks   liveness.Disks // see impaired.go
	// disconnected is when suspect.Disconnected was set.
	disconnected time.Time
	// awaitedUntil is set while unclean elections wait for this broker to be unfenced.
	awaitedUntil time.Time
	// revivingUntil is set while they wait for its lost replicas, which may return with a
	// directory.
	revivingUntil time.Time
	// started is when the last full wait began. It is reset when the broker is unfenced.
	started  time.Time
	offset   kafka.Offset // the metadata offset that the broker last reported
	recorded kafka.Offset // offset of its registration record, or its epoch if that is unknown
	// served is where the metadata log ended at its last heartbeat as an unfenced broker.
	served kafka.Offset
	// The offset that the other brokers must reach before it may stop; -1 if it is not shutting
	// down.
	shutdown kafka.Offset
	// failedDirs are the directories that the latest heartbeat reported as offline.
	failedDirs [][16]byte
	logEnds    logEnds
	damaged    damagedReplicas
	nearlyFull bool // see placement_space.go
}

func (h *heartbeats) begin(base *metadata.Image, timeout time.Duration, now time.Time) {
	h.brokers, h.timeout = map[kafka.BrokerID]*heartbeatState{}, timeout
	for b := range base.Brokers() {
		h.brokers[b.ID] = &heartbeatState{last: now, epoch: b.Epoch, session: !b.Fenced, presumed: true, leftActive: b.Active(), offset: -1, recorded: kafka.Offset(b.Epoch), shutdown: -1}
		if b.Fenced { // its first heartbeat would show that it is starting
			h.get(b.ID).awaitedUntil = now.Add(firstHeartbeat)
		}
	}
}

func (h *heartbeats) replay(at kafka.Offset, r schema.Record, now time.Time) {
	switch r := r.(type) {
	case *schema.RegisterBrokerRecord:
		id, p := kafka.BrokerID(r.BrokerID), &heartbeatState{epoch: kafka.BrokerEpoch(r.BrokerEpoch), offset: -1, recorded: at, shutdown: -1}
		if old := h.get(id); old != nil {
			p.started, p.awaitedUntil, p.served = old.started, old.awaitedUntil, old.served
			if old.epoch == p.epoch { // the same process
				p.last, p.session, p.damaged = old.last, old.session, old.damaged
				p.revivingUntil = now.Add(h.timeout)
			}
		}
		if r.Fenced {
			h.await(p, now)
		}
		h.brokers[id] = p
	case *schema.UnregisterBrokerRecord:
		delete(h.brokers, kafka.BrokerID(r.BrokerID))
	case *schema.BrokerRegistrationChangeRecord:
		h.fenced(r.BrokerID, r.Fenced == 1)
		if p := h.get(kafka.BrokerID(r.BrokerID)); p != nil && r.Fenced == -1 {
			p.started, p.awaitedUntil = time.Time{}, time.Time{}
		}
	case *schema.FenceBrokerRecord:
		h.fenced(r.ID, true)
	}
}

func (h *heartbeats) fenced(id int32, yes bool) {
	if p := h.get(kafka.BrokerID(id)); yes && p != nil {
		p.shutdown = -1
	}
}

func (h *heartbeats) get(id kafka.BrokerID) *heartbeatState {
	return h.brokers[id]
}

// await makes unclean elections wait for a fenced broker that is alive. A broker that keeps
// crashing during its start gets only one wait in ten session timeouts.
func (h *heartbeats) await(p *heartbeatState, now time.Time) {
	if p.started.IsZero() || now.Sub(p.started) > 10*h.timeout {
		p.started, p.awaitedUntil = now, now.Add(h.timeout)
		h.startsUntil = p.awaitedUntil
	}
}

// starting reports whether unclean elections wait for a broker.
func (h *heartbeats) starting(id kafka.BrokerID) bool {
	p := h.get(id)
	return p != nil && !p.awaitedUntil.IsZero()
}

// reviving reports whether unclean elections wait for a broker to report its replica of p.
func (h *heartbeats) reviving(id kafka.BrokerID, p *metadata.Partition) bool {
	b := h.get(id)
	return b != nil && !b.revivingUntil.IsZero() && p.Directory(id) == kafka.DirLost
}

// dropSlowStarts ends the waits whose time is up, and reports whether there were any.
func (h *heartbeats) dropSlowStarts(now time.Time) (dropped bool) {
	if !h.startsUntil.IsZero() && h.startsUntil.Before(now) {
		h.startsUntil, dropped = time.Time{}, true
	}
	for _, p := range h.brokers { // any order
		for _, until := range []*time.Time{&p.awaitedUntil, &p.revivingUntil} {
			if !until.IsZero() && until.Before(now) {
				*until, dropped = time.Time{}, true
			}
		}
	}
	return dropped
}

func (h *heartbeats) shuttingDown(id kafka.BrokerID) bool {
	p := h.get(id)
	return p != nil && p.shutdown >= 0
}

// lowestActive returns the lowest metadata offset of all active brokers.
func (h *heartbeats) lowestActive(img *metadata.Image) kafka.Offset {
	low := kafka.Offset(math.MaxInt64)
	for b := range img.Brokers() {
		if p := h.get(b.ID); p != nil && !b.Fenced && p.shutdown < 0 {
			low = min(low, p.offset)
		}
	}
	return low
}

// expired returns the broker whose session expired first, or nil if none has expired.
func (h *heartbeats) expired(img *metadata.Image, timeout time.Duration, now time.Time) *metadata.Broker {
	var found *metadata.Broker
	var since time.Time
	for b := range img.Brokers() {
		p := h.get(b.ID)
		if p == nil || !p.session || !now.After(p.last.Add(timeout)) {
			continue
		}
		if found == nil || p.last.Before(since) {
			found, since = b, p.last
		}
	}
	return found
}
