package activity

import (
	"net/netip"
	"time"
)

// Reader is a client that has fetched a topic from this broker.
type Reader struct {
	Topic, ClientID, User string // see Shorten for the last two
	Host                  netip.Addr
	LastFetch             time.Time // of any topic
	// LastRead is when a fetch last looked at this topic. An idle session does so twice a minute.
	LastRead time.Time
	// LastThrottled is the end of the last pause that a quota has put on the client's fetches. It
	// may be in the future, and is zero if there was none.
	LastThrottled time.Time
}

// Readers returns the readers that have one of the client ids. origin is the time of moment 0.
func (t *Table) Readers(origin time.Time, clientIDs map[string]bool) (all []Reader) {
	for _, e := range t.entries {
		if !clientIDs[e.ClientID] {
			continue
		}
		r := Reader{ClientID: e.ClientID, User: e.User, Host: e.Address, LastFetch: origin.Add(e.latest.fetch)}
		if e.latest.fetchPauseEnd > 0 {
			r.LastThrottled = origin.Add(e.latest.fetchPauseEnd)
		}
		for _, u := range e.uses.list {
			if u.kind == Read {
				r.Topic, r.LastRead = u.name, origin.Add(u.last)
				all = append(all, r)
			}
		}
	}
	return all
}
