package activity

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"
)

func sender(id string) Sender { return Sender{Key: Key{User: "User:ann", ClientID: id}} }

// write adds a connection with one request.
func (t *Table) write(at time.Duration, id string, bytes int, topics ...string) {
	tally, notes := Tally{Sender: sender(id)}, Notes{}
	for _, topic := range topics {
		notes.Use(Write, topic, bytes)
	}
	tally.Add(&Request{At: at, BytesIn: bytes, Notes: &notes})
	t.Take(at, &tally)
}

func (t *Table) ranked(now time.Duration, q Query) []Client {
	return q.Rank(t.Report(now, q, nil).Clients)
}

func TestRates(t *testing.T) {
	var table Table
	for s := range 65 {
		table.write(time.Duration(s)*time.Second, "a", 1000, "t")
	}
	table.write(time.Second, "a", 5000, "t") // the tally of a connection that was idle
	f := func(now time.Duration, want float64) {
		t.Helper()
		if c := table.ranked(now, Query{})[0]; c.PerSecond.BytesIn != want || c.Writes[0].BytesPerSecond != want || c.Total.BytesIn != 70_000 {
			t.Errorf("at %v: %+v", now, c)
		}
	}
	f(65*time.Second, 1000)
	f(70*time.Second, 500)
	f(80*time.Second, 0)
}

func TestTopicRanksByItsOwnBytes(t *testing.T) {
	var table Table
	table.write(1, "a", 1e6, "other")
	table.write(1, "a", 10, "t")
	table.write(1, "b", 20, "t")
	table.write(1, "c", 30, "other")
	if got := table.ranked(1, Query{Topic: "t"}); len(got) != 2 || got[0].ClientID != "b" {
		t.Errorf("%+v", got)
	}
}

func TestGoneClientsCostNothing(t *testing.T) {
	var table Table
	table.write(1, "gone", 1, "t")
	table.write(1, "stays", 1, strings.Split("abcdefghijklm", "")...)
	table.write(Retention, "stays", 1, "m")
	table.Expire(Retention + time.Minute)
	if got := table.ranked(Retention, Query{}); len(got) != 1 || len(got[0].Writes) != 1 || got[0].Writes[0].Bytes != 2 {
		t.Errorf("%+v", got)
	}
	table.Expire(3 * Retention)
	if table.size != 0 || table.byKey != nil {
		t.Errorf("%d bytes are left", table.size)
	}
}

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestMillionClients(t *testing.T) {
	f := func(clients, idBytes, topicCount int) {
		t.Helper()
		var topics []string
		for i := range topicCount {
			topics = append(topics, fmt.Sprint("topic-", i))
		}
		var table Table
		var now time.Duration
		prefix, before, peak, measured := strings.Repeat("x", idBytes), liveHeap(), 0, false
		for i := range clients {
			now += 50 * time.Microsecond
			table.write(now, prefix+strconv.Itoa(i), 100, topics...)
			if i > clients/2 && i%(clients/1000) == 0 { // it begins when the table is full
				table.write(now, "busy", 100, "t")
			}
			nearlyFull := table.size > maxTableBytes/100*99
			if nearlyFull && !measured && i > clients/10*9 {
				peak = max(peak, liveHeap()-before)
			}
			measured = nearlyFull
		}
		t.Logf("%d ids of %d bytes with %d topics: %.1f MB, and %d are left", clients, idBytes, topicCount, float64(peak)/1e6, table.Len())
		if top := table.ranked(now, Query{})[0]; peak == 0 || peak > 20e6 || top.ClientID != "busy" || top.Total.Requests != 499 || !table.Report(now, Query{}, nil).Full {
			t.Errorf("%d bytes, and the busiest is %+v", peak, top)
		}
	}
	if !testing.Short() {
		f(1_000_000, 10, 1)
		f(50_000, 32_000, 1)
	}
	f(5000, 10, 120)
}

func TestOneClientCannotFillTheTable(t *testing.T) {
	var table Table
	table.write(1, "quiet", 1)
	for i := range 1000 {
		table.write(1, "loud", 1, strings.Repeat("x", 32_000)+strconv.Itoa(i))
	}
	if r := table.Report(1, Query{}, nil); len(r.Clients) != 2 || !r.Full || table.size > 2*maxClientBytes {
		t.Errorf("%d clients in %d bytes", len(r.Clients), table.size)
	}
}

func TestEachOldClientIsLoggedOnce(t *testing.T) {
	var table Table
	f := func(now time.Duration, clients int, refused bool, want int) {
		t.Helper()
		table.Expire(now)
		lines := len(table.TakeNotices(now))
		for i := range clients {
			if table.AddNotice(now, new(sender(strconv.Itoa(i))), refused, "") != nil {
				lines++
			}
		}
		if lines != want {
			t.Errorf("%d lines, want %d", lines, want)
		}
	}
	f(0, 2, false, 2)
	f(0, 2, false, 0)
	f(0, 2, true, 2)
	f(0, 2, true, 0)
	f(0, noticesPerMinute+5, false, noticesPerMinute-4)
	f(2*Retention, 0, false, 7) // they never came back
	f(3*Retention, 0, false, 0)
}

func TestMerge(t *testing.T) {
	var one, two Table
	one.write(1, "spread", 60_000, "a", "b")
	one.write(1, "local", 100_000)
	two.write(1, "spread", 60_000, "b")
	got := Query{}.Rank(Merge(append(one.ranked(1, Query{}), two.ranked(1, Query{})...)))
	if len(got) != 2 || got[0].Total.BytesIn != 120_000 || fmt.Sprint(got[0].Writes) != "[{b 0 120000 120000} {a 0 60000 60000}]" {
		t.Errorf("%+v", got)
	}
}
