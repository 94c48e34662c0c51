package liveness

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/vfs/dirhealth"
)

// drive is the directory of a world's broker.
type drive struct {
	Sample
	// A writer makes one call after the other. Each takes call, or there is no writer if that is 0.
	call, probe time.Duration
	due         time.Time // the end of the writer's call
	probed      time.Time // the end of the probe that is under way
	load        int64     // bytes per second
	frozen      bool      // the load consists of reads
	others      []Sample  // further directories
	turned      time.Time
	probes      int
	ticks       int
	told        []description // by the last heartbeat
}

// turn moves the writer and the probe on, and returns the samples.
func (d *drive) turn(w *world) []Sample {
	if !d.turned.IsZero() {
		moved := uint64(float64(d.load) * w.now.Sub(d.turned).Seconds())
		d.Bytes += moved
		if !d.frozen {
			d.Written += moved / 100
		}
	}
	d.turned = w.now
	d.Writes.Waiting = 0
	if d.call > 0 {
		d.Writes.Waiting = 1
		if d.due.IsZero() {
			d.due = w.now.Add(d.call)
		}
		for ; !d.due.After(w.now); d.due = d.due.Add(d.call) {
			d.Writes.Ended++
		}
	} else {
		d.due = time.Time{}
	}
	if !d.probed.IsZero() && !d.probed.After(w.now) {
		d.probed = time.Time{}
		w.Probed(w.now, d.Name, true)
	}
	return append([]Sample{d.Sample}, d.others...)
}

func (d *drive) take(w *world, r Ready) {
	if r.Probe != nil {
		d.probes, d.probed = d.probes+1, w.now.Add(d.probe)
	}
	if r.Disks != nil {
		d.told = decodeDescriptions(string(r.Disks))
	}
}

func TestSlowDirectory(t *testing.T) {
	f := func(call time.Duration, want string) {
		t.Helper()
		w := newWorld(t, 2)
		w.drive.call = call
		w.expect(900*time.Millisecond, "")
		w.expect(1500*time.Millisecond, want)
		w.expect(long, "")
		if (w.drive.probes > 0) != (want != "") || w.Impaired("") != (want != "") {
			t.Errorf("calls of %v: %d probes", call, w.drive.probes)
		}
	}
	f(time.Hour, "disk_slow")
	f(700*time.Millisecond, "disk_slow")
	f(200*time.Millisecond, "disk_slow")
	f(90*time.Millisecond, "")
	f(60*time.Millisecond, "") // a sync of a healthy, busy file system
	f(20*time.Millisecond, "")
	f(50*time.Microsecond, "") // always busy, but fast
}

func TestIdleDirectoryCostsNothing(t *testing.T) {
	w := newWorld(t, 2)
	w.drive.ticks = 0
	w.expect(long, "")
	if w.drive.probes > 0 || w.drive.told != nil || w.drive.ticks > int(long/(400*time.Millisecond)) {
		t.Errorf("%+v", w.drive)
	}
}

func TestShortStallIsNoVerdict(t *testing.T) {
	w := newWorld(t, 2)
	for range 10 {
		w.drive.call = time.Hour
		w.run(800 * time.Millisecond)
		w.drive.call = 0
		w.expect(3*time.Second, "")
	}
}

// A call looks long if the process doesn't run, but then the ticks are late too.
func TestStarvedNodeHasNoSlowDisk(t *testing.T) {
	w := newWorld(t, 2)
	w.drive.call = time.Hour
	for range 100 {
		w.now = w.now.Add(2 * step)
		w.run(10 * time.Millisecond)
	}
	if slices.Contains(w.said, "disk_slow") {
		t.Errorf("verdicts %v", w.said)
	}
}

func TestDirectoryMustProveItself(t *testing.T) {
	w := newWorld(t, 2)
	for _, proof := range []time.Duration{10 * round, 20 * round, 40 * round, 40 * round} {
		w.drive.Full = true
		w.expect(5*time.Second, "disk_full")
		w.drive.Full, w.drive.probe = false, 4*dirhealth.SlowProbe
		w.expect(time.Minute, "")
		w.drive.probe = 0
		w.expect(proof-2*round, "")
		w.expect(4*round, "disk_recovered")
	}
	probes := w.drive.probes
	w.expect(10*time.Minute, "")
	if w.drive.probes != probes || w.drive.told[0].Dirs != nil {
		t.Errorf("after the recovery: %+v", w.drive)
	}
	w.drive.Full = true
	w.expect(time.Second, "disk_full")
	w.drive.Full = false
	w.expect(12*round, "disk_recovered")
}

// tell lets broker 3 describe a slow disk in a ping.
func (w *world) tell(epoch kafka.BrokerEpoch, number uint32) {
	d := description{Disks: Disks{3, epoch, []Disk{{Logs: true, Slow: true, Impaired: true, Lag: time.Second}}}, number: number}
	w.Step(w.now, Event{Kind: ReplicaFetch, Node: 3, Epoch: -1, Disks: DisksInPing(extension.DisksRackPrefix + string(d.appendTo(nil)))})
}

