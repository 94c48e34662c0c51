package peer

// These tests check that a process is only reported as ended when its address refuses connections
// it used to accept.

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

func TestWatch(t *testing.T) {
	n := newNode(t)
	nobody, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	never := Endpoint{Host: "127.0.0.1", Port: uint16(nobody.Addr().(*net.TCPAddr).Port)}
	nobody.Close()
	c := newClient(t, Config{})
	ended := make(chan string, 10)
	var closed atomic.Int32
	var refuses atomic.Int64
	c.Watch(t.Context(), []Endpoint{never, n.to}, Watcher{Closed: func() { closed.Add(1) }, Ended: func() { ended <- "node" }, Returned: func() { ended <- "nobody" }})
	c.Watch(t.Context(), []Endpoint{never}, Watcher{Ended: func() { ended <- "never reached" }, Refuses: func() { refuses.Add(1) }})
	ctx, cancel := context.WithCancel(t.Context())
	c.Watch(ctx, []Endpoint{n.to}, Watcher{Ended: func() { ended <- "cancelled" }})
	accepted := func(want int64) {
		t.Helper()
		for end := time.Now().Add(10 * time.Second); n.accepted.Load() < want; time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%d connections, want %d", n.accepted.Load(), want)
			}
		}
	}
	accepted(2)
	n.dropAll() // like a server that closes idle connections
	accepted(4)
	if closed.Load() != 1 {
		t.Errorf("a closed connection is reported %d times", closed.Load())
	}
	cancel()
	select {
	case who := <-ended:
		t.Fatalf("%s is reported while the node takes connections", who)
	case <-time.After(50 * time.Millisecond):
	}
	if refuses.Load() == 0 {
		t.Error("nobody was told that an address refuses")
	}
	n.stop()
	select {
	case who := <-ended:
		if who != "node" {
			t.Fatalf("%s is reported", who)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("the end isn't noticed")
	}
	select {
	case who := <-ended:
		t.Fatalf("%s is reported too", who)
	case <-time.After(50 * time.Millisecond):
	}
}
