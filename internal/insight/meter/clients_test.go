package meter

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/insight/activity"
)

func named(id string) activity.Sender { return activity.Sender{Key: activity.Key{ClientID: id}} }

func TestConnectionsAreSummed(t *testing.T) {
	now := time.Unix(1000, 0)
	clients := NewClients(now)
	fetch := func(c *Connection, throttle time.Duration) {
		var notes activity.Notes
		notes.Use(activity.Read, "t", 1)
		c.Add(now, &activity.Request{Fetch: true, Throttle: throttle, Notes: &notes})
	}
	closed, open, renamed := clients.Open(named("a")), clients.Open(named("a")), clients.Open(named("a"))
	fetch(open, 0)
	now = now.Add(time.Minute)
	fetch(open, time.Second)
	fetch(closed, 0)
	fetch(renamed, 0)
	closed.Close(now)
	renamed.SetSender(now, named("b"))
	fetch(renamed, 0)
	if a := clients.Report(now, activity.Query{}).Clients[0]; a.Connections != 1 || a.Total.Requests != 4 || a.PerSecond.Requests != 0.3 || a.Total.ThrottledMs != 1000 {
		t.Errorf("%+v", a)
	}
	if r := clients.Readers(now, map[string]bool{"b": true}); len(r) != 1 {
		t.Errorf("%+v", r)
	}
	if r := clients.Readers(now, map[string]bool{"a": true, "b": true}); len(r) != 2 || r[0].LastThrottled.Sub(now) != time.Second || !r[1].LastThrottled.IsZero() || !r[1].LastFetch.Equal(now) {
		t.Errorf("%+v", r)
	}
	renamed.Close(now)
	now = now.Add(2 * activity.Retention)
	clients.Expire(now)
	if left := clients.Report(now, activity.Query{}).Clients; len(left) != 1 || left[0].Connections != 1 {
		t.Errorf("only the open connection should show: %+v", left)
	}
}

// countProduce returns what the server and the handler do for each Produce.
func countProduce() func() {
	now := time.Now()
	conn, notes := NewClients(now).Open(named("a")), new(activity.Notes)
	return func() {
		notes.Use(activity.Write, "orders", 1000)
		conn.Add(now, &activity.Request{BytesIn: 1100, BytesOut: 50, Notes: notes})
		notes.Reset()
	}
}

func TestCountingDoesNotAllocate(t *testing.T) {
	if n := testing.AllocsPerRun(100, countProduce()); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkCountProduce(b *testing.B) {
	b.ReportAllocs()
	count := countProduce()
	for b.Loop() {
		count()
	}
}
