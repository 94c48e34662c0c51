package raftloop

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// Meters measures a Loop by comparing the replica's state after each turn with the one before.
type Meters struct {
	// Appended counts the records that this node has written as the leader, and Fetched the others.
	Appended, Fetched meter.Window
	// Commits has the milliseconds from Propose until the batch was committed.
	Commits meter.Window
	// Elections has the milliseconds from this node's last request for votes until it had a leader.
	Elections meter.Window
	// Damaged counts the damaged files that the scrubber has found.
	Damaged atomic.Int64
	// Leaders counts the epochs whose leader this node has known.
	Leaders atomic.Int64
	// Busy has the nanoseconds for which the goroutine has worked.
	Busy atomic.Int64

	mu        sync.Mutex
	last      raft.Status
	led       kafka.LeaderEpoch // the last epoch in Leaders
	asked     time.Time         // zero unless an election is under way
	proposals []proposal        // not yet committed, oldest first
}

type proposal struct {
	epoch kafka.LeaderEpoch
	last  kafka.Offset
	at    time.Time
}

func (m *Meters) proposed(p proposal) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.proposals = append(m.proposals, p)
}

func (m *Meters) observe(now time.Time, s raft.Status) {
	m.mu.Lock()
	defer m.mu.Unlock()
	// If the log starts after its old end, a snapshot has replaced it.
	if added := float64(s.LogEnd - max(m.last.LogEnd, s.LogStart)); added > 0 && s.Role == raft.Leader {
		m.Appended.Add(now, added)
	} else if added > 0 {
		m.Fetched.Add(now, added)
	}
	if s.Leader >= 0 && s.Epoch > m.led {
		m.led = s.Epoch
		m.Leaders.Add(1)
	}
	switch s.Role {
	case raft.Prospective, raft.Candidate:
		if s.Role != m.last.Role || m.asked.IsZero() {
			m.asked = now
		}
	case raft.Leader, raft.Follower:
		if !m.asked.IsZero() {
			m.Elections.AddTime(now, m.asked)
			m.asked = time.Time{}
		}
	}
	m.proposals = slices.DeleteFunc(m.proposals, func(p proposal) bool {
		if s.Role != raft.Leader || s.Epoch != p.epoch {
			return true
		}
		if p.last < s.HighWatermark {
			m.Commits.AddTime(now, p.at)
		}
		return p.last < s.HighWatermark
	})
	m.last = s
}
