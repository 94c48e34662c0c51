package peer

import (
	"context"
	"fmt"
	"net"
	"syscall"
	"testing"
)

// TestDialRefused tests that dialer only reports a refusal if all of a host's addresses refuse.
func TestDialRefused(t *testing.T) {
	silent := context.DeadlineExceeded
	f := func(first, second error, want bool) {
		t.Helper()
		answers := map[string]error{"[::1]:1": first, "127.0.0.1:1": second, "node:1": first} // like net.Dialer, return the first address's error
		d := dialer{
			connect: func(_ context.Context, _, address string) (net.Conn, error) {
				return nil, fmt.Errorf("dial %s: %w", address, answers[address])
			},
			lookup: func(context.Context, string) ([]string, error) { return []string{"::1", "127.0.0.1"}, nil },
		}
		if _, err := d.dial(t.Context(), "tcp", "node:1"); Refused(err) != want {
			t.Errorf("%v, %v: %v", first, second, err)
		}
	}
	f(syscall.ECONNREFUSED, syscall.ECONNREFUSED, true)
	f(syscall.ECONNREFUSED, silent, false)
	f(silent, syscall.ECONNREFUSED, false)
}
