package scrub

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
)

// wantCommitted reads the log as a consumer with read_committed does. Its markers must also end
// every transaction, because a new follower has nothing else.
func (n *node) wantCommitted(want string) {
	if findings := n.replica().Findings(); len(findings) > 0 {
		n.failf("node %d has the findings %+v", n.id, findings)
	}
	var keys []string
	open := false
	for next := kafka.Offset(0); next < n.end(); {
		s, err := n.log().Read(next, 1<<20, true, n.end())
		n.must(err)
		aborted, err := n.log().AbortedTxns(nil, &s)
		n.must(err)
		rest := make([]byte, s.Len())
		_, err = s.ReadAt(rest, 0)
		n.must(err)
		s.Release()
		for len(rest) > 0 {
			var b record.Batch
			b, rest, err = record.Next(rest)
			n.must(err)
			next = b.NextOffset()
			hidden := b.Transactional() && len(aborted) > 0 && aborted[0].FirstOffset <= b.LastOffset()
			if b.Transactional() {
				open = !b.Control()
			}
			if b.Control() {
				facts, err := producer.FactsOf(b, 0)
				n.must(err)
				if facts.Marker == record.Abort && hidden {
					aborted = aborted[1:]
				}
			} else if !hidden {
				for r := range b.All() {
					keys = append(keys, string(r.Key))
				}
			}
		}
	}
	if got := strings.Join(keys, " "); got != want || open {
		n.failf("node %d serves %q, want %q; a transaction stays open: %t", n.id, got, want, open)
	}
}

// skipOnAll does what highwater skip-lost does.
func (w *world) skipOnAll(first, end kafka.Offset) {
	for _, n := range w.nodes {
		w.must(n.replica().AllowSkip(repair.Span{First: first, End: end}))
	}
	w.settle()
}

func TestCorruptMarkerIsWrittenAgain(t *testing.T) {
	f := func(words string, corrupt kafka.Offset, want string) {
		t.Run(words, func(t *testing.T) {
			inWorld(t, false, func(w *world, _ *node) {
				w.script(words, "", "", "")
				for _, n := range w.nodes {
					n.flip(n.batches()[corrupt], record.HeaderSize+2, 0)
				}
				w.settle()
				w.settle()
				w.skipOnAll(corrupt, corrupt+1)
				for _, n := range w.nodes {
					n.wantCommitted(want)
					n.restart()
					n.wantCommitted(want)
				}
			})
		})
	}
	f("a txn abort next commit-next | b", 2, "a next b")
	f("a txn | b abort c | d", 3, "a b c d")
	f("a txn commit next abort-next | b", 2, "a txn b")
	f("a txn | b commit c | d", 3, "a txn b c d")
	f("a txn commit b", 2, "a txn b")
	f("a txn lost | abort b", 2, "a b")
	f("a txn lost commit | b", 2, "a txn b")
}

func TestMissingMarker(t *testing.T) {
	f := func(name, words, thirdLacks string, keepsIndex, waits bool, want string) {
		t.Run(name, func(t *testing.T) {
			inWorld(t, false, func(w *world, _ *node) {
				w.script(words, "", "", thirdLacks)
				damaged := w.nodes
				if thirdLacks != "" {
					damaged = w.nodes[:2]
				}
				for _, n := range damaged {
					segment := n.segments()[1]
					if keepsIndex {
						n.whileStopped(func() { n.must(n.disk.Remove(segment)) })
					} else {
						n.purge(false, 1)
					}
				}
				w.settle()
				w.settle()
				for _, n := range damaged {
					if !waits {
						n.wantCommitted(want)
						continue
					}
					n.wantAdvice(repair.UnknownOutcome)
					lost := n.replica().Findings()[0]
					w.must(n.replica().AllowSkip(repair.Span{First: lost.First, End: lost.Last + 1}))
					w.settle()
					n.wantCommitted(want)
					waits = false // the others take its marker
				}
			})
		})
	}
	f("the index has the abort", "a txn | b abort c | d", "", true, false, "a d")
	f("the transaction goes on", "a txn | b | abort c", "", false, false, "a c")
	f("its records are lost too", "a | txn abort | next commit-next", "", true, false, "a next")
	f("the outcome is unknown", "a txn | b commit c | next abort-next", "", false, true, "a txn")
}

// Only the first replica has lost its index, and it is the first to give the offset up.
func TestAbortFromOtherIndex(t *testing.T) {
	f := func(name string, damage func(*node), needsSkip bool) {
		t.Run(name, func(t *testing.T) {
			inWorld(t, false, func(w *world, first *node) {
				w.script("a txn b abort | c", "", "", "")
				for _, n := range w.nodes {
					n.whileStopped(func() {
						damage(n)
						if n == first {
							n.removeAll(".txnindex")
						}
					})
				}
				w.settle()
				w.settle()
				if needsSkip {
					w.must(first.replica().AllowSkip(repair.Span{First: 3, End: 4}))
				}
				w.settle()
				w.settle()
				// Kafka would trust the index. Highwater's first reader rebuilds it.
				if aborts, err := first.log().Health().NextAborts(3, 4); len(aborts) != 1 {
					w.failf("the index lists %v: %v", aborts, err)
				}
				for _, n := range w.nodes {
					n.wantCommitted("a b c")
					n.restart()
					n.wantCommitted("a b c")
				}
			})
		})
	}
	f("cut", func(n *node) { n.cutFile(n.batches()[3], 0) }, false)
	f("corrupt", func(n *node) { n.flip(n.batches()[3], record.HeaderSize+2, 0) }, true)
}

