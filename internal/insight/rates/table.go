package rates

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Window is how far a report looks back. It is a guess: long enough for clients that work in
// bursts, and short enough to follow a change.
const Window = 5 * time.Minute

// Time is divided into slots, which leave the window one at a time.
const (
	slotLength = 15 * time.Second
	slots      = int64(Window / slotLength)
)

func slotOf(t time.Time) int64 { return t.UnixNano() / int64(slotLength) }

// Table has a broker's partitions with recent traffic. It keeps one after its replica has left the
// broker. The zero value is empty.
type Table struct {
	mu     sync.Mutex // taken last; guards the fields below, and what meters don't keep in atomics
	meters map[kafka.TopicIDPartition]*meter
	pruned int64 // the slot of the last pruning
}

type meter struct {
	slot    atomic.Int64 // the one that in and out count for
	in, out atomic.Int64
	since   time.Time
	// past is nil until a second slot has traffic, and once the meter has left the table. So a
	// quiet partition needs little memory.
	past *pastSlots
}

// pastSlots has the bytes by slot modulo slots. They are zero for the current slot.
type pastSlots [slots]struct{ in, out int64 }

// Source is a replica's access to the table. The zero value is ready.
type Source struct {
	meter   atomic.Pointer[meter] // nil until the first traffic
	ledFrom atomic.Int64          // in Unix nanoseconds; 0 unless the replica leads
}

// Lead notes that the replica has become the leader. From now on, no traffic is a measurement too.
func (s *Source) Lead(now time.Time) { s.ledFrom.Store(now.UnixNano()) }

// Follow notes that the replica doesn't lead.
func (s *Source) Follow() { s.ledFrom.Store(0) }

// Add counts bytes that were written and read. It takes a lock only once in a slot.
func (t *Table) Add(s *Source, p kafka.TopicIDPartition, now time.Time, in, out int64) {
	if in == 0 && out == 0 {
		return
	}
	m, slot := s.meter.Load(), slotOf(now)
	if m == nil || !m.countsFor(slot) {
		m = t.advance(s, p, now)
	}
	if in != 0 {
		m.in.Add(in)
	}
	if out != 0 {
		m.out.Add(out)
	}
}

// countsFor accepts the previous slot too, because callers read the clock at different times.
func (m *meter) countsFor(slot int64) bool {
	ahead := m.slot.Load() - slot
	return ahead == 0 || ahead == 1
}

// expired also holds after the clock was set back.
func (m *meter) expired(slot int64) bool {
	age := slot - m.slot.Load()
	return age >= slots || age < -1
}

// advance returns the partition's meter, which then counts for now.
func (t *Table) advance(s *Source, p kafka.TopicIDPartition, now time.Time) *meter {
	t.mu.Lock()
	defer t.mu.Unlock()
	slot := slotOf(now)
	t.pruneLocked(slot)
	m := t.meters[p]
	if m == nil || m.expired(slot) {
		if t.meters == nil {
			t.meters = map[kafka.TopicIDPartition]*meter{}
		}
		m = &meter{since: now}
		m.slot.Store(slot)
		t.meters[p] = m
	}
	if led := s.ledFrom.Load(); led != 0 && led < m.since.UnixNano() {
		m.since = time.Unix(0, led)
	}
	if last := m.slot.Load(); last < slot {
		if m.past == nil {
			m.past = new(pastSlots)
		}
		ended := &m.past[index(last)]
		ended.in, ended.out = m.in.Swap(0), m.out.Swap(0)
		for i := last + 1; i <= slot; i++ {
			m.past[index(i)].in, m.past[index(i)].out = 0, 0
		}
		m.slot.Store(slot)
	}
	s.meter.Store(m)
	return m
}

func index(slot int64) uint64 { return uint64(slot%slots+slots) % uint64(slots) }

func (t *Table) pruneLocked(slot int64) {
	if slot > t.pruned || slot < t.pruned-1 {
		t.pruned = slot
		for p, m := range t.meters {
			if m.expired(slot) {
				m.past = nil // its Source still refers to the meter
				delete(t.meters, p)
			}
		}
	}
}

// Report returns what the broker has served within the window.
func (t *Table) Report(now time.Time) Report {
	t.mu.Lock()
	defer t.mu.Unlock()
	slot := slotOf(now)
	t.pruneLocked(slot)
	oldest := slot - slots + 1
	window := now.Sub(time.Unix(0, oldest*int64(slotLength)))
	report := make(Report, len(t.meters))
	for p, m := range t.meters {
		if m.expired(slot) {
			continue
		}
		s := Served{In: m.in.Load(), Out: m.out.Load(), During: min(max(now.Sub(m.since), 0), window)}
		for i, last := max(oldest, m.slot.Load()-slots+1), m.slot.Load(); m.past != nil && i < last; i++ {
			s.In, s.Out = s.In+m.past[index(i)].in, s.Out+m.past[index(i)].out
		}
		report[p] = s
	}
	return report
}
