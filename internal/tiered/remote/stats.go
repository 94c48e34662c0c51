package remote

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/tiered"
)

// Counter identifies something that is counted for each topic.
type Counter int

// The counters.
const (
	CopyBytes Counter = iota
	CopyRequests
	CopyErrors
	FetchBytes
	FetchRequests
	FetchErrors
	DeleteRequests
	DeleteErrors
	PrefixRequests
	PrefixErrors
	numCounters
)

// Counts has the value of each Counter.
type Counts [numCounters]int64

type meters struct {
	badRecords atomic.Int64

	mu     sync.Mutex // stands alone
	total  Counts
	topics map[string]Counts
}

func (m *meters) count(p tiered.Partition, c Counter, n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.topics == nil {
		m.topics = map[string]Counts{}
	}
	counts := m.topics[p.Topic]
	counts[c] += n
	m.topics[p.Topic], m.total[c] = counts, m.total[c]+n
}

func (m *meters) keepTopics(image *metadata.Image) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.topics, func(name string, _ Counts) bool { return image.Topic(name) == nil })
}

// PartitionStats describes a partition that this broker leads, as of its last round.
type PartitionStats struct {
	tiered.Partition
	CopyLagBytes, CopyLagSegments     int64
	DeleteLagBytes, DeleteLagSegments int64
	Bytes, Segments                   int64 // in remote storage
	Computation                       time.Duration
	// Percent and LocalPercent say how much of retention.bytes and local.retention.bytes is used.
	Percent, LocalPercent int64
	// Incomplete is set if the catalogue lacks records between the log start and the local start.
	Incomplete bool
}

// Stats is the state of a Manager, for metrics.
type Stats struct {
	Total      Counts
	Topics     map[string]Counts
	Partitions []PartitionStats
	BadRecords int64
	// Stalled is the longest time for which a partition has had a segment to upload, and finished
	// none.
	Stalled                  time.Duration
	Queued                   int     // downloads
	IdleCopiers, IdleReaders float64 // from 0 to 1
	Reads                    ReadStats
	ReadTimes                *meter.Histogram
	CopyPauses, FetchPauses  *meter.Window
}

// Stats returns the current state.
func (m *Manager) Stats() *Stats {
	ds := m.consumers
	s := &Stats{
		Topics: map[string]Counts{}, BadRecords: m.meters.badRecords.Load(), IdleCopiers: m.copiers.idle(),
		ReadTimes: &ds.times, CopyPauses: &m.copyQuota.pauses, FetchPauses: &m.fetchQuota.pauses,
	}
	s.Queued, s.IdleReaders = ds.load()
	s.Reads = ds.stats()
	m.locked(func() {
		for _, t := range m.tasks {
			if _, leads := t.leading(); leads {
				t.stats.Partition = t.id
				s.Partitions, s.Topics[t.id.Topic] = append(s.Partitions, t.stats), Counts{}
				if !t.waiting.IsZero() {
					s.Stalled = max(s.Stalled, m.o.Now().Sub(t.waiting))
				}
			}
		}
	})
	m.meters.mu.Lock()
	defer m.meters.mu.Unlock()
	s.Total = m.meters.total
	maps.Copy(s.Topics, m.meters.topics)
	return s
}

func (m *Manager) noteBacklog(t *task, b storage.Backlog) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t.stats.CopyLagBytes, t.stats.CopyLagSegments = b.ClosedBytes, b.ClosedSegments
	if _, leads := t.leading(); !leads || !b.Due {
		t.waiting = time.Time{}
	} else if t.waiting.IsZero() {
		t.waiting = m.o.Now()
	}
}

func (m *Manager) noteSizes(t *task, k *outlook, obsolete []*tiered.Segment, pending int64, took time.Duration) {
	start, c := k.log.LogStartOffset(), k.log.Config()
	missing := k.Covered(start)
	if missing < k.LocalStart {
		m.warn("records are in neither tier", t.id, k.lacks(missing))
	}
	percent := func(n, limit int64) int64 {
		if limit <= 0 {
			return 0
		}
		return 100 * n / limit
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &t.stats
	s.Bytes, s.Segments, s.DeleteLagBytes, s.DeleteLagSegments = 0, int64(len(k.Segments)), 0, int64(len(obsolete))
	for _, p := range k.After(start) {
		s.Bytes += int64(p.Size)
	}
	for _, seg := range obsolete {
		s.DeleteLagBytes += int64(seg.Size)
	}
	s.Percent, s.LocalPercent = percent(s.Bytes+pending, c.RetentionBytes), percent(k.log.Size(), c.Tier.LocalBytes)
	s.Computation, s.Incomplete = took, missing < k.LocalStart
}

// Findings returns what is known to be wrong with a replica's remote records.
func (m *Manager) Findings(r *replica.Replica) tieredmsg.Findings {
	f := m.roundFindings(r)
	m.addEnding(r, &f)
	return f
}

func (m *Manager) roundFindings(r *replica.Replica) tieredmsg.Findings {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.tasks[r]; t != nil {
		var f tieredmsg.Findings
		if t.replica.Log().Tier().On() { // or no round renews them
			f = t.findings
		}
		f.Ahead, f.EmptyButStored = t.heldLocked()
		f.Uncompared, f.Copy = t.uncomparedLocked(), m.owning.isCopy
		if err := m.owning.unread; err != nil {
			f.UnreadHeartbeat = err.Error()
		}
		if failure := t.prefixFailure; m.o.Now().Sub(failure.at).Abs() < keepTime {
			f.CannotFollow = failure.text
		}
		return f
	}
	return tieredmsg.Findings{}
}

func (m *Manager) noteFindings(t *task) {
	k, err := m.look(t.replica.Log())
	if err != nil {
		return
	}
	f := tieredmsg.Findings{OnlyLocal: tiered.RangesOf(k.onlyLocal()), Missing: tiered.RangesOf(k.missing())}
	if _, leads := t.leading(); leads {
		f.Unlisted, f.Diverged = tiered.RangesOf(k.Gaps(k.Marks)), tiered.RangesOf(k.Diverged())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	f.Unverified = tiered.RangesOf(t.confirmations.unverified)
	t.findings = f
}
