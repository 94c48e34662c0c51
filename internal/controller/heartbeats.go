package controller

import (
	"math"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/tidwall/btree"
)

// heartbeats tracks the heartbeats that this controller has received from each broker. This state
// is not in the log, so a new controller measures every session from its own start.
type heartbeats struct {
	brokers btree.Map[kafka.BrokerID, *pulse]
}

// pulse is the state of one broker.
type pulse struct {
	// last is when the broker's latest heartbeat arrived. If the broker was unfenced when this
	// controller became active, last is at least that time.
	last  time.Time
	epoch kafka.BrokerEpoch // epoch of the process that sent the heartbeat
	// session is set while the broker has a session, which starts with the first heartbeat rather
	// than the registration, and expires if no heartbeat arrives within the timeout after last.
	// Being fenced doesn't end a session, but BrokerGone does.
	session bool
	// presumed is set if the session was taken over from the previous controller, and this one has
	// not received a heartbeat from the broker yet.
	presumed bool
	// disconnected is when the process's connections were last observed to close. If no heartbeat
	// has arrived since then, the process may have exited.
	disconnected time.Time
	// registered is when the process registered with this controller. It is reset when the broker
	// is unfenced, or when elections no longer wait for it.
	registered time.Time
	// deafUntil is the time until which heartbeats are ignored because they were sent by a process
	// that has since exited.
	deafUntil time.Time
	offset    kafka.Offset // the metadata offset that the broker last reported
	recorded  kafka.Offset // offset of its registration record, or its epoch if that is unknown
	// The offset that the other brokers must reach before it may stop; -1 if it is not shutting
	// down.
	shutdown kafka.Offset
}

func (h *heartbeats) begin(base *metadata.Image, now time.Time) {
	for b := range base.Brokers() {
		h.brokers.Set(b.ID, &pulse{last: now, epoch: b.Epoch, session: !b.Fenced, presumed: true, offset: -1, recorded: kafka.Offset(b.Epoch), shutdown: -1})
	}
}

func (h *heartbeats) replay(at kafka.Offset, r schema.Record, now time.Time) {
	switch r := r.(type) {
	case *schema.RegisterBrokerRecord:
		id, p := kafka.BrokerID(r.BrokerID), &pulse{epoch: kafka.BrokerEpoch(r.BrokerEpoch), offset: -1, recorded: at, shutdown: -1}
		if r.Fenced {
			p.registered = now
		}
		if old := h.get(id); old != nil && old.epoch == p.epoch { // the same process
			p.last, p.session, p.registered = old.last, old.session, old.registered
		}
		h.brokers.Set(id, p)
	case *schema.UnregisterBrokerRecord:
		h.brokers.Delete(kafka.BrokerID(r.BrokerID))
	case *schema.BrokerRegistrationChangeRecord:
		h.fenced(r.BrokerID, r.Fenced == 1)
		if p := h.get(kafka.BrokerID(r.BrokerID)); p != nil && r.Fenced == -1 {
			p.registered = time.Time{}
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

func (h *heartbeats) get(id kafka.BrokerID) *pulse {
	p, _ := h.brokers.Get(id)
	return p
}

// starting reports whether a broker has just registered and is not unfenced yet.
func (h *heartbeats) starting(id kafka.BrokerID) bool {
	p := h.get(id)
	return p != nil && !p.registered.IsZero()
}

// dropSlowStarts stops counting the brokers that registered before a given time as starting. It
// reports whether there were any.
func (h *heartbeats) dropSlowStarts(before time.Time) (dropped bool) {
	h.brokers.Scan(func(_ kafka.BrokerID, p *pulse) bool {
		if !p.registered.IsZero() && p.registered.Before(before) {
			p.registered, dropped = time.Time{}, true
		}
		return true
	})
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
