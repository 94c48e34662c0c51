package liveness

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

const mb = 1 << 20

// withPartitions returns a broker whose disk has partitions.
func withPartitions(t *testing.T) *world {
	w := newWorld(t, 2)
	w.drive.Logs = true
	return w
}

// beside lets broker 3 describe its disks for some rounds.
func (w *world) beside(rounds int, others ...Disk) {
	for range rounds {
		d := description{Disks: Disks{3, 103, others}, number: w.link(3).disks.number + 1}
		w.Step(w.now, Event{Kind: ReplicaFetch, Node: 3, Epoch: -1, Disks: string(d.appendTo(nil))})
		w.run(round)
	}
}

func fastDisk(load int64) Disk { return Disk{Logs: true, Probed: true, Load: load} }

// otherIsBypassed lets broker 3 be bypassed and recover.
func (w *world) otherIsBypassed(load int64) {
	w.beside(2, Disk{Logs: true, Slow: true, Impaired: true, HasBetterPeer: true, Load: load})
	w.run(stale + round)
}

// wantBypass checks the report to the controller.
func (w *world) wantBypass(want bool) {
	w.t.Helper()
	if d := w.drive.told[0].Dirs[0]; (d.Slow && d.HasBetterPeer) != want {
		w.t.Fatalf("want a bypass: %v, but the heartbeat has %+v", want, d)
	}
}

func TestBusyDiskKeepsItsLeaders(t *testing.T) {
	w := withPartitions(t)
	w.drive.call, w.drive.load = 350*time.Millisecond, 100*mb
	w.beside(60, fastDisk(30*mb))
	w.expect(0, "disk_busy")
	w.wantBypass(false)
	if w.Impaired("") {
		t.Error("a busy directory delays writes with acks=1")
	}
	if !w.Busy("") {
		t.Error("doctor isn't told")
	}
	w.drive.call, w.drive.load = 0, 0
	w.beside(15, fastDisk(0))
	w.expect(0, "disk_recovered")
	if w.Busy("") {
		t.Error("an idle directory is busy")
	}
}

// Other programs load the disk of the other broker's metadata log, which would get no leader.
func TestBusyDiskBesideFastMetadataDisk(t *testing.T) {
	w := withPartitions(t)
	w.drive.call, w.drive.load = 350*time.Millisecond, 100*mb
	w.beside(10, fastDisk(30*mb), Disk{Metadata: true, Probed: true, Load: 100 * mb})
	w.expect(0, "disk_busy")
	w.wantBypass(false)
}

func TestSlowerUnderTheSameLoad(t *testing.T) {
	w := withPartitions(t)
	w.drive.call, w.drive.load = 350*time.Millisecond, 100*mb
	w.beside(2, fastDisk(90*mb))
	w.expect(0, "disk_slow")
	w.beside(30, fastDisk(0))
	w.wantBypass(true)
}

func TestLoadedDiskStalls(t *testing.T) {
	f := func(callBefore time.Duration, loadAfter int64, rounds int) {
		t.Helper()
		w := withPartitions(t)
		w.drive.call, w.drive.load = callBefore, 100*mb
		w.beside(10, fastDisk(0))
		w.drive.call, w.drive.load = time.Hour, loadAfter
		w.beside(rounds, fastDisk(0))
		w.wantBypass(true)
	}
	f(time.Millisecond, 0, 2)
	f(350*time.Millisecond, 0, 2)
	f(350*time.Millisecond, 100*mb, 11) // only the clients' writes hang
}

func TestLoadThatHasMovedStays(t *testing.T) {
	f := func(load int64, want bool) {
		t.Helper()
		w := withPartitions(t)
		w.otherIsBypassed(100 * mb)
		w.drive.call, w.drive.load = 350*time.Millisecond, load
		w.beside(5, fastDisk(100*mb))
		w.wantBypass(want)
	}
	f(100*mb, false)
	f(10*mb, true)
}

// A slow disk with only a metadata log loses no leaders, and holds none back.
func TestOnlyPartitionsAreBypassed(t *testing.T) {
	slowMetadata := Disk{Metadata: true, Slow: true, Impaired: true, HasBetterPeer: true, Load: 100 * mb}
	slowLogs := slowMetadata
	slowLogs.Logs, slowLogs.Metadata = true, false

	w := withPartitions(t)
	w.beside(2, fastDisk(0), slowMetadata)
	w.run(stale + round)
	w.drive.call, w.drive.load = 350*time.Millisecond, 100*mb
	w.beside(5, fastDisk(100*mb))
	w.wantBypass(true)

	w = withPartitions(t)
	w.beside(2, slowLogs, slowMetadata)
	w.beside(2, fastDisk(0), slowMetadata)
	w.drive.call, w.drive.load = 350*time.Millisecond, 100*mb
	w.beside(5, fastDisk(100*mb), slowMetadata)
	w.wantBypass(false)
}

// The load is unknown.
func TestBypassesEnd(t *testing.T) {
	slow := func(w *world, want bool) {
		t.Helper()
		w.drive.call = 350 * time.Millisecond
		w.beside(3, fastDisk(0))
		w.wantBypass(want)
	}
	circle := func() *world {
		w := withPartitions(t)
		for range maxBypasses + 1 { // one bad disk is no circle
			slow(w, true)
			w.drive.call = 0
			w.run(time.Minute)
		}
		w.otherIsBypassed(0)
		slow(w, false)
		return w
	}
	w := circle()
	w.run(bypassMemory)
	slow(w, true)

	w = circle()
	w.drive.call = time.Hour
	w.beside(2, fastDisk(0))
	w.wantBypass(true)
}

func TestLoadOnTheWire(t *testing.T) {
	d := description{Disks: Disks{3, 103, []Disk{fastDisk(125 * mb), {Metadata: true}}}}
	got := decodeDescriptions(string(d.appendTo(nil)))[0].Dirs
	if len(got) != 2 || got[0] != d.Dirs[0] || got[1] != d.Dirs[1] {
		t.Errorf("%+v", got)
	}
}

func TestReadsExcuseNoHangingWrites(t *testing.T) {
	noticedAfter := func(load int64) time.Duration {
		w := withPartitions(t)
		w.drive.call, w.drive.load = time.Millisecond, load
		w.run(5 * round)
		w.drive.call, w.drive.frozen = time.Hour, true
		began := w.now
		for !w.Impaired("") && w.now.Sub(began) < time.Minute {
			w.run(step)
		}
		return w.now.Sub(began)
	}
	if read, idle := noticedAfter(100*mb), noticedAfter(0); read != idle {
		t.Errorf("noticed after %v with readers, and after %v without", read, idle)
	}
}

// The last release expects the load in a second entry of its directory.
func TestEncodingOfLoad(t *testing.T) {
	slow := Disk{ID: kafka.DirectoryID{15: 7}, Logs: true, Metadata: true, Slow: true, Impaired: true, Lag: time.Second, Load: 4 * mb}
	d := description{Disks: Disks{3, 103, []Disk{slow}}, number: 9}
	const (
		header = "00000003" + "0000000000000067" + "00000009" + "0002"
		id     = "00000000000000000000000000000007"
		want   = header + id + "17" + "000003e8" + id + "00" + "00001000"
	)
	if got := hex.EncodeToString(d.appendTo(nil)); got != want {
		t.Errorf("sent %s, want %s", got, want)
	}
}
