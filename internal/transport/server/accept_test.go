package server

import (
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// startCombined starts the listeners of a node that is both a broker and a controller.
func startCombined(t *testing.T, c Config) *world {
	c.Listeners = []Listener{{Name: "BROKER", Host: "127.0.0.1", Protected: true}, {Name: "CONTROLLER", Host: "127.0.0.1", Controller: true}}
	return start(t, c, nil)
}

// ping sends a request and waits for its response.
func (c *client) ping() *client {
	c.t.Helper()
	c.send(frame(echoKey, 0, 1, false, nil))
	c.expect(1, "")
	return c
}

// The broker's clients must not displace the controller's connections, which carry the quorum.
func TestLimitsAreSeparate(t *testing.T) {
	for _, limits := range []Limits{{Connections: 2}, {PerIP: 2}} {
		w := startCombined(t, Config{Limits: limits})
		voter := w.dialTo("CONTROLLER").ping()
		w.dialTo("BROKER").ping()
		w.dialTo("BROKER").ping()
		voter.ping()
		w.dialTo("CONTROLLER").ping()
	}
}

// max.connections would have no effect if a broker's only listener were exempt.
func TestOnlyListenerIsLimited(t *testing.T) {
	w := startCombined(t, Config{Limits: Limits{Connections: 1}})
	w.dialTo("BROKER").ping()
	l := w.listeners[0]
	if full, _ := w.quota.full(l); !full {
		t.Fatal("the listener would accept a second connection")
	}
	if err := w.Add(t.Context(), Listener{Name: "CLIENTS", Host: "127.0.0.1", Table: l.Table}); err != nil {
		t.Fatal(err)
	}
	w.dialTo("BROKER").ping()
}

// Large requests to the broker must not hold up the controller.
func TestBudgetsAreSeparate(t *testing.T) {
	w := startCombined(t, Config{QueuedBytes: 100_000})
	body := make([]byte, 200_000)
	w.dialTo("BROKER").send(frame(echoKey, 0, 1, false, body)[:100_000])
	wait.Until(t, "the budget is taken", func() bool { return w.budget.available.Load() < 0 })
	c := w.dialTo("CONTROLLER")
	c.send(frame(echoKey, 0, 1, false, body))
	c.expect(1, string(body))
}

// open returns the number of a listener's connections.
func (w *world) open(listener string) int64 { return w.Metrics(listener).Connections.Load() }

// Silent clients on the brokers' own listener must neither use more descriptors than allowed, nor
// displace a connection that is in use, nor keep another one out.
func TestDescriptorsOfSharedListener(t *testing.T) {
	const most = 16
	w := startCombined(t, Config{BrokerDescriptors: most, ControllerDescriptors: most, turnover: time.Nanosecond})
	for _, listener := range []string{"BROKER", "CONTROLLER"} {
		node := w.dialTo(listener).ping()
		for range 3 * most {
			w.dialTo(listener)
		}
		w.dialTo(listener).ping()
		node.ping()
		wait.Until(t, "the connections are within the limit", func() bool { return w.open(listener) <= most })
	}
	wait.Until(t, "all descriptors to count as used", func() bool { return w.DescriptorsUsed() == 1 })
	if n := strings.Count(w.log.String(), "raise the limit of open files"); n != 2 {
		t.Errorf("%d warnings, want one for the broker and one for the controller", n)
	}
}

// Clients on a listener of their own wait, and make room for brokers.
func TestDescriptorsOfSeparateListeners(t *testing.T) {
	w := start(t, Config{BrokerDescriptors: 3, turnover: time.Nanosecond,
		Listeners: []Listener{{Name: "CLIENTS", Host: "127.0.0.1"}, {Name: "BROKERS", Host: "127.0.0.1", Protected: true}}}, nil)
	first := w.dialTo("BROKERS").ping()
	w.dialTo("CLIENTS").ping()
	w.dialTo("CLIENTS").ping()
	if full, _ := w.quota.full(w.listeners[0]); !full {
		t.Error("the clients' listener would accept another connection")
	}
	w.dialTo("BROKERS").ping()
	w.dialTo("BROKERS").ping()
	wait.Until(t, "the clients are disconnected", func() bool { return w.open("CLIENTS") == 0 })
	first.ping()
}

func TestAcceptErrorsAreLoggedRarely(t *testing.T) {
	var out strings.Builder
	l := &listener{s: &Server{log: slog.New(slog.NewTextHandler(&out, nil))}}
	for d := time.Duration(0); d < 90*time.Second; d += acceptRetry {
		l.acceptFailed(time.Unix(0, 0).Add(d), syscall.EMFILE)
	}
	if n := strings.Count(out.String(), "\n"); n != 2 {
		t.Errorf("logged %d lines in 90 seconds, want 2", n)
	}
}

// Connections that never send a request must not keep clients out of their own listener.
func TestSilentConnectionsMakeRoom(t *testing.T) {
	w := start(t, Config{BrokerDescriptors: 3, silence: time.Second,
		Listeners: []Listener{{Name: "CLIENTS", Host: "127.0.0.1"}, {Name: "BROKERS", Host: "127.0.0.1", Protected: true}}}, nil)
	first := w.dialTo("CLIENTS").ping()
	for range 3 {
		w.dialTo("CLIENTS")
	}
	w.dialTo("CLIENTS").ping()
	first.ping()
}
