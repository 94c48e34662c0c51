package liveness

import (
	"slices"
	"testing"
	"time"
)

func TestStuckClients(t *testing.T) {
	w := newWorld(t, 2)
	w.drive.Logs = true
	w.drive.load = 100 * mb
	w.clients.Writes.Waiting = 500
	for range 10 { // overloaded
		w.clients.Writes.Ended++
		w.expect(stuckAfter-2*round, "")
	}
	w.clients.Reads.Ended++
	w.expect(4*round, "clients_stuck")

	w.beside(5, Disk{Logs: true, Probed: true, Slow: true, Impaired: true, Lag: stuckAfter})
	w.wantBypass(false)
	w.beside(1, fastDisk(0))
	w.wantBypass(true)

	w.clients.Writes.Ended++
	w.expect(2*round, "clients_served")
	if w.expect(12*round, "disk_recovered"); w.Impaired("") {
		t.Error("the broker doesn't return")
	}
}

func TestNearlyStuckBrokerRelievesNobody(t *testing.T) {
	w := newWorld(t, 2)
	w.drive.Logs = true
	w.clients.Reads.Waiting = 1
	stuck := Disk{Logs: true, Slow: true, Impaired: true, Lag: stuckAfter}
	if w.beside(10, stuck); w.own.Dirs[0].CanReplace(stuck) {
		t.Errorf("%+v", w.own.Dirs[0])
	}
}

func TestOtherCausesOfWaitingClients(t *testing.T) {
	w := newWorld(t, 2)
	w.drive.Logs = true
	w.clients.Writes.Waiting = 1
	w.run(2 * round)
	w.now = w.now.Add(time.Hour) // a pause of the process
	w.run(2 * round)
	w.drive.call = time.Hour
	if w.run(2 * stuckAfter); slices.Contains(w.said, "clients_stuck") {
		t.Errorf("verdicts %v", w.said)
	}
}
