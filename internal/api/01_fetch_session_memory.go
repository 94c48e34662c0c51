package api

// This file bounds the memory of fetch sessions. A client whose session doesn't fit gets none, and
// names all its partitions in each fetch.

import (
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
)

// SessionMemory is the budget of the fetch sessions on all of a broker's listeners. The zero value
// has no limit.
type SessionMemory struct {
	// Limit is for the sessions of consumers, and again for those of followers.
	Limit int64
	// Followed returns the most partitions that followers can need in their sessions. Those fit
	// beyond Limit. It may be nil.
	Followed func() int

	consumers, followers atomic.Int64 // bytes
}

// perSessionPartition was measured, with the partition's watch and its entry in the map.
const perSessionPartition = 512

// sessionBytes returns the memory for a partition in a session. The names of existing topics are
// shared, but a client can send any.
func sessionBytes(topic string) int64 {
	const longestName = 249
	if len(topic) > longestName {
		return perSessionPartition + int64(len(topic))
	}
	return perSessionPartition
}

func (m *SessionMemory) used(follower bool) *atomic.Int64 {
	if follower {
		return &m.followers
	}
	return &m.consumers
}

// take reports whether the bytes fit, and then counts them.
func (m *SessionMemory) take(follower bool, bytes int64) bool {
	excess := m.used(follower).Add(bytes) - m.Limit
	if m.Limit <= 0 || excess <= 0 {
		return true
	}
	if follower && m.Followed != nil && excess <= int64(m.Followed())*perSessionPartition {
		return true
	}
	m.used(follower).Add(-bytes)
	return false
}

// charge takes the memory that a session has gained. Its maps don't shrink, so it keeps the most
// that it has had. The caller holds the session's lock.
func (s *Sessions) charge(f *fetchSession) bool {
	if f.bytes <= f.charged {
		return true
	}
	if !s.take(f.follower, f.bytes-f.charged) {
		return false
	}
	f.charged = f.bytes
	return true
}

func (s *Sessions) take(follower bool, bytes int64) bool {
	ok := s.Memory.take(follower, bytes)
	if !ok {
		s.short.Store(true)
	}
	return ok
}

// orphanExpiry is how long a session may be unused once one of its partitions is gone. A client
// that is alive hears of that in its next fetch, and drops the partition itself. The value is the
// default of request.timeout.ms.
const orphanExpiry = 30 * time.Second

// hasLostPartition reports whether the session keeps a replica that has stopped, or a partition
// whose topic has been deleted.
func (s *fetchSession) hasLostPartition(image *metadata.Image) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := s.all.first; p != nil; p = p.all.next {
		if r, ok := p.Handle.(*replica.Replica); ok {
			if r.Stopped() {
				return true
			}
		} else if p.Found && image.TopicByID(p.TopicID) == nil && image.Topic(p.Topic) == nil {
			return true
		}
	}
	return false
}
