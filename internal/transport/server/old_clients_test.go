package server

import (
	"strconv"
	"testing"
	"time"
)

func TestOldClientsAreLoggedOnce(t *testing.T) {
	var o oldClients
	now := time.Unix(1000, 0)
	f := func(clients, want int) {
		t.Helper()
		lines := 0
		for i := range clients {
			if log, _ := o.admit(now, oldClient{id: strconv.Itoa(i)}); log {
				lines++
			}
		}
		if lines != want {
			t.Errorf("%d lines, want %d", lines, want)
		}
	}
	f(2, 2)
	f(2, 0)
	f(oldClientLines+5, oldClientLines-2)
	now = now.Add(oldClientPeriod)
	f(oldClientLines+5, 5)
	for i := range 2 * maxOldClients {
		now = now.Add(oldClientPeriod)
		o.admit(now, oldClient{id: strconv.Itoa(i)})
	}
	if len(o.logged) > maxOldClients {
		t.Errorf("%d clients are kept", len(o.logged))
	}
}
