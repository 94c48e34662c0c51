//go:build integration

package year

import (
	"maps"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// compare gives two sites the same load. The clock doesn't jump meanwhile.
func compare(t *testing.T, old, young *site) {
	if a, b := old.topics(), young.topics(); !slices.Equal(a, b) {
		t.Fatalf("the old cluster has the topics %v, and the new one %v", a, b)
	}
	runtime.MemProfileRate = 0
	loads := []*load{newLoad(old), newLoad(young)}

	// The first minutes are for the connections and sessions of earlier work to expire.
	const warmUp, minutes = 12, 10
	for minute := range warmUp + minutes {
		for range 60 {
			for _, l := range loads {
				l.second()
			}
			time.Sleep(time.Second)
		}
		for _, l := range loads {
			l.work()
			written := l.takeWritten()
			if minute >= warmUp {
				l.written += written
				l.note(l.census())
			}
		}
		runtime.GC()
	}
	for _, l := range loads {
		l.note(figures{"bytes written in a minute": float64(l.written) / minutes})
		l.saveProfiles(l.name)
	}

	// The sites take turns, so that the machine's other work hits both alike.
	rounds := 5
	if *timed {
		rounds = 101
	}
	for range rounds {
		for _, l := range loads {
			l.measureRequests()
		}
	}
	for _, name := range slices.Sorted(maps.Keys(loads[0].samples)) {
		a, b := median(loads[0].samples[name]), median(loads[1].samples[name])
		judge(t, a <= tolerance*b, "%-32s old %9.1f, new %9.1f, ratio %.2f", name, a, b, a/b)
	}
}

func (s *site) topics() []string {
	topics, err := s.admin.ListTopicsWithInternal(s.t.Context())
	must(s.t, err)
	return topics.Names()
}

// takeWritten returns the bytes that the nodes have written since the last call.
func (s *site) takeWritten() (bytes int64) {
	for _, c := range s.clusters() {
		bytes += c.disk.written.Swap(0)
	}
	return bytes
}

// load is one side of the comparison.
type load struct {
	*site
	conn     rawConn
	producer *rawProducer
	last     *kgo.Record
	written  int64
	samples  map[string][]float64
}

func newLoad(s *site) *load {
	s.work()
	s.wakeRareClients()
	conn := s.dialLeader()
	s.t.Cleanup(func() { conn.Close() })
	return &load{site: s, conn: conn, producer: conn.newProducer(), samples: map[string][]float64{}}
}

func (l *load) note(f figures) {
	for name, value := range f {
		l.samples[name] = append(l.samples[name], value)
	}
}

// second is so little work that the nodes' own writes stand out.
func (l *load) second() {
	l.produce()
	l.fetch()
}

func (l *load) produce() {
	l.last = l.producer.write(l.newRecord(rawPartition))
	l.ledger.add(l.last)
}

func (l *load) fetch() {
	l.conn.check(l.conn.fetch(rawPartition, l.last.Offset, 0, noSession).ErrorCode)
}

func (l *load) measureRequests() {
	runtime.GC()
	l.measure("Produce", 200, l.produce)
	l.measure("Fetch", 200, l.fetch)
	l.measure("Metadata", 100, func() { l.conn.call(&kmsg.MetadataRequest{Version: 8}) })
	l.measure("OffsetCommit", 50, func() { must(l.t, l.reader.CommitRecords(l.t.Context(), l.last)) })
	l.measure("a transaction", 10, func() { l.transact(true) })
	l.reader.catchUp(l.t)
}

// measure notes what a request costs the whole process, and so includes its client. The other site
// adds next to nothing, because the clock only moves if the request waits for a timer.
func (l *load) measure(name string, times int, request func()) {
	request() // fills the pools
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	began := cpuTime(l.t)
	for range times {
		request()
	}
	took := cpuTime(l.t) - began
	runtime.ReadMemStats(&after)
	l.note(figures{"allocations for " + name: float64(after.Mallocs-before.Mallocs) / float64(times)})
	if *timed {
		l.note(figures{"µs of CPU for " + name: float64(took.Microseconds()) / float64(times)})
	}
}
