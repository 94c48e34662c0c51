package scrub

import (
	"errors"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/testkit/effort"
)

// removedModel removes segments of a compacted log, also the oldest one, after a stop or a crash.
func removedModel(t testing.TB, seed uint64) error {
	w := newWorld(t, seed, true)
	return w.try(func() {
		n := w.nodes[0]
		for len(n.segments()) < 5 {
			w.write(30)
		}
		for _, o := range w.nodes[seed%4:] {
			o.clean()
		}
		w.write(60)
		all := n.segments()
		gone := all[w.rng.IntN(len(all)-1)]
		if seed%2 == 0 {
			n.whileStopped(func() { w.must(n.disk.Remove(gone)) })
		} else {
			w.must(errors.Join(n.disk.Remove(gone), n.disk.SyncDir(logPath)))
		}
		n.crash() // the start must remember what it has found
		if l := n.log(); !l.Incomplete() || l.LogStartOffset() != 0 {
			w.failf("without %s, the log starts at %d; incomplete: %v", gone, l.LogStartOffset(), l.Incomplete())
		}
		w.settle()
		n.allowCopy()
		n.verify()
		n.crash()
		if n.log().Incomplete() {
			w.failf("the log is incomplete after its repair")
		}
		n.verify()
	})
}

func TestRemovedFromCompactedLog(t *testing.T) {
	for seed := range effort.Seeds[uint64](40) {
		if err := removedModel(t, seed); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// TestOldestSegmentMissing removes the first segment on some nodes. The log start may only move if
// every replica has answered that it lacks those records.
func TestOldestSegmentMissing(t *testing.T) {
	f := func(name string, without int, down bool, wantStart, wantFirst kafka.Offset) {
		t.Helper()
		w := newWorld(t, 1, false)
		w.run(func() {
			w.script("a b | c", "", "", "")
			for _, n := range w.nodes[:without] {
				n.whileStopped(func() { w.must(n.disk.Remove(n.segments()[0])) })
			}
			w.asked = func(o *node) error { return map[bool]error{true: errors.New("timeout")}[down && o.id == 3] }
			w.settle()
			n := w.nodes[0]
			n.restart()
			first, err := n.consume(n.log().LogStartOffset())
			if errors.As(err, new(*logfile.CorruptError)) {
				first = kafka.NoOffset
			}
			if start := n.log().LogStartOffset(); start != wantStart || first != wantFirst {
				w.failf("%s: the log starts at %d, and a read there finds %d (%v)", name, start, first, err)
			}
		})
	}
	f("two replicas have it", 1, false, 0, 0)
	f("one replica has it", 2, false, 0, 0)
	f("that one doesn't answer", 2, true, 0, kafka.NoOffset)
	f("it was deleted everywhere", 3, false, 2, 2)
}

// No replica of a compacted log is whole. Each should get all that another one has.
func TestAllLackSegments(t *testing.T) {
	f := func(gone [3][]int, wantBatches int) {
		t.Helper()
		w := newWorld(t, 1, true)
		w.run(func() {
			w.script("a b | c d | e f | g h | i", "", "", "")
			for i, n := range w.nodes {
				all := n.segments()
				n.whileStopped(func() {
					for _, k := range gone[i] {
						w.must(n.disk.Remove(all[k]))
					}
				})
			}
			w.settle()
			for _, n := range w.nodes {
				if n.log().Incomplete() || len(n.batches()) != wantBatches {
					w.failf("without %v, node %d has %d batches, and knows of %+v", gone, n.id, len(n.batches()), n.replica().Findings())
				}
			}
		})
	}
	f([3][]int{{0}, {1}, {2}}, 9)
	f([3][]int{{0}, {0, 1}, {0, 1, 2}}, 7)
}

// Only one replica has a record, between two segments that all have lost. A log start beyond it
// would make that replica delete it.
func TestLastCopyBetweenMissingSegments(t *testing.T) {
	for _, compact := range []bool{false, true} {
		inWorld(t, compact, func(w *world, _ *node) {
			long := strings.Repeat("x+", 80) + "x"
			w.script(long+" | only | "+long+" | z", "", "", "")
			for i, gone := range [][]int{{0, 1, 2}, {0, 1, 2}, {0, 2}} {
				w.nodes[i].purge(i < 2, gone...) // without the list, the segments make one range
			}
			w.settle()
			w.settle()
			for _, n := range w.nodes {
				n.allowCopy()
				if l := n.log(); !slices.Equal(n.keys(), []string{"only", "z"}) || l.LogStartOffset() > 81 || l.Damage() != nil {
					w.failf("compact %v: node %d starts at %d with %v, and knows of %+v", compact, n.id, l.LogStartOffset(), n.keys(), n.replica().Findings())
				}
			}
		})
	}
}

// A release that didn't shorten the history before retention was killed. That is no loss.
func TestLongHistoryAfterKill(t *testing.T) {
	f := func(olderRelease bool, wantStart kafka.Offset) {
		t.Helper()
		w := newWorld(t, 1, false)
		w.run(func() {
			n := w.nodes[0]
			n.config.Delete = true
			w.script("a b | c", "", "", "")
			first := n.segments()[0]
			n.removeIndexes(first)
			if olderRelease {
				n.removeList()
			}
			w.must(errors.Join(n.disk.Remove(first), n.disk.SyncDir(logPath), n.disk.SyncDir("/d")))
			for range 2 {
				n.crash()
				if n.log().Incomplete() == olderRelease || n.log().LogStartOffset() != wantStart {
					w.failf("the log starts at %d, want %d; incomplete: %v", n.log().LogStartOffset(), wantStart, n.log().Incomplete())
				}
				w.must(n.disk.SyncDir("/d"))
			}
		})
	}
	f(true, 2)
	f(false, 0)
}

// Only consumers may pass a missing segment. A replica would copy the gap, and count as whole.
func TestReplicasDontSkipMissing(t *testing.T) {
	w := newWorld(t, 1, true)
	w.run(func() {
		n := w.nodes[0]
		w.script("a b | c d | e", "", "", "")
		n.whileStopped(func() { w.must(n.disk.Remove(n.segments()[1])) })
		n.log().Health().SkipMissing(true)
		if first, err := n.consume(2); first != 4 {
			w.failf("a consumer finds offset %d (%v)", first, err)
		}
		var out replica.Read
		err := n.replica().Read(n.now, replica.Reader{Follower: -1, AnyReplica: true, Repairing: true},
			replica.ReadRequest{Offset: 2, MaxBytes: 1000, LeaderEpoch: -1, LastFetchedEpoch: -1}, &out)
		if !errors.Is(err, kerr.CorruptMessage) || out.DamageEnd != 4 {
			w.failf("a repair gets %d bytes (%v), and the damage ends at %d", out.Records.Len(), err, out.DamageEnd)
		}
	})
}

// Giving the first segment up would move the log start, and so delete its upload.
func TestMissingSegmentMayBeUploaded(t *testing.T) {
	w := newWorld(t, 1, false)
	w.run(func() {
		w.script("a b | c d | e", "", "", "")
		for _, n := range w.nodes {
			n.config.Tier.Mode = storage.TierOn
			w.must(errors.Join(n.dir.Close(1), n.disk.Remove(n.segments()[0])))
			n.start()
		}
		n := w.nodes[0]
		// A broker that hasn't read the catalogue answers like this.
		w.asked = func(asked *node) error { return map[*node]error{n: kerr.ReplicaNotAvailable}[asked] }
		n.steps(4)
		if n.log().LogStartOffset() != 0 {
			w.failf("the records were given up before the catalogue was read")
		}
		n.log().Tier().SetUploaded(0)
		n.steps(4)
		if n.log().LogStartOffset() != 2 {
			w.failf("the log starts at %d", n.log().LogStartOffset())
		}
	})
}

// The records of a missing first segment may never have been committed.
func TestMissingFirstSegmentCommitsNothing(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a b | c d | e", "", "", "")
		gone := n.segments()[0]
		n.whileStopped(func() {
			w.must(n.disk.Remove(gone))
			w.must(n.disk.Remove(path.Dir(logPath) + "/" + logfile.HighWatermarksFile))
		})
		if l := n.log(); len(l.Health().MissingSegments()) != 1 || l.HighWatermark() != 0 {
			w.failf("the high watermark is %d, and the damage %+v", l.HighWatermark(), l.Damage())
		}
	})
}