// Both transactions have one producer epoch. Only the others' indexes show that there are two.
func TestCommitBeforeAbortInOtherIndex(t *testing.T) {
	f := func(words string, corrupt ...kafka.Offset) {
		t.Run(words, func(t *testing.T) {
			inWorld(t, false, func(w *world, first *node) {
				w.script(words, "", "", "")
				first.whileStopped(func() { first.removeAll(".txnindex") })
				for _, n := range w.nodes {
					all := n.batches()
					for _, offset := range corrupt {
						n.flip(all[offset], record.HeaderSize+2, 0)
					}
				}
				w.settle()
				w.settle()
				w.skipOnAll(slices.Min(corrupt), slices.Max(corrupt)+1)
				for _, n := range w.nodes {
					n.wantCommitted("a txn b")
				}
			})
		})
	}
	f("a txn commit txn abort | b", 2)
	f("a txn commit txn txn txn x txn abort | b", 2, 6)
}

// Another replica writes the marker between the plan and the patch.
func TestSkipOutlastsNewMarker(t *testing.T) {
	for fetches := 1; ; fetches++ {
		raced := false
		inWorld(t, false, func(w *world, n *node) {
			w.script("a txn b abort | c", "", "", "")
			for _, o := range w.nodes {
				all := o.batches()
				o.flip(all[2], record.HeaderSize+2, 0)
				o.flip(all[3], record.HeaderSize+2, 0)
			}
			w.settle()
			w.settle()
			other, left := w.nodes[1], fetches
			w.must(errors.Join(n.replica().AllowSkip(repair.Span{First: 2, End: 4}), other.replica().AllowSkip(repair.Span{First: 2, End: 4})))
			w.asked = func(*node) error {
				left--
				if left == 0 {
					w.asked, raced = nil, true
					other.repairer.Step()
				}
				return nil
			}
			n.steps(3)
			n.wantCommitted("a c")
		})
		if !raced {
			return
		}
	}
}

func TestKnownAbortWaitsForEarlierDamage(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a x txn | abort | c", "", "", "")
		for _, o := range w.nodes {
			second := o.segments()[1]
			o.whileStopped(func() {
				o.flip(o.batches()[1], record.HeaderSize+2, 0)
				o.must(o.disk.Remove(second))
				o.must(o.disk.Remove(strings.TrimSuffix(second, ".log") + ".snapshot"))
			})
		}
		w.settle()
		w.settle()
		n.wantAdvice("began in an earlier segment: first restore or skip")
		w.skipOnAll(1, 2)
		w.settle()
		n.wantCommitted("a c")
	})
}

func TestAbortInSecondMissingSegment(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a txn | b | abort | c", "", "", "")
		for _, o := range w.nodes {
			all := o.segments()
			o.whileStopped(func() {
				o.must(errors.Join(o.disk.Remove(all[1]), o.disk.Remove(all[2])))
				o.removeList()
			})
		}
		w.settle()
		w.settle()
		n.wantCommitted("a c")
	})
}

// A follower can't append, because its marker at offset 2 is corrupt. The other logs start after
// that marker, and its own high watermark is outdated.
func TestMarkerBelowLogStart(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a txn abort b c |", "", "", "")
		for _, o := range w.nodes[1:] {
			_, err := o.log().AdvanceStartOffset(4)
			w.must(err)
		}
		n.log().SetHighWatermark(1)
		n.sync()
		n.whileStopped(func() {
			n.zero(n.batches()[2], 0, 50)
			n.removeAll(".snapshot")
		})
		n.check()
		n.steps(2)
		if n.log().Damage() == nil { // it may be elected
			w.failf("the log starts at %d, and has %v", n.log().LogStartOffset(), n.keys())
		}
		n.fetchWhileStranded(4)
		n.steps(2)
		if stable := n.log().LastStableOffset(n.end()); stable != n.end() || n.log().Damage() != nil {
			w.failf("the last stable offset is %d, and the damage %v", stable, n.log().Damage())
		}
	})
}

// fetchWhileStranded gives a follower that can't append a response with one more record.
func (n *node) fetchWhileStranded(leaderStart kafka.Offset) {
	fetched := replica.Fetched{Records: n.batchOf("new", nil), HighWatermark: n.end(), LogStart: leaderStart}
	if err := n.replica().AppendFetched(n.now, position(n), fetched); !errors.Is(err, kerr.KafkaStorageError) {
		n.failf("the append returns %v", err)
	}
}