func TestWitnessProbesAndRelays(t *testing.T) {
	w := newWorld(t, 2)
	w.tell(99, 7) // another process
	w.run(time.Second)
	if w.drive.probes > 0 {
		t.Error("a description with another broker epoch counts")
	}
	w.tell(103, 1)
	w.run(step)
	if told := w.drive.told; len(told) != 2 || !told[0].Dirs[0].CanReplace(told[1].Dirs[0]) || told[1].Broker != 3 {
		t.Errorf("the heartbeat has %+v", told)
	}
	w.run(stale + round)
	probes := w.drive.probes
	w.tell(103, 1) // a repetition doesn't revive it
	w.run(long)
	if w.drive.probes != probes || len(w.drive.told) != 1 || w.drive.told[0].Dirs != nil {
		t.Errorf("after its expiry: %+v", w.drive)
	}
}

func TestDiskOfReplica(t *testing.T) {
	a, b, meta := Disk{ID: kafka.DirectoryID{1}, Logs: true}, Disk{ID: kafka.DirectoryID{2}, Logs: true}, Disk{ID: kafka.DirectoryID{3}, Metadata: true}
	f := func(id kafka.DirectoryID, want Disk, dirs ...Disk) {
		t.Helper()
		if got := (Disks{Dirs: dirs}).Of(id); got != want {
			t.Errorf("%v among %v: %v", id, dirs, got)
		}
	}
	f(b.ID, b, a, b, meta)
	f(kafka.DirMigrating, a, a, meta)
	f(kafka.DirUnassigned, Disk{}, a, b)
	f(kafka.DirLost, Disk{}, a)
	a.Full = true
	f(kafka.DirUnassigned, Disk{}, a, b)
	b.Full = true
	f(kafka.DirUnassigned, b, a, b, meta)
}

func TestDescriptionsOnTheWire(t *testing.T) {
	want := []description{
		{Disks: Disks{1, 101, []Disk{{ID: kafka.DirectoryID{7}, Logs: true, Slow: true, Impaired: true, Lag: time.Minute}, {Metadata: true, Full: true, Probed: true, HasBetterPeer: true}}}, number: 5},
		{Disks: Disks{Broker: 2, Epoch: 102}, number: 6},
	}
	first := want[0].appendTo(nil)
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	SetDisks(req, want[1].appendTo(first))
	all := DisksOf(req)
	if got := decodeDescriptions(all); !reflect.DeepEqual(got, want) || ReportOf(req) != nil {
		t.Errorf("%+v", got)
	}
	for n := range len(all) {
		if got := decodeDescriptions(all[:n]); len(got) != min(n/len(first), 1) {
			t.Errorf("%d bytes: %+v", n, got)
		}
	}
}

// A writer makes a short call in each step, and every look finds one under way.
func TestRegularCallsAreNoStall(t *testing.T) {
	w := newWorld(t, 2)
	for n := range uint64(100) {
		w.now = w.now.Add(step)
		w.Step(w.now, Event{Kind: Tick, Samples: []Sample{{Counters: dirhealth.Counters{Writes: dirhealth.Count{Waiting: 1, Ended: n}}}}})
		if w.Impaired("") {
			t.Fatalf("slow after %d calls", n)
		}
	}
}

func TestLagIsLowerBound(t *testing.T) {
	for _, call := range []time.Duration{130 * time.Millisecond, 150 * time.Millisecond, 250 * time.Millisecond, time.Second} {
		w := newWorld(t, 2)
		w.drive.call = call
		w.expect(5*time.Second, "disk_slow")
		for range 50 {
			w.run(step)
			if w.dirs[0].lag() > call || w.dirs[0].lag() < call/10 {
				t.Fatalf("calls of %v have the lag %v", call, w.dirs[0].lag())
			}
		}
	}
}

// The probes of a busy disk may be fast, although its clients wait as long as on the slow one.
func TestBusyDiskRelievesNoEqual(t *testing.T) {
	w := newWorld(t, 2)
	for n := range uint32(10) {
		w.tell(103, n+1)
		w.drive.call = 250 * time.Millisecond
		w.run(450 * time.Millisecond)
		w.drive.call = 0
		w.expect(2050*time.Millisecond, "")
		if own := w.own.Dirs[0]; n > 0 && own.CanReplace(Disk{Slow: true, Lag: 250 * time.Millisecond}) {
			t.Fatalf("%+v", own)
		}
	}
}

func TestOutdoneOnlyByFasterDisk(t *testing.T) {
	w := newWorld(t, 2)
	var number uint32
	f := func(rounds int, other Disk, want bool) {
		t.Helper()
		for range rounds {
			number++
			d := description{Disks: Disks{3, 103, []Disk{other}}, number: number}
			w.Step(w.now, Event{Kind: ReplicaFetch, Node: 3, Epoch: -1, Disks: string(d.appendTo(nil))})
			w.run(round)
		}
		if !w.Impaired("") || w.HasBetterPeer("") != want || w.drive.told[0].Dirs[0].HasBetterPeer != want {
			t.Fatalf("beside %+v: %+v", other, w.drive.told)
		}
	}
	fast, same := Disk{Logs: true, Probed: true}, Disk{Logs: true, Probed: true, Lag: 300 * time.Millisecond}
	w.drive.call, w.drive.probe = 300*time.Millisecond, 600*time.Millisecond
	f(5, same, false)
	f(5, Disk{Metadata: true, Probed: true}, false)
	f(1, fast, true)
	w.drive.call = 0 // the replicas rest
	f(20, fast, true)
	f(2, same, true)
	f(10, same, false)
	w.drive.Full = true
	f(1, Disk{Logs: true, Full: true, Impaired: true}, true)
}
