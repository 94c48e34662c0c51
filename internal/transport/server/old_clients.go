package server

// This file shows operators the clients that Kafka 4 would refuse, and those that this node does.

import (
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/transport/meter"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// oldClients decides when an old client is logged.
type oldClients struct {
	mu     sync.Mutex
	logged map[oldClient]bool
	since  time.Time // the start of the current period
	lines  int       // in that period
}

// oldClient is the same for all connections of a client.
type oldClient struct {
	id, principal string
	address       netip.Addr
}

// These values are guesses.
const (
	oldClientLines, oldClientPeriod = 60, time.Minute
	maxOldClients                   = 10_000 // beyond that, all are forgotten and logged again
	maxOldClientID                  = 200    // bytes
)

// admit reports whether a client is to be logged now, or has been. Otherwise it may try again.
func (o *oldClients) admit(now time.Time, client oldClient) (log, logged bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.logged[client] {
		return false, true
	}
	if now.Sub(o.since) >= oldClientPeriod {
		o.since, o.lines = now, 0
	}
	if o.lines == oldClientLines {
		return false, false
	}
	if o.logged == nil || len(o.logged) == maxOldClients {
		o.logged = map[oldClient]bool{}
	}
	client.id = strings.Clone(client.id) // it may be the start of a long one
	o.logged[client] = true
	o.lines++
	return true, false
}

// noteOldRequest counts a request in a version that Kafka 4 has dropped.
func (c *conn) noteOldRequest(api *rpc.API, version int16) {
	if c.stranger() {
		return // the request isn't served
	}
	if m := c.s.cfg.Requests; m != nil {
		u := meter.Usage{API: api.Name, Version: version}
		if c.software != (Software{"unknown", "unknown"}) { // that is also the label for none
			u.Software, u.SoftwareVersion = c.software.Name, c.software.Version
		}
		m.Old.Add(u)
	}
	if !c.knownAsOld {
		c.logOld(fmt.Sprintf("%s version %d", api.Name, version))
	}
}

// noteOldLogin counts a login that Kafka 4 would refuse.
func (c *conn) noteOldLogin(uses string) {
	if m := c.s.cfg.Requests; m != nil {
		m.OldLogins.Add(1)
	}
	c.logOld(uses)
}

func (c *conn) logOld(uses string) {
	client := oldClient{c.clientID[:min(len(c.clientID), maxOldClientID)], c.info.Principal, c.remote}
	log, logged := c.s.oldClients.admit(c.now, client)
	if c.knownAsOld = log || logged; log {
		c.s.log.Info("serving an old client, which Kafka 4 would refuse", "listener", c.l.Name, "address", client.address.String(),
			"client", client.id, "principal", client.principal, "uses", uses)
	}
}

// noteUnserved counts a request that route has refused, and keeps its client's id for the log.
func (c *conn) noteUnserved(h *header, frame []byte) {
	api := c.l.Table.Lookup(h.key)
	if api == nil {
		return // the frame may be anything, even a password
	}
	if !c.stranger() && h.parseRest(frame, false) == nil {
		c.clientID = string(h.clientID[:min(len(h.clientID), maxOldClientID)])
	}
	if m := c.s.cfg.Requests; m != nil {
		m.Refused.Add(meter.Usage{API: api.Name, Version: h.version})
	}
}

// versionRemedy says what to do about a client whose version of an API isn't served.
func versionRemedy(api *rpc.API, version int16) string {
	switch {
	case version > api.Max:
		return "configure the client for an older version of Kafka, or upgrade this node"
	case version >= api.Oldest && version < api.Current:
		return "upgrade the client, or set highwater.old.clients.enable=true"
	}
	return "upgrade the client"
}
