//go:build system

package overload

import (
	"flag"
	"log"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var loadTime = flag.Duration("load", 10*time.Minute, "how long the nodes are overloaded; a volume is saturated for at most two minutes")

func TestMain(m *testing.M) {
	flag.DurationVar(&wait.Patience, "patience", wait.Patience, "when to give up a wait")
	if err := Prepare(); err != nil {
		log.Fatal(err)
	}
	m.Run()
}

// counted runs a test that holds on an overloaded machine.
func counted(t *testing.T, test func(*Bed)) {
	t.Parallel()
	run(t, test)
}

// timed runs a test that needs a quiet machine.
func timed(t *testing.T, test func(*Bed)) {
	if testing.Short() {
		t.Skip("depends on times; make overload runs it")
	}
	run(t, test)
}

func run(t *testing.T, test func(*Bed)) {
	if err := Run(peer.Options{Software: peer.Highwater}, new(sync.Mutex), test); err != nil {
		t.Fatal(err)
	}
}

func TestOverload(t *testing.T) { testOverload(t, 2, *loadTime) }

func TestOverloadOnLargeHost(t *testing.T) { testOverload(t, 64, min(*loadTime, time.Minute)) }

func testOverload(t *testing.T, processors int, duration time.Duration) {
	timed(t, func(b *Bed) {
		got := Overload(b, processors, duration)
		t.Logf("%+v", got)
		if got.Changes != (Changes{}) {
			t.Errorf("load alone caused changes: %+v", got.Changes)
		}
		if got.Rate < 0.8*got.Best {
			t.Errorf("the throughput fell to %.0f %% of the best", 100*got.Rate/got.Best)
		}
		if got.Rebalances > 0 {
			t.Error("members of the group lost their partitions")
		}
		if !got.CaughtUp {
			t.Error("the new replica is not in sync")
		}
		if got.OldBytes == 0 {
			t.Error("the reader of old records starved")
		}
		// Without load it takes 1.25 s. Here each step may wait 0.1 s for its node's next quota.
		if got.Noticed > 3*time.Second {
			t.Errorf("a frozen node stayed in an ISR for %v", got.Noticed)
		}
	})
}

// A durable write shares the volume with the syncs of the segments that roll, which have as many
// bytes as it takes in 3 s.
func TestSaturatedVolume(t *testing.T) { testSaturatedVolume(t, 2*time.Second) }

func TestSaturatedVolumeUnsynced(t *testing.T) {
	testSaturatedVolume(t, 500*time.Millisecond, allUnsynced)
}

func testSaturatedVolume(t *testing.T, slowest time.Duration, properties ...string) {
	timed(t, func(b *Bed) {
		got := SaturatedVolume(b, min(*loadTime, 2*time.Minute), properties...)
		t.Logf("%+v", got)
		if got.Changes != (Changes{}) {
			t.Errorf("readers alone caused changes: %+v", got.Changes)
		}
		if got.SlowestWrite > slowest {
			t.Errorf("a write took %v", got.SlowestWrite)
		}
		if got.Starved > 0 || got.MBPerSecond < SmallVolume.MBPerSecond/2 {
			t.Error("the readers did not get their share of the volume")
		}
	})
}

func TestReassignment(t *testing.T) {
	timed(t, func(b *Bed) {
		slowest, rate := Reassignment(b)
		t.Logf("the slowest write took %v beside a copy of %.1f MB/s", slowest, rate)
		if slowest > 200*time.Millisecond || rate < 2.5 {
			t.Error("want at most 0.2 s, beside a copy that uses half of the link")
		}
	})
}

func TestSeek(t *testing.T) {
	timed(t, func(b *Bed) {
		alone, seeking := Seek(b)
		t.Logf("the slowest write took %v alone, and %v beside a seek", alone, seeking)
		if seeking > alone+SeekLatency/2 {
			t.Error("a write waited for the consumer's reads")
		}
	})
}

func TestFrozenDisk(t *testing.T) {
	counted(t, func(b *Bed) {
		threads, failed := FrozenDisk(b)
		t.Logf("%d threads; %d writes failed", threads, failed)
		if threads >= 200 || failed > 0 {
			t.Error("want fewer than 200 threads, and every write acknowledged")
		}
	})
}

func TestFrozenDirectory(t *testing.T) { counted(t, FrozenDirectory) }

func TestSearchByTime(t *testing.T) {
	counted(t, func(b *Bed) {
		reads := SearchByTime(b).Reads
		t.Logf("%d reads for %d segments", reads, SearchedSegments)
		if reads > SearchedSegments {
			t.Error("want at most one for each")
		}
	})
}
