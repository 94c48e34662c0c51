package server

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/quota"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func TestCreationRates(t *testing.T) {
	w := start(t, Config{
		Limits:    Limits{CreationRate: 10, Listeners: map[string]ListenerLimits{"FEW": {CreationRate: 2}}},
		Listeners: []Listener{{Name: "MANY", Host: "127.0.0.1"}, {Name: "FEW", Host: "127.0.0.1"}, {Name: "BROKERS", Host: "127.0.0.1", Protected: true}},
	}, nil)
	many, few, brokers, now := w.listeners[0], w.listeners[1], w.listeners[2], time.Now()
	// f counts n connections, and checks the verdict on the last one.
	f := func(l *listener, from string, n int, wantMs int64, wantRefused bool) {
		t.Helper()
		for range n - 1 {
			l.countCreation(now, netip.MustParseAddr(from))
		}
		if delay, refused := l.countCreation(now, netip.MustParseAddr(from)); delay.Milliseconds() != wantMs || refused != wantRefused {
			t.Errorf("delay %v, refused %v", delay, refused)
		}
	}
	f(few, "::1", 21, 500, false)
	f(brokers, "::1", 500, 0, false)
	f(many, "::1", 80, 100, false)
	f(many, "::1", 500, 1000, false)
	now = now.Add(time.Minute)
	w.SetAddressRates(map[string]int{"": 2, "::2": 4})
	f(many, "::1", 500, 500, true) // refused connections count nowhere
	f(many, "::3", 20, 0, false)
	f(many, "::2", 41, 250, true)
	w.SetAddressRates(nil)
	f(many, "::1", 1, 0, false)
}

func TestAddressRateCloses(t *testing.T) {
	// This window is too short for even one connection.
	w := start(t, Config{QuotaWindow: quota.Window{Samples: 2, Sample: time.Millisecond}}, nil)
	earlier := w.dial().ping()
	w.SetAddressRates(map[string]int{"127.0.0.1": 1})
	w.dial().closed()
	earlier.ping()
	w.SetAddressRates(nil)
	w.dial().ping()
}

func TestMutedConnectionReturnsBudget(t *testing.T) {
	const budget = 8 << 20
	w := start(t, Config{QueuedBytes: budget}, map[int16]rpc.Handler{echoKey: func(r *rpc.Request) *rpc.Pending {
		r.Response.Throttle = time.Millisecond
		if r.CorrelationID == 3 {
			r.Response.Throttle = time.Hour
		}
		return nil
	}})
	large := func(id int32) []byte { return frame(echoKey, 0, id, false, make([]byte, 40_000)) }
	c := w.dial()
	c.send(large(1), large(2), large(3), large(4)[:100])
	for id := range int32(3) {
		c.expect(id+1, "")
	}
	wait.Until(t, "the budget is free", func() bool { return w.budget.left() == newBudget(budget).left() })
}

func TestAddressRatesExpireWithoutConnections(t *testing.T) {
	w, now := start(t, Config{}, nil), time.Now()
	w.SetAddressRates(map[string]int{"": 2})
	l := w.listeners[0]
	l.countCreation(now, netip.IPv6Loopback())
	f := func(after time.Duration, want int) {
		t.Helper()
		w.ExpireAddressRates(now.Add(after))
		if got := len(slices.Collect(l.quota.rates.addresses.Values(now))); got != want {
			t.Errorf("%d addresses after %v, want %d", got, after, want)
		}
	}
	f(time.Minute, 1)
	f(time.Hour, 0)
}
