package scrub

// Each test here has a way in which a copy from a donor could bring a deleted record back.

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/logmove"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/vfs"
)

// The damage lies below the border. A gap above it, which no scan has seen yet, hides a tombstone.
func TestCutAboveUncheckedGap(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.script("a b c |", "a", "", "")
		n.clean()
		w.script("d -a e | f", "-a", "", "")
		n.whileStopped(func() { w.must(n.disk.Remove(logPath + "/" + logfile.BorderFile)) }) // as Kafka does
		n.purge(false, 0)
		w.setISR(2, 1, 3)
		n.steps(15)
		n.verify()
	})
}

func (w *world) keepTombstonesForADay() {
	for _, n := range w.nodes {
		n.config.DeleteRetention = 24 * time.Hour
		n.restart()
	}
}

// onceDuringCopy calls f when n asks for the first time for an offset of its copy.
func (n *node) onceDuringCopy(w *world, offset int64, f func()) (called *bool) {
	called = new(bool)
	w.asked = func(*node) error {
		if k := n.repairer.copier.current; k != nil && k.cursor.From == 2 && k.cursor.Next == offset && !*called {
			*called = true
			f()
		}
		return nil
	}
	return called
}

// The donor has copied a tombstone that already had its horizon. So one clean removes it together
// with its record, however long delete.retention.ms is.
func TestDonorCleansDuringCopy(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.keepTombstonesForADay()
		w.script("a | -a b | c", "a -a", "", "")
		donor, third := w.nodes[1], w.nodes[2]
		third.clean()
		w.must(donor.log().TruncateTo(1, w.now))
		for _, b := range third.batches() {
			if b.BaseOffset() == 1 || b.BaseOffset() == 3 {
				_, err := donor.log().Seal(w.now)
				w.must(err)
			}
			donor.append(b.Batch)
		}
		donor.sync()
		w.now = w.now.Add(25 * time.Hour)
		n.clean()
		n.purge(false, 0)
		w.setISR(2, 1, 3)
		cleaned := n.onceDuringCopy(w, 1, func() { donor.clean() })
		n.steps(15)
		if !*cleaned {
			w.failf("no copy has begun")
		}
		n.verify()
	})
}

// The donor stays in the ISR while it takes its own compacted part from the third replica.
func TestDonorRepairedDuringCopy(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.keepTombstonesForADay()
		w.script("a x | -a b | c", "a -a", "", "a -a x")
		donor := w.nodes[1]
		n.purge(false, 0)
		donor.purge(false, 1)
		w.setISR(2, 3, 1)
		repaired := n.onceDuringCopy(w, 2, func() { donor.steps(15) })
		n.steps(15)
		if keys := n.keys(); !*repaired || (slices.Contains(keys, "a") && !slices.Contains(keys, "-a")) {
			w.failf("the log has %v; the donor was repaired meanwhile: %v", keys, *repaired)
		}
	})
}

// A standby asks EverCleanedTo whether a truncation would leave keys without their older values.
func TestCopyCountsAsCleaned(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.script("a b | a c | d", "", "", "")
		w.nodes[1].clean()
		w.nodes[2].clean()
		n.purge(false, 0)
		w.setISR(2, 1, 3)
		n.steps(15)
		n.restart()
		n.wantKeys("b a c d")
		if to := n.log().EverCleanedTo(); to == 0 || to == -1 {
			w.failf("the log lacks offset 0, but was only cleaned to %d", to)
		}
	})
}

// A move has copied a record, and stopped at the damage. The donor has neither that record nor its
// tombstone.
func TestMoveAcrossCopy(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.script("a | -a b | c", "", "a -a", "a -a")
		n.must(n.disk.MkdirAll("/e"))
		d, err := storage.OpenDir("/e", storage.Options{FS: n.disk, Files: storage.NewFiles(n.disk, 100)})
		n.must(err)
		n.must(d.Begin())
		d.Loaded()
		future, err := d.CreateFuture(partition, n.log().TopicID(), [16]byte{1}, n.config, n.now)
		n.must(err)
		n.log().SetMoving(true)
		n.zero(n.batches()[1], 0, 50)
		move := logmove.NewCopy(future)
		for err == nil {
			_, _, _, err = move.CopyFrom(n.log(), 100, nil, n.now)
		}
		n.check()
		w.setISR(2, 1, 3)
		n.steps(15)
		n.wantKeys("b c")
		for done := false; !done; {
			_, done, _, err = move.CopyFrom(n.log(), 100, nil, n.now)
			n.must(err)
		}
		r := future.BatchesFrom(0)
		defer r.Close()
		first, err := r.Next()
		n.must(err)
		if first.BaseOffset() != 2 {
			w.failf("the moved log begins at offset %d, which was deleted", first.BaseOffset())
		}
	})
}

