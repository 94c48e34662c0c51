package server

// This file makes clients take turns while the processors are scarce. A connection keeps its turn
// until it waits for its client again, or begins work of another class.

import (
	"time"

	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// turns is a connection's state at the gate of the processors.
type turns struct {
	held    admission.Turn
	class   admission.Class // of held; Control if there is no turn
	fetched bool            // the connection has had a Fetch
	waited  time.Duration   // for turns, since the last bytes arrived
}

// classOfRequest returns the urgency of a new request. Only its handler can tell whether a Fetch
// comes from a broker, so a connection's first one counts as if it did.
func (t *turns) classOfRequest(api *rpc.API, clientID string) admission.Class {
	if api.Key == fetchKey && clientID == extension.ConsoleClient {
		return admission.Background // a search is bulk work
	}
	firstFetch := api.Key == fetchKey && !t.fetched
	t.fetched = t.fetched || firstFetch
	if api.Urgent || firstFetch {
		return admission.Replication
	}
	return admission.Client
}

// classOfRest returns the urgency of a request whose wait is over. Only a fetch still has most of
// its work to do. The others shouldn't queue a second time for so little.
func classOfRest(api *rpc.API) admission.Class {
	if api.Key == fetchKey || api.Key == shareFetchKey {
		return admission.Client
	}
	return admission.Replication
}

// classOfHandshakes lets the listeners for nodes go first. Before the handshake, nothing else tells
// a node from a client.
func (l *listener) classOfHandshakes() admission.Class {
	switch {
	case l.Controller:
		return admission.Replication
	case l.Protected:
		return admission.Client // clients may use it too
	}
	return admission.Background
}

const shareFetchKey = 78

// takeTurn waits until the connection may do work of a class. Other nodes never wait: they are few,
// and each has only a few requests under way.
func (c *conn) takeTurn(class admission.Class) {
	if c.turns.class >= class || c.l.Controller || c.info.Node {
		return
	}
	c.endTurn()
	gate := c.s.cfg.turnGate(c.now)
	if gate == nil {
		return
	}
	began := time.Now()
	c.turns.held, c.turns.class = gate.Enter(class), class
	c.tick(time.Now())
	c.turns.waited += c.now.Sub(began)
}

// takeTurnAt waits at a gate for costly work. Others have the connection's processor meanwhile.
func (c *conn) takeTurnAt(gate *admission.Gate, class admission.Class) admission.Turn {
	if r := c.progress; r != nil { // a request that waits here doesn't hang
		r.begun.Add(-1)
		defer r.begun.Add(1)
	}
	c.endTurn()
	turn := gate.Enter(class)
	c.tick(time.Now())
	c.takeTurn(class)
	return turn
}

// reporter implements rpc.Reporter.
type reporter conn

func (r *reporter) TakeTurn() (admission.Turn, time.Time) {
	turn := (*conn)(r).takeTurnAt(r.s.reports, admission.Client)
	return turn, r.now
}

func (c *conn) endTurn() {
	c.turns.held.Leave()
	c.turns.held, c.turns.class = admission.Turn{}, admission.Control
}

// renewTurn lets others in between the pieces of a long job that has already had its turn.
func (c *conn) renewTurn() {
	c.endTurn()
	c.tick(time.Now())
	c.takeTurn(admission.Replication)
}

// useNodeBudget keeps the large requests of another node from waiting for the memory of clients. A
// share must go back to the budget that it came from, so the change waits until there is none.
func (c *conn) useNodeBudget() {
	if c.info.Node && c.budget == c.s.budget && c.budgeted == 0 && c.claim == nil {
		c.budget = c.s.nodeBudget
	}
}
