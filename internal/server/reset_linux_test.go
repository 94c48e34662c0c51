package server

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"
)

// idle waits until the server would reset every connection that has nothing to deliver.
func idle(t *testing.T, s *Server) {
	t.Helper()
	eventually(t, "the connections are idle", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.conns {
			if time.Since(time.UnixMilli(c.active.Load())) < 2*resetAfter {
				return false
			}
		}
		return true
	})
}

func TestStopResetsIdleConnections(t *testing.T) {
	w := start(t, Config{}, nil)
	c := w.dial()
	c.send(frame(echoKey, 0, 1, false, nil))
	c.expect(1, "")
	idle(t, w.Server)
	if err := w.Stop(context.Background()); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read after the stop: %v", err)
	}
}

// TestStopDeliversToSlowReaders stops a server whose kernel still holds the end of a response.
func TestStopDeliversToSlowReaders(t *testing.T) {
	w := start(t, Config{}, nil)
	c := w.dial()
	body := strings.Repeat("x", 512<<10)
	c.send(frame(echoKey, 0, 1, false, []byte(body)))
	idle(t, w.Server)
	stopped := make(chan error)
	go func() { stopped <- w.Stop(context.Background()) }()
	idle(t, w.Server)
	c.expect(1, body)
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}

// A small response ends the idleness of a connection, however old its request is.
func TestSmallResponseEndsIdleness(t *testing.T) {
	c := &conn{now: time.Now().Add(time.Hour)} // a busy machine must not make the response old
	if c.sent(10); c.idleFor(resetAfter) {
		t.Error("the connection counts as idle")
	}
}