// A truncation into a missing segment ends the log before it. The offsets below the cut may be
// committed, so the replica must not count as whole until it has them again.
func TestTruncationIntoMissingSegment(t *testing.T) {
	for offset, want := range map[int64]int64{1: 0, 2: 2, 3: 3} {
		inWorld(t, false, func(w *world, n *node) {
			w.script("a | b c d | e", "", "", "")
			gone := n.segments()[1]
			n.whileStopped(func() { w.must(n.disk.Remove(gone)) })
			w.must(n.log().TruncateTo(offset, w.now))
			for range 2 {
				if got := n.log().Health().MissingEnd(); got != want {
					w.failf("truncated to %d: the log ends at %d, and lacks records up to %d", offset, n.log().EndOffset(), got)
				}
				n.crash()
			}
		})
	}
}

// The controller must learn of that end, also for a member of the ISR, and if a review runs during
// the truncation.
func TestNewMissingEndIsReported(t *testing.T) {
	for i := range 40 {
		inWorld(t, false, func(w *world, n *node) {
			w.script("a | b c d | e", "", "", "")
			w.dirs = []kafka.DirectoryID{extension.IncompleteDir(0), kafka.DirUnassigned, kafka.DirUnassigned}
			w.setISR([]int32{2, 3, 1}[:2+i%2]...)
			gone := n.segments()[1]
			n.whileStopped(func() { w.must(n.disk.Remove(gone)) })
			l, set, done := n.log(), n.options.Replicas, make(chan error, 1)
			go func() { done <- l.TruncateTo(3, w.now) }()
			for len(done) == 0 {
				set.Review(w.now)
			}
			w.must(<-done)
			set.Review(w.now)
			if l.Health().MissingEnd() != 3 || !set.ReportingIncomplete() {
				w.failf("the missing end is %d; reporting: %t", l.Health().MissingEnd(), set.ReportingIncomplete())
			}
		})
	}
}

