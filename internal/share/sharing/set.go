package sharing

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/share/delivery"
)

// Options contains the dependencies of a Set. None of the functions may block.
type Options struct {
	Image   func() *metadata.Image
	Config  func() *config.Broker
	Replica func(kafka.TopicID, int32) (*replica.Replica, error)
	// Coordinator is States.Do of package shareloop.
	Coordinator func(kind kmsg.Key, it share.Item, done func(share.Item))
	// DeadLetters copies records to a group's dead letter queue, and then calls done.
	DeadLetters func(group string, from *replica.Replica, letters []delivery.DeadLetter, done func())
	Now         func() time.Time
	// After calls f on another goroutine after d, unless stop is called first.
	After func(d time.Duration, f func()) (stop func() bool)
	// MaxSessions is group.share.max.share.sessions.
	MaxSessions int
	// SessionBytes limits the partitions of all sessions, with PerEntry for each. 0 means no limit.
	SessionBytes int64
	// Warn logs a line, like slog.Logger.Warn.
	Warn func(msg string, args ...any)
}

// Set contains a broker's share sessions and share partitions. It is safe for concurrent use.
type Set struct {
	opts Options
	// acknowledged counts records by type of acknowledgement.
	acknowledged [delivery.Renew + 1]atomic.Int64
	evictions    atomic.Int64
	drops        dropLog

	mu       sync.Mutex
	groups   map[string]*group
	sessions int // in all groups
	entries  int // of all sessions
}

// group exists while it has a session or a partition.
type group struct {
	sessions   map[string]*session // by member ID
	partitions map[kafka.TopicIDPartition]*Partition
}

// NewSet returns an empty Set.
func NewSet(o Options) *Set {
	return &Set{opts: o, drops: dropLog{warn: o.Warn, after: o.After}, groups: map[string]*group{}}
}

// FlushLog logs the dropped records that wait for their line. Call it when the broker stops.
func (s *Set) FlushLog() { s.drops.flush() }

// Load returns a share partition that this broker leads. If necessary, it starts to load the state.
// The group must have a session.
func (s *Set) Load(name string, id kafka.TopicIDPartition) (*Partition, error) {
	if p := s.find(name, id); p != nil && p.check() == nil {
		return p, nil
	}
	at, since, err := s.leader(id)
	if err != nil {
		return nil, err
	}
	fresh := newPartition(s, name, id, at, since)
	p := s.add(fresh)
	if p == nil {
		return nil, kerr.NotLeaderOrFollower // the session has just ended; this makes clients retry
	}
	if p == fresh {
		p.load()
	}
	return p, nil
}

// Acknowledge applies a member's acks, which must be valid. It calls done exactly once, when they
// are durable or have failed.
func (s *Set) Acknowledge(m Member, id kafka.TopicIDPartition, rules delivery.Rules, acks []delivery.Ack, done func(error)) {
	p := s.find(m.Group, id)
	if p == nil {
		_, _, err := s.leader(id)
		done(cmp.Or[error](err, kerr.UnknownTopicOrPartition))
		return
	}
	p.acknowledge(m.ID, rules, acks, func(err error) {
		if err == nil {
			for _, a := range acks {
				a.Runs(func(first, last kafka.Offset, kind int8) { s.acknowledged[kind].Add(last - first + 1) })
			}
		}
		done(err)
	})
}

func (s *Set) leader(id kafka.TopicIDPartition) (*replica.Replica, kafka.LeaderEpoch, error) {
	at, err := s.opts.Replica(id.TopicID, id.Partition)
	if err != nil {
		return nil, 0, err
	}
	leads, since := at.LeadsSince()
	if !leads {
		return nil, 0, kerr.NotLeaderOrFollower
	}
	return at, since, nil
}

func (s *Set) find(name string, id kafka.TopicIDPartition) *Partition {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.groups[name]; g != nil {
		return g.partitions[id]
	}
	return nil
}

// add returns p, or the partition that another request has added first. It returns nil if the
// group has no session.
func (s *Set) add(p *Partition) *Partition {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.groups[p.group]
	if g == nil || len(g.sessions) == 0 {
		return nil
	}
	if g.partitions[p.id] == nil {
		g.partitions[p.id] = p
	}
	return g.partitions[p.id]
}

// remove removes a partition and reports whether it did. With onlyUnused, it keeps one whose group
// has a session.
func (s *Set) remove(p *Partition, onlyUnused bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.groups[p.group]
	if g == nil || g.partitions[p.id] != p || (onlyUnused && len(g.sessions) > 0) {
		return false
	}
	delete(g.partitions, p.id)
	s.dropIfEmptyLocked(p.group)
	return true
}

func (s *Set) dropIfEmptyLocked(name string) {
	if g := s.groups[name]; len(g.sessions)+len(g.partitions) == 0 {
		delete(s.groups, name)
	}
}

// Stats contains the numbers for metrics.
type Stats struct {
	Sessions, SessionPartitions int
	Evictions                   int64 // sessions that ended with their connection
	Acknowledged                [delivery.Renew + 1]int64
}

// Stats returns the current numbers.
func (s *Set) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := Stats{Sessions: s.sessions, Evictions: s.evictions.Load()}
	for kind := range out.Acknowledged {
		out.Acknowledged[kind] = s.acknowledged[kind].Load()
	}
	for _, g := range s.groups { // a sum: any order gives the same
		for _, x := range g.sessions {
			out.SessionPartitions += len(x.entries)
		}
	}
	return out
}
