package server

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/internal/security/sasl"
	"github.com/highwater/highwater/internal/testkit/wait"
)

func TestMechanismsAreMaintainedWhileInUse(t *testing.T) {
	var running atomic.Int32
	mechanisms := []sasl.Mechanism{{Name: "PLAIN"}, {Name: "OAUTHBEARER", Maintain: func() func() {
		running.Add(1)
		return func() { running.Add(-1) }
	}}}
	named := func(name string) Listener {
		return Listener{Name: name, Host: "127.0.0.1", Table: table(nil), SASL: mechanisms}
	}
	f := func(err error, want int32) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		wait.Until(t, "the number of maintained mechanisms", func() bool { return running.Load() == want })
	}
	s, err := New(Config{Listeners: []Listener{named("A")}}, slog.New(slog.DiscardHandler))
	f(err, 0)
	f(s.Listen(t.Context()), 1)
	f(s.SetSASL("A", mechanisms), 1)
	f(s.Add(t.Context(), named("B")), 2)
	f(s.Remove("B"), 1)
	f(s.Stop(t.Context()), 0)
}

func TestOnlyIPv4(t *testing.T) {
	t.Setenv("KAFKA_OPTS", "-Djava.net.preferIPv4Stack=true")
	s, err := New(Config{Listeners: []Listener{{Name: "A", Table: table(nil)}}}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	err = s.Listen(t.Context())
	addr, _ := s.Addr("A")
	if err := errors.Join(err, s.Stop(t.Context())); err != nil || !addr.Addr().Unmap().Is4() {
		t.Errorf("bound %v: %v", addr, err)
	}
}
