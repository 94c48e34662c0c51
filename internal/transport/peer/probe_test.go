package peer

import (
	"context"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"time"
)

func TestProbe(t *testing.T) {
	c := New(Config{Dial: func(_ context.Context, _, address string) (net.Conn, error) {
		switch address {
		case "refuses:1":
			return nil, syscall.ECONNREFUSED
		case "unreachable:1":
			return nil, syscall.EHOSTUNREACH
		}
		conn, _ := net.Pipe()
		return conn, nil
	}}, slog.New(slog.DiscardHandler))
	f := func(refused bool, hosts ...string) {
		t.Helper()
		var to []Endpoint
		for _, h := range hosts {
			to = append(to, Endpoint{h, 1})
		}
		result := make(chan error, 1)
		c.Probe(to, time.Minute, func(err error) { result <- err })
		if err := <-result; Refused(err) != refused {
			t.Errorf("%v: %v", hosts, err)
		}
	}
	f(true, "refuses", "refuses")
	f(false, "refuses", "listens")
	f(false, "unreachable", "refuses")
	f(false)
	c.Close()
	f(false, "refuses")
}
