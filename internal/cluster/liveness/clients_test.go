package liveness

import (
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/vfs/dirhealth"
)

func TestStuckClients(t *testing.T) {
	w := newWorld(t, 2)
	w.drive.Logs = true
	w.drive.load = 100 * mb
	w.clients.Writes.Waiting = 500
	for range 10 { // overloaded
		w.clients.Writes.Ended++
		w.expect(dirhealth.StuckAfter-2*round, "")
	}
	w.clients.Reads.Ended++
	w.expect(4*round, "clients_stuck")

	w.beside(5, Disk{Logs: true, Probed: true, Slow: true, Impaired: true, Lag: dirhealth.StuckAfter})
	w.wantBypass(false)
	w.beside(1, fastDisk(0))
	w.wantBypass(true)

	w.clients.Writes.Ended++
	w.expect(2*round, "clients_served")
	w.expect(12*round, "disk_recovered")
	if w.Impaired("") {
		t.Error("the broker doesn't return")
	}
}

func TestNearlyStuckBrokerRelievesNobody(t *testing.T) {
	w := newWorld(t, 2)
	w.drive.Logs = true
	w.clients.Reads.Waiting = 1
	stuck := Disk{Logs: true, Slow: true, Impaired: true, Lag: dirhealth.StuckAfter}
	w.beside(10, stuck)
	if w.own.Dirs[0].CanReplace(stuck) {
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
	w.run(2 * dirhealth.StuckAfter)
	if slices.Contains(w.said, "clients_stuck") {
		t.Errorf("verdicts %v", w.said)
	}
}

func TestHangingReadsCountForTheirDirectory(t *testing.T) {
	f := func(cold bool, inHandlers uint64) {
		t.Helper()
		w := newWorld(t, 2)
		w.drive.Logs, w.drive.load = true, 100*mb
		w.drive.others = []Sample{{Name: "healthy", Logs: true}}
		w.clients.Reads.Waiting = inHandlers
		reads := &w.drive.Calls
		if cold {
			reads = &w.drive.ColdReads
		}
		reads.Waiting = 4
		for range 3 { // saturated
			reads.Ended++
			w.clients.Reads.Ended++
			w.expect(dirhealth.StuckAfter-2*round, "")
		}
		w.expect(dirhealth.StuckAfter, "disk_slow")
		w.beside(2, fastDisk(0))
		w.wantBypass(true)
		if w.Impaired("healthy") {
			t.Error("the other directory is blamed")
		}
		reads.Waiting, w.clients.Reads.Waiting = 0, 0
		w.expect(14*round, "disk_recovered")
	}
	f(true, 0)
	f(true, 1)
	f(false, 1)
}

func TestStuckLargeRequests(t *testing.T) {
	w := newWorld(t, 2)
	w.clients.Large.Waiting = 3
	w.expect(dirhealth.StuckAfter+2*round, "clients_stuck")
	w.clients.Large.Ended++
	w.expect(2*round, "clients_served")
}