// flipAt damages the batches at some offsets, and lets the node find that.
func (n *node) flipAt(offsets ...kafka.Offset) {
	for _, b := range n.batches() {
		if slices.Contains(offsets, b.BaseOffset()) {
			n.flip(b, 66, 0)
		}
	}
	n.check()
}

// skipEverywhere gives all nodes the order at once, as highwater skip-lost does. Node 1 is the last
// to see it.
func (w *world) skipEverywhere(steps int) {
	for _, n := range w.nodes {
		n.steps(4)
	}
	for _, n := range w.nodes {
		w.must(n.replica().AllowSkip(repair.Span{End: 100}))
	}
	for range steps {
		for _, n := range slices.Backward(w.nodes) {
			n.steps(1)
		}
	}
}

// All replicas have lost b's tombstone. A patch from node 1, which has never cleaned, would bring c
// back on the others.
func TestLeastCleanedSkipsFirst(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.script("a c x -b | -c d | e", "", "c -c", "c -c")
		w.setISR(1, 2, 3)
		n.flipAt(3)
		w.nodes[1].flipAt(2, 3)
		w.nodes[2].flipAt(2, 3)
		w.skipEverywhere(15)
		for _, o := range w.nodes {
			if keys := o.keys(); slices.Contains(keys, "c") != slices.Contains(keys, "-c") {
				w.failf("node %d has %v", o.id, keys)
			}
		}
	})
}

// Node 1 can't skip before it has a donor for offset 1, so the others must not wait for ever.
func TestSkipWaitsOnlyForAWhile(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.script("a c p q x b r | -c d | e", "", "c -c", "c -c")
		w.setISR(2, 1, 3)
		n.flipAt(1, 5)
		w.nodes[1].flipAt(4, 5)
		w.nodes[2].flipAt(4, 5)
		w.skipEverywhere(int(skipPatience / Tick))
		n.wantKeys("a p q x r -c d e")
		w.nodes[1].wantKeys("a p q x r d e")
	})
}

func TestTimeoutKeepsWholeCopy(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.script("a | b -b c | d", "", "b -b", "b -b")
		n.purge(false, 1)
		w.setISR(2, 1, 3)
		var delayed *copying
		w.asked = func(*node) error {
			switch k := n.repairer.copier.current; {
			case k == nil || k == delayed:
			case delayed != nil:
				w.failf("the copy has begun again")
			case k.again != nil:
				delayed = k
				return errors.New("timeout")
			}
			return nil
		}
		n.steps(15)
		n.wantKeys("a c d")
	})
}

// The others have given b up, and compacted c. This log doesn't know the first, as after an
// upgrade.
func TestLossEndsWhereCompactionBegins(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.script("a b c d | -c | e", "", "b c -c", "b c -c")
		for _, o := range w.nodes[1:] {
			o.whileStopped(func() {
				theirs := border.Border{Offset: 5}.With(border.Span{First: 1, End: 2})
				w.must(vfs.WriteFileAtomic(o.disk, logPath, logfile.BorderFile, logfile.EncodeBorder(theirs)))
			})
		}
		n.zero(n.batches()[1], 0, 100)
		n.check()
		w.setISR(2, 1, 3)
		n.steps(15)
		n.wantKeys("a d -c e")
	})
}

// A standby that has read a's record from the leader would never get its tombstone. It only begins
// again if the leader changes.
func TestLeaderTakesNoCompactedPart(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.script("a | -a b | c", "", "a -a", "a -a")
		n.purge(false, 1)
		w.setISR(1, 2, 3)
		n.steps(15)
		if n.log().Damage() == nil {
			w.failf("the leader has changed its records within its epoch")
		}
		w.setISR(2, 1, 3)
		n.steps(15)
		n.wantKeys("b c")
	})
}
