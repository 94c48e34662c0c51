package sharing

import (
	"math"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// Member identifies a member of a share group, and its session.
type Member struct{ Group, ID string }

// Session epochs with a special meaning.
const (
	OpenEpoch  = 0
	CloseEpoch = -1
)

// session remembers the partitions that a member fetches from this broker.
type session struct {
	conn    string // the ID of the connection that opened it
	epoch   int32  // of the next request
	entries []Entry
}

// Entry is a partition in a session.
type Entry struct {
	kafka.TopicIDPartition
	New  bool // the current request added it, so it belongs in the response
	Seen bool // it has existed at some time during the session
}

// PerEntry is the memory for a partition of a session, with what a waiting request has for it. The
// value is rounded up from the sizes of the structs.
const PerEntry = 256

// maxUnseen limits the partitions of a session that have never existed, so that requests can't fill
// the memory. The value is a guess. A client only names such partitions if our metadata is behind.
const maxUnseen = 10_000

// Open starts a session, replacing the member's previous one. The member keeps its records.
func (s *Set) Open(m Member, conn string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.sessionLocked(m); old != nil {
		s.entries -= len(old.entries)
	} else {
		if s.sessions >= s.opts.MaxSessions {
			return kerr.ShareSessionLimitReached
		}
		s.sessions++
	}
	if s.groups[m.Group] == nil {
		s.groups[m.Group] = &group{map[string]*session{}, map[kafka.TopicIDPartition]*Partition{}}
	}
	s.groups[m.Group].sessions[m.ID] = &session{conn: conn}
	return nil
}

func (s *Set) sessionLocked(m Member) *session {
	if g := s.groups[m.Group]; g != nil {
		return g.sessions[m.ID]
	}
	return nil
}

// Continue checks a request's epoch and applies its changes to the session. It returns the
// partitions to fetch. Each request begins with another one, so that none is starved.
func (s *Set) Continue(m Member, epoch int32, add, forget []kafka.TopicIDPartition) ([]Entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.sessionLocked(m)
	switch {
	case x == nil:
		return nil, kerr.ShareSessionNotFound
	case epoch == CloseEpoch:
		return nil, nil
	case epoch != x.epoch:
		return nil, kerr.InvalidShareSessionEpoch
	}
	entries, err := changed(s.opts.Image(), x.entries, add, forget)
	if err != nil {
		return nil, err
	}
	total := s.entries + len(entries) - len(x.entries)
	if limit := s.opts.SessionBytes; limit > 0 && int64(total)*PerEntry > limit {
		return nil, kerr.ShareSessionLimitReached.With(
			"the share sessions of this broker may have %d partitions together; give the node more memory", limit/PerEntry)
	}
	x.epoch, x.entries, s.entries = epoch%math.MaxInt32+1, entries, total
	return entries, nil
}

// Advance is like Continue, for a request that doesn't fetch.
func (s *Set) Advance(m Member, epoch int32) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch x := s.sessionLocked(m); {
	case epoch == OpenEpoch:
		return kerr.InvalidShareSessionEpoch
	case x == nil:
		return kerr.ShareSessionNotFound
	case epoch == x.epoch:
		x.epoch = epoch%math.MaxInt32 + 1
	case epoch != CloseEpoch:
		return kerr.InvalidShareSessionEpoch
	}
	return nil
}

// changed returns the entries of a session after a fetch request. It doesn't modify old.
func changed(image *metadata.Image, old []Entry, add, forget []kafka.TopicIDPartition) ([]Entry, error) {
	omit := make(map[kafka.TopicIDPartition]bool, len(old))
	for _, id := range forget {
		omit[id] = true
	}
	entries, unseen := make([]Entry, 0, len(old)), 0
	keep := func(e Entry) {
		if omit[e.TopicIDPartition] || unseen > maxUnseen {
			return
		}
		if !e.Seen {
			t := image.TopicByID(e.TopicID)
			e.Seen = t != nil && t.Has(e.Partition)
			if !e.Seen {
				unseen++
			}
		}
		entries, omit[e.TopicIDPartition] = append(entries, e), true
	}
	for i := range old {
		e := old[(i+1)%len(old)]
		e.New = false
		keep(e)
	}
	for _, id := range add {
		keep(Entry{TopicIDPartition: id, New: true})
	}
	if unseen > maxUnseen {
		return nil, kerr.InvalidRequest
	}
	return entries, nil
}

// Close ends a member's session and releases its records.
func (s *Set) Close(m Member) { s.release(m, s.removeSession(m, "")) }

// Disconnected closes the sessions that a connection has opened.
func (s *Set) Disconnected(conn string) {
	for _, m := range s.openedBy(conn) {
		s.evictions.Add(1)
		s.release(m, s.removeSession(m, conn))
	}
}

func (s *Set) openedBy(conn string) (members []Member) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, g := range s.groups { // in any order because the sessions are independent
		for id, x := range g.sessions {
			if x.conn == conn {
				members = append(members, Member{name, id})
			}
		}
	}
	return members
}

// removeSession returns the partitions in which the member may hold records. If conn is set, it
// ignores a session that another connection has opened.
func (s *Set) removeSession(m Member, conn string) (partitions []*Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.sessionLocked(m); x == nil || (conn != "" && x.conn != conn) {
		return nil
	}
	g := s.groups[m.Group]
	s.entries -= len(g.sessions[m.ID].entries)
	delete(g.sessions, m.ID)
	s.sessions--
	s.dropIfEmptyLocked(m.Group)
	for _, p := range g.partitions { // in any order because the partitions are independent
		partitions = append(partitions, p)
	}
	return partitions
}

func (s *Set) release(m Member, partitions []*Partition) {
	rules := s.Settings(m.Group).Rules
	for _, p := range partitions {
		p.step(func(now time.Time) { p.state.ReleaseMember(now, rules, m.ID) })
	}
}
