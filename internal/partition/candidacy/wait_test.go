package candidacy

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/schema"
)

var t0 = time.Unix(1e9, 0)

// withControllers returns an image with a controller for each letter: h for Highwater, k for Kafka.
func withControllers(t *testing.T, kinds string) *metadata.Image {
	d := metadatatest.NewDelta(t)
	for i, kind := range kinds {
		r := &schema.RegisterControllerRecord{ControllerID: int32(10 + i)}
		if kind == 'h' {
			r.Features = []schema.RegisterControllerRecordControllerFeature{{Name: safeguard.Feature.Name, MaxSupportedVersion: safeguard.Feature.Max}}
		}
		metadatatest.Replay(t, d, r)
	}
	image, _ := d.Apply()
	return image
}

// lastLeader describes broker 1, which was the last leader. Broker 2 runs, and 4 is away.
func lastLeader(t *testing.T, controllers string, loss Loss) Facts {
	return Facts{Image: withControllers(t, controllers), ID: 1, Loss: loss, TailWait: DefaultTailWait, Partition: &metadata.Partition{
		Leader: kafka.NoBroker, LeaderEpoch: 3, Replicas: []kafka.BrokerID{1, 2, 4}, LastKnownELR: []kafka.BrokerID{1},
		Directories: []kafka.DirectoryID{extension.IncompleteDir(9), extension.IncompleteDir(9), metadatatest.Directory},
	}}
}

const never = -1

// run returns the seconds after which a replica is Ranked and Unreported.
func run(w *Wait, f Facts) [2]int {
	at := [2]int{never, never}
	for second := range 200 {
		for range 2 { // the second step follows the record of the first
			w.Step(t0.Add(time.Duration(second)*time.Second), f)
			if w.Stage() != Barred && at[w.Stage()-1] == never {
				at[w.Stage()-1], f.Partition.Directories[0] = second, extension.RankedDir
			}
		}
	}
	return at
}

func TestStages(t *testing.T) {
	f := func(name, controllers string, loss Loss, ranked, unreported int, edits ...func(*Facts)) {
		t.Helper()
		facts := lastLeader(t, controllers, loss)
		for _, edit := range edits {
			edit(&facts)
		}
		if got, want := run(new(Wait), facts), [2]int{ranked, unreported}; got != want {
			t.Errorf("%s: the stages begin after %v seconds, want %v", name, got, want)
		}
	}
	wait := func(d time.Duration) func(*Facts) { return func(f *Facts) { f.TailWait = d } }
	elr := func(ids ...kafka.BrokerID) func(*Facts) { return func(f *Facts) { f.Partition.ELR = ids } }
	allRun := func(f *Facts) { f.Partition.Replicas = f.Partition.Replicas[:2] }
	led := func(f *Facts) { f.Partition.Leader = 2 }

	f("a tail", "h", UnsyncedTail, 15, 21)
	f("a longer wait", "h", UnsyncedTail, 60, 66, wait(time.Minute))
	f("no limit", "h", UnsyncedTail, never, never, wait(-time.Millisecond))
	f("a leader", "h", UnsyncedTail, never, never, led)
	f("a member of the ELR is away", "h", UnsyncedTail, never, never, elr(4))
	f("beside the last leader", "h", UnsyncedTail, 15, 21, func(f *Facts) { f.Partition.LastKnownELR[0] = 2 })
	f("synced records", "h", SyncedEnd, never, never)
	f("a synced end, and no whole copy", "k", SyncedEnd, never, never, allRun)
	f("segments", "h", SyncedSegments, never, never)
	f("segments, and no whole copy", "h", SyncedSegments, 15, 21, allRun)
	f("no limit, and no whole copy", "k", UnsyncedTail, 15, 15, allRun, wait(-time.Millisecond))
	f("waived segments", "h", WaivedSegments, 0, 6)
	f("waived segments, and a leader", "k", WaivedSegments, 0, never, led)
	f("both kinds of controller", "hk", UnsyncedTail, 15, 21)
	f("Kafka's controllers", "kk", UnsyncedTail, 0, 0)
	f("Kafka's controllers, and synced records", "k", SyncedEnd, never, never)
	f("ready for Kafka's unclean election", "k", UnsyncedTail, 0, 0, elr(4))
	f("eligible beside a whole replica", "k", UnsyncedTail, never, never, elr(1, 4))
}

func TestWaitBeginsAgain(t *testing.T) {
	f := func(name string, change func(*Facts)) {
		t.Helper()
		w, facts := new(Wait), lastLeader(t, "h", UnsyncedTail)
		run(w, facts)
		change(&facts)
		w.Step(t0.Add(time.Hour), facts)
		if w.Stage() != Barred {
			t.Errorf("%s: stage %d", name, w.Stage())
		}
	}
	f("another epoch", func(f *Facts) { f.Partition.LeaderEpoch += 2 })
	f("a worse loss", func(f *Facts) { f.Loss = SyncedEnd })
}

func TestOperatorEndsWait(t *testing.T) {
	w, facts := new(Wait), lastLeader(t, "k", SyncedEnd)
	w.Step(t0, facts)
	w.End()
	if run(w, facts) != [2]int{0, 0} {
		t.Errorf("stage %d", w.Stage())
	}
}