// No intact batch follows the one whose base offset has moved beyond the recovery point.
func TestMovedBatchBeforeZeros(t *testing.T) {
	f := func(words string, compacted bool) {
		t.Helper()
		inWorld(t, compacted, func(w *world, n *node) {
			w.script(words, "", "", "")
			all := n.batches()
			n.flip(all[2], 7, 2) // 2 becomes 6
			n.zero(all[3], 0, 1000)
			n.crash()
			if n.log() == nil || n.log().EndOffset() != w.end() {
				w.failf("%s, compacted=%t: the log is offline, or has another end", words, compacted)
			}
			w.settle()
			n.verify()
		})
	}
	f("a b c d |", false)
	f("a b c d |", true)
	f("a b c d | e", false)
	f("a b c d", false)
}

// TestAppendAfterCut cuts the open files of two replicas. Only those get the next record, behind a
// hole. It must survive the repair, also after a restart.
func TestAppendAfterCut(t *testing.T) {
	for _, interrupt := range []func(*node){func(*node) {}, (*node).restart, (*node).crash} {
		inWorld(t, false, func(w *world, _ *node) {
			w.script("a b c", "", "", "")
			last := w.batchOf("d", nil)
			w.history = append(w.history, last)
			for i, n := range w.nodes[:2] {
				n.cutFile(n.batches()[1+i], 15*i)
				n.append(last)
				n.sync()
				interrupt(n)
			}
			w.settle()
			w.nodes[0].verify()
			w.nodes[1].verify()
		})
	}
}
