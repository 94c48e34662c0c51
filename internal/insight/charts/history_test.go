package charts

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

const began Slot = 180_000_000

func anyName(string) bool { return true }

var everything = Access{Cluster: true, Topic: anyName, Group: anyName, AllTopics: func() bool { return true }}

// write ends the slots before began+end, with so many bytes per Step for each topic.
func write(h *History, end Slot, rate int64, topics ...string) {
	s := Sample{ProduceTime: float32(rate)}
	for _, name := range topics {
		s.Topics = append(s.Topics, Traffic{Topic: name, BytesIn: 10 * rate})
	}
	h.Add((began + end).Start(), s)
}

func read(h *History, first, width Slot, points int, names ...string) Report {
	return h.Read(Query{First: began + first, Width: width, Points: points, Broker: true, Loads: true, Topics: names, Groups: names}, everything)
}

func names(n, length int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf("%0*d", length, i))
	}
	return all
}

func check(t *testing.T, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestIdleIsZeroAndRestartIsAGap(t *testing.T) {
	h := New(began.Start())
	write(h, 1, 0)
	write(h, 2, 8, "a", "b", "__consumer_offsets")
	write(h, 3, 0)
	write(h, 5, 6, "a") // late
	r := read(h, -1, 1, 7, "a", "b", "unused")
	check(t, r.Broker[BytesIn], "[-1 0 16 0 3 3 -1]")
	check(t, r.Topics["a"][BytesIn], "[-1 0 8 0 3 3 -1]")
	check(t, r.Topics["b"][BytesIn], "[-1 0 8 0 0 0 -1]")
	check(t, r.Topics["unused"][BytesIn], "[-1 0 0 0 0 0 -1]")
	check(t, r.TopicLoads, "map[a:2.8 b:1.6]")
	r = read(h, -4, 3, 3)
	check(t, r.Broker[BytesIn], "[-1 8 2]")
	check(t, r.Broker[ProduceTime], "[-1 8 6]")
}

func TestSixHours(t *testing.T) {
	h := New(began.Start())
	write(h, 1, 1, "a", "gone")
	write(h, 2, 2, "a")
	write(h, 3, 3, "a")
	write(h, slots+1, 0)
	write(h, slots+2, 4, "a")
	check(t, read(h, 0, 1, 4, "a").Topics["a"][BytesIn], "[-1 -1 3 0]")
	check(t, read(h, slots, 1, 3, "a").Topics["a"][BytesIn], "[0 4 -1]")
	check(t, len(h.topics.rows), "1")
}

func TestClockIsSetBack(t *testing.T) {
	h := New(began.Start())
	write(h, 100, 1, "a")
	check(t, []bool{h.Due((began + 101).Start()), h.Due((began + 99).Start()), h.Due((began + 5).Start())}, "[true false true]")
	write(h, 5, 1, "a")
	write(h, 6, 7, "a")
	check(t, read(h, 4, 1, 3).Broker[BytesIn], "[-1 7 -1]")
}

func TestBusiestTopicsStay(t *testing.T) {
	h := New(began.Start())
	write(h, 1, 10, names(maxTopics, 3)...)
	write(h, 2, 11, "equal", "flood")
	write(h, 3, 99, "flood")
	r := read(h, 0, 1, 3, "equal", "flood", "000", "001")
	check(t, r.Topics["equal"][BytesIn], "[-1 -1 0]")
	check(t, r.Topics["flood"][BytesIn], "[-1 -1 99]")
	check(t, r.Topics["000"][BytesIn], "[-1 -1 0]")
	check(t, r.Topics["001"][BytesIn], "[10 0 0]")
	check(t, r.Broker[BytesIn], "[2000 22 99]")
	write(h, 5*halfLife, 0)
	write(h, 5*halfLife+1, 1, "small")
	check(t, read(h, 5*halfLife, 1, 1, "small").Topics["small"][BytesIn], "[1]")
}

func TestLag(t *testing.T) {
	h := New(began.Start())
	of := func(records int64) []Lag { return []Lag{{Group: "g", Records: records}} }
	for i, lags := range [][]Lag{of(5), nil, of(0), of(Unknown), of(3), {}, nil, of(7), nil} {
		write(h, Slot(i+1), 0)
		if lags != nil {
			h.AddLags(lags)
		}
	}
	r := read(h, -1, 1, 11, "g")
	check(t, r.Groups["g"][LagRecords], "[-1 5 5 0 -1 3 -1 -1 7 7 -1]")
	check(t, r.Broker[LagRecords], "[-1 5 5 0 -1 3 0 0 7 7 -1]")
}

func TestMemoryIsBounded(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before, h := heap(), New(began.Start())
	for round := range 10 {
		write(h, Slot(round+1), 1<<(2*round), names(1000, 240+round)...)
		topics := names(100, 240+round)
		var lags []Lag
		for _, name := range append(names(200, 30_000), names(1000, maxName-round)...) {
			lags = append(lags, Lag{Group: name, Topics: topics, Records: 1 << (2 * round)})
		}
		h.AddLags(lags)
	}
	size := heap() - before
	t.Log(size, "bytes")
	if size > 10e6 {
		t.Error("that is more than 10 MB")
	}
	check(t, len(h.topics.rows)+len(h.groups.rows), fmt.Sprint(maxTopics+maxGroups))
}

func TestAccess(t *testing.T) {
	h := New(began.Start())
	write(h, 1, 1, "open", "secret")
	h.AddLags([]Lag{{Group: "mixed", Topics: []string{"secret"}}})
	write(h, 2, 1, "open")
	h.AddLags([]Lag{
		{Group: "open", Topics: []string{"open"}}, {Group: "secret"}, {Group: "mixed", Topics: []string{"open"}},
		{Group: "wide", Topics: append(names(1000, 4), "secret")},
	})
	all := []string{"open", "secret", "mixed", "wide"}
	check(t, len(read(h, 0, 1, 2, all...).Groups), "4")
	may := func(name string) bool { return !strings.HasPrefix(name, "secret") }
	for _, cluster := range []bool{false, true} {
		r := h.Read(Query{First: began, Width: 1, Points: 2, Broker: true, Loads: true, Topics: all[:2], Groups: all},
			Access{Cluster: cluster, Topic: may, Group: may, AllTopics: func() bool { return false }})
		check(t, r.Broker != nil, fmt.Sprint(cluster))
		check(t, []any{len(r.Topics), len(r.Groups), r.TopicLoads, r.GroupLoads}, "[1 1 map[open:1] map[open:0]]")
	}
}

func TestQueryLimits(t *testing.T) {
	check(t, Query{First: began, Width: 6, Points: MaxPoints}.Valid(), "true")
	for _, q := range []Query{
		{}, {Width: 7, Points: MaxPoints}, {Width: 1, Points: MaxPoints + 1}, {Width: 1 << 62, Points: 4}, {Width: -1, Points: -1},
		{First: -1, Width: 1, Points: 1}, {First: 1<<63 - 1, Width: 1, Points: 1}, {Width: 1, Points: 1, Groups: names(MaxNames+1, 1)},
	} {
		check(t, q.Valid(), "false")
	}
}

func TestPace(t *testing.T) {
	f := func(positions int, growth int64, wake Slot, want string) {
		t.Helper()
		var p Pace
		var at []Slot
		for s := Slot(0); len(at) < 8; s++ {
			if s == wake {
				p.Wake()
			}
			if p.Due(began + s) {
				p.Measured(began+s, []Lag{{Group: "g", Records: growth * int64(s), Seconds: int64(s)}}, positions)
				at = append(at, s)
			}
		}
		check(t, at, want)
	}
	f(10, 1, 0, "[0 1 2 3 4 5 6 7]")
	f(10, 0, 0, "[0 1 3 7 15 31 63 95]")
	f(10, 0, 20, "[0 1 3 7 15 20 22 26]")
	f(45_000, 1, 5, "[0 10 20 30 40 50 60 70]")
}
