package timeline

import (
	"slices"
	"strings"
	"time"
)

// Ring keeps a node's newest events in less than 1 MB. The zero value is ready to use.
type Ring struct {
	events []*Event // oldest first
	bytes  int
	since  time.Time // no later event is missing
}

// The sizes include what the allocator adds; TestRingMemory measures them.
const (
	ringBytes      = 900_000
	eventBytes     = 320
	partitionBytes = 64
)

func (e *Event) size() int {
	n := eventBytes + partitionBytes*cap(e.Partitions)
	e.eachText(func(s *string) {
		if *s != "" {
			n += len(*s) + len(*s)/8 + 16
		}
	})
	return n
}

// Add adds the events of one batch or request, and drops the oldest ones if necessary.
func (r *Ring) Add(events []Event) {
	for _, e := range Sum(slices.DeleteFunc(slices.Clone(events), isRoutine)) {
		kept := e.Bounded()
		r.events = append(r.events, &kept)
		for r.bytes += kept.size(); r.bytes > ringBytes; {
			oldest := r.events[0]
			r.bytes -= oldest.size()
			r.MissUntil(oldest.Time)
			r.events[0], r.events = nil, r.events[1:]
		}
	}
}

// isRoutine recognizes the purges of Kafka Streams. They come twice a minute, and would push out
// everything else.
func isRoutine(e Event) bool {
	return e.Action == DeleteRecords && strings.HasSuffix(e.Partitions[0].Topic, "-repartition")
}

// MissUntil notes that events up to a time may be missing.
func (r *Ring) MissUntil(t time.Time) {
	if t.After(r.since) {
		r.since = t
	}
}

// Report returns the events from a time on. Their Partitions must not be modified.
func (r *Ring) Report(from time.Time) Report {
	report := Report{Source: Source{Since: r.since}}
	for _, e := range r.events {
		if !e.Time.Before(from) {
			report.Events = append(report.Events, *e)
		}
	}
	return report
}
