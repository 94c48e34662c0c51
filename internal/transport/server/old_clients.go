package server

// This file shows operators the clients that Kafka 4 would refuse, and those that this node does.

import (
	"fmt"

	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// noteOldRequest counts a request in a version that Kafka 4 has dropped.
func (c *conn) noteOldRequest(s *slot) {
	if c.stranger() {
		return // the request isn't served
	}
	api, version := s.api, s.req.Version
	s.req.Notes.UseVersion(activity.Old, api.Name, version)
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
	var notes activity.Notes
	notes.UseVersion(activity.Old, uses, activity.NoVersion)
	c.countUnhandled(&notes, 0)
	c.logOld(uses)
}

func (c *conn) logOld(uses string) {
	c.knownAsOld = true
	c.s.logNotice(c.s.cfg.Clients.AddNotice(c.now, c.sender(c.clientID), false, uses))
}

// refuseUnserved counts a request that route has refused, and returns the connection's error.
func (c *conn) refuseUnserved(h *header, frame []byte, reason error) error {
	api := c.l.Table.Lookup(h.key)
	if api == nil {
		return &refusal{reason} // the frame may be anything, even a password
	}
	if c.stranger() {
		c.clientID = "" // without a login, an address gets only one place in the table
	} else if h.parseRest(frame, false) == nil {
		c.clientID = activity.Shorten(string(h.clientID))
	}
	if m := c.s.cfg.Requests; m != nil {
		m.Refused.Add(meter.Usage{API: api.Name, Version: h.version})
	}
	var notes activity.Notes
	notes.UseVersion(activity.Refused, api.Name, h.version)
	notes.SetError(kerr.UnsupportedVersion.Code)
	c.countUnhandled(&notes, len(frame))
	c.s.logNotice(c.s.cfg.Clients.AddNotice(c.now, c.sender(c.clientID), true, reason.Error()))
	return fmt.Errorf("%w: %w", errVersion, reason)
}

// countUnhandled counts a request for its client, although it reaches no handler.
func (c *conn) countUnhandled(notes *activity.Notes, size int) {
	c.setSender(c.clientID)
	c.client.Add(c.now, &activity.Request{BytesIn: size, Notes: notes})
}

// logNotice logs n, unless it is nil.
func (s *Server) logNotice(n *activity.Notice) {
	if n == nil {
		return
	}
	attrs := []any{"listener", n.Listener, "address", n.Address.String(), "client", n.ClientID, "principal", n.User}
	if n.Refused {
		s.log.Warn("closing connection, because its request cannot be served", append(attrs, "reason", n.Text)...)
	} else {
		s.log.Info("serving an old client, which Kafka 4 would refuse", append(attrs, "uses", n.Text)...)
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
