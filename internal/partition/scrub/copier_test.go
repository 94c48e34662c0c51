package scrub

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/vfs"
)

// beyondRepair returns a damaged node whose log contradicts the others: they lack its damaged
// record, and also the intact record "own". All are in sync, and the leader was compacted.
func (w *world) beyondRepair() *node {
	w.script("a txn | abort bad b | c own d | e", "", "bad own", "bad own")
	w.history = slices.Delete(slices.Delete(w.history, 6, 7), 3, 4)
	w.setISR(2, 1, 3)
	w.nodes[1].log().SetCleanedTo(8)
	n := w.nodes[0]
	n.flip(n.batches()[3], 40, 0)
	n.check()
	return n
}

// hasFileWith reports whether a file anywhere below dir has a text.
func (n *node) hasFileWith(dir, text string) bool {
	entries, err := n.disk.List(dir)
	n.must(err)
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		b, _ := n.disk.ReadFile(dir+"/"+e.Name(), 1<<20)
		return bytes.Contains(b, []byte(text)) || e.IsDir() && n.hasFileWith(dir+"/"+e.Name(), text)
	})
}

// copyModel follows a copy through its steps, and holds it up at each of its conditions.
func copyModel(t testing.TB, seed uint64) error {
	w := newWorld(t, seed, false)
	return w.try(func() {
		n := w.beyondRepair()
		own := n.segments()[2]
		expect := func(when string, online bool) {
			n.steps(8)
			if n.files(isSegment)[own] == nil || len(n.files(isAside)) > 0 || online != (n.log() != nil) {
				w.failf("%s: the log was replaced, or is online: %v", when, n.log() != nil)
			}
		}
		w.setISR(2, 1)
		expect("the ISR needs it", true)
		w.setISR(2, 1, 3)
		w.asked = func(*node) error {
			return map[bool]error{true: errors.New("timeout")}[n.repairer.copier.current != nil]
		}
		expect("the leader doesn't answer", true)
		w.asked = nil
		expect("still in the ISR", false)
		w.setISR(2)
		expect("the ISR needs it again", true)
		w.setISR(2, 3)
		n.check()
		n.steps(8)
		w.setISR(2, 3, 1)
		n.steps(1)
		n.verify()
		if len(n.files(isAside)) != 2 || !n.hasFileWith(logPath, "own") || !n.hasFileWith(logPath, "bad") {
			w.failf("the files kept aside are %v", slices.Sorted(maps.Keys(n.files(isAside))))
		}
		n.crash()
		n.verify()
	})
}

// copyLimitsModel gives a copy no free space, and then a low rate.
func copyLimitsModel(t testing.TB, seed uint64) error {
	w := newWorld(t, seed, false)
	return w.try(func() {
		n := w.beyondRepair()
		w.write(100)
		n.steps(stuckAttempts - 1)
		w.setISR(2, 3)
		n.options.BytesPerSecond = 20
		n.steps(1)
		n.dir.Space().SetFull(true)
		n.steps(1)
		if n.repairer.copier.current != nil && n.repairer.copier.current.cursor.Next > 0 {
			w.failf("the copy goes on in a full directory")
		}
		n.dir.Space().SetFull(false)
		began, size := w.now, n.log().Size()
		for i := 0; i < 200 && len(n.files(isAside)) == 0; i++ {
			n.steps(1)
		}
		n.verify()
		if w.now.Sub(began) < time.Duration(size-1000)*time.Second/20 {
			w.failf("%d bytes were copied in %v", size, w.now.Sub(began))
		}
	})
}

// copyPowerCuts cuts the power after every disk call of a copy. The record that only the old log
// has must stay in some file, and the replica must become whole.
func copyPowerCuts(t testing.TB, seed uint64) error {
	for calls, more := 0, true; more; calls++ {
		w := newWorld(t, seed, false)
		err := w.try(func() {
			n := w.beyondRepair()
			w.setISR(2, 3)
			n.steps(stuckAttempts - 1)
			w.rng = rand.New(rand.NewPCG(seed, uint64(calls)))
			n.disk.FailPowerAfter(calls)
			n.steps(4)
			_, err := n.disk.List("/d")
			more = errors.Is(err, vfs.ErrPowerFailure)
			n.crash()
			if n.log().Size() == 0 { // it follows from empty
				for _, b := range w.history {
					n.append(b)
				}
			}
			n.check()
			n.steps(8)
			n.verify()
			if !n.hasFileWith("/d", "own") {
				w.failf("a record is gone after %d calls", calls)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// uploads is a replica.Remote. Its prefix is nil while the store is down.
type uploads struct {
	replica.Remote
	prefix *storage.Prefix
}

func (u *uploads) Prefix(replica.PrefixQuery) (*storage.Prefix, error) { return u.prefix, nil }

func TestCopySkipsRemoteRecords(t *testing.T) {
	w, store := newWorld(t, 1, false), new(uploads)
	w.run(func() {
		w.remote, w.offsets = store, map[int64]int64{replica.EarliestLocalTimestamp: 1, replica.LatestTieredTimestamp: 0}
		w.nodes[0].config.Tier.Mode = storage.TierOn
		w.nodes[0].restart()
		n := w.beyondRepair()
		n.log().Tier().SetUploaded(1)
		w.setISR(2, 3)
		n.steps(12)
		if len(n.files(isAside)) > 0 {
			w.failf("the remote records were copied to the disk")
		}
		store.prefix = &storage.Prefix{End: 1, Epochs: w.nodes[1].log().Epochs()[:1]}
		n.steps(40)
		n.crash()
		if l := n.log(); l.LogStartOffset() != 0 || l.LocalStartOffset() != 1 || l.EndOffset() != w.end() || l.Damage() != nil {
			w.failf("the copy starts at %d, and has the offsets %d to %d and %v", l.LogStartOffset(), l.LocalStartOffset(), l.EndOffset(), l.Damage())
		}
	})
}

// With too few racks in the ISR, only this replica's return would empty the ELR.
func TestEligibleReplicaStaysOnline(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.beyondRepair()
		w.elr = []int32{1}
		w.setISR(2, 3)
		n.steps(8 * stuckAttempts)
		if n.log() == nil || n.repairer.copier.current != nil {
			w.failf("a copy has begun that can't take over")
		}
		w.elr = nil
		w.setISR(2, 3)
		n.steps(8 * stuckAttempts)
		if n.log().Damage() != nil {
			w.failf("the log is still damaged")
		}
	})
}

// Two replicas that have gone offline together must not do so again.
func TestCopiesTakeTurns(t *testing.T) {
	inWorld(t, true, func(w *world, _ *node) {
		w.script("a -a b | c", "a -a", "", "")
		w.setISR(1, 2, 3)
		damaged := w.nodes[1:]
		for _, n := range damaged {
			n.zero(n.batches()[1], 0, 50)
			n.check()
		}
		nextOffline := func() (offline int) {
			for i := 0; i < 100 && offline == 0; i++ {
				w.now = w.now.Add(Tick)
				for _, n := range damaged {
					n.repairer.Step()
					if n.log() == nil {
						offline++
					}
				}
			}
			return offline
		}
		first := nextOffline()
		w.setISR(1)
		for _, n := range damaged {
			n.repairer.Step()
			n.check()
		}
		w.setISR(1, 2, 3)
		if second := nextOffline(); first != 2 || second != 1 {
			w.failf("%d replicas went offline together, and then %d; want 2 and 1", first, second)
		}
	})
}
