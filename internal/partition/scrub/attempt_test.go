package scrub

import (
	"errors"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

func (n *node) keys() (all []string) {
	for _, b := range n.batches() {
		for r := range b.All() {
			all = append(all, map[bool]string{true: "-"}[r.Value == nil]+string(r.Key))
		}
	}
	return all
}

func inWorld(t *testing.T, compact bool, f func(w *world, n *node)) {
	w := newWorld(t, 1, compact)
	w.run(func() { f(w, w.nodes[0]) })
}

func (n *node) leaveFree(bytes int64) {
	n.disk.SetCapacity(1 << 30)
	total, free, _ := n.disk.Space("/d")
	n.disk.SetCapacity(total - free + bytes)
}

func TestNoMixture(t *testing.T) {
	for _, ahead := range []bool{false, true} {
		inWorld(t, true, func(w *world, n *node) {
			w.script("a b | -b c | d", "", "b -b", "b -b")
			n.purge(false, 1)
			if ahead { // one record that the others haven't fetched yet
				n.append(w.batchOf("e", nil))
				n.log().SetHighWatermark(5)
			}
			n.steps(1)
			if k := n.keys(); slices.Contains(k, "b") && n.log().Damage() == nil {
				w.failf("ahead=%v: %v", ahead, k)
			}
		})
	}
}

func TestGapWaitsWhileLagging(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a | b | c -b e", "-b e", "b -b", "")
		w.setISR(2, 3)
		n.purge(true, 1) // as a Kafka follower would have copied the leader
		w.must(n.replica().AppendFetched(w.now, position(n), replica.Fetched{HighWatermark: w.end()}))
		n.steps(2)
		n.append(w.history[4])
		if k := n.keys(); slices.Contains(k, "b") {
			w.failf("lags=%v: %v", n.replica().Lags(), k)
		}
	})
}

func TestLagsBeforeFirstFetch(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.script("a b c x | d -b x e", "b -b e", "b -b", "")
		w.setISR(2, 3)
		w.must(n.log().TruncateTo(5, w.now))
		n.restart()
		n.zero(n.batches()[1], 0, 100)
		n.log().Health().Suspect(0)
		w.asked = func(o *node) error { return map[bool]error{true: errors.New("timeout")}[o.id == 2] }
		n.check()
		n.steps(2)
		w.asked = nil
		n.steps(2)
		n.append(w.history[6])
		n.append(w.history[7])
		n.allowCopy()
		n.verify()
	})
}

func TestListOnFullDisk(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		inWorld(t, false, func(w *world, n *node) {
			w.script("a | b | c | d", "", "", "")
			if damaged {
				n.flip(n.batches()[2], 40, 0)
				n.check()
			}
			_, _ = n.log().AdvanceStartOffset(1)
			n.leaveFree(0)
			if _, err := n.log().DeleteOldSegments(w.now); err != nil {
				w.failf("damaged=%v: %v; dir: %v", damaged, err, n.dir.Err())
			}
			n.disk.SetCapacity(1 << 30)
			w.settle()
			w.must(n.dir.Close(1))
			_, err := n.disk.Stat(logPath + "/" + logfile.SegmentListFile)
			w.must(err)
		})
	}
}

func TestLongCopyEnds(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.beyondRepair()
		w.write(300)
		w.setISR(2, 3)
		n.options.BytesPerSecond = 20 // a tenth of the network
		w.asked = func(*node) error { w.now = w.now.Add(3 * time.Second); return nil }
		for i := 0; i < 3000 && len(n.files(isAside)) == 0; i++ {
			n.steps(1)
		}
		out := w.output.String()
		if n.log().Damage() != nil {
			w.output.Reset()
			w.failf("%d bytes; copies dropped: %d", n.log().Size(), strings.Count(out, "sends nothing"))
		}
	})
}

func TestFindingsFollowCopy(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.beyondRepair()
		n.options.BytesPerSecond = 1
		n.steps(stuckAttempts + 1)
		n.wantAdvice(beingCopied)
		w.setISR(1)
		n.steps(2)
		n.wantAdvice("broker 2 is not in sync")
	})
}

func TestDamageGrowsDuringCopy(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.beyondRepair()
		n.steps(stuckAttempts)
		w.asked = func(*node) error { // the scrubber finds that the damage has grown
			w.asked = nil
			d := n.log().Damage()[0]
			w.must(n.disk.FlipBit(d.File, 8*(d.To+40)))
			_, err := n.log().Health().CheckSegment(d.Segment, w.now, func(int) error { return nil })
			return err
		}
		n.steps(1)
	})
}

func TestAllLoseMiddleSegment(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a | b | "+strings.Repeat(strings.Repeat("x", 1000)+" ", 100)+"| c", "", "", "")
		for _, o := range w.nodes {
			o.purge(false, 1)
			o.leaveFree(150_000)
		}
		w.settle()
		w.settle()
		if o := w.nodes[1]; o.log().Damage() != nil {
			w.failf("skip-lost: %v", o.replica().AllowSkip(repair.Span{End: 5}))
		}
	})
}

func TestWrongDigestCostsNoRecord(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.givesUp = true
		w.script("a own b | c", "", "own", "own")
		w.setISR(2, 1, 3)
		b, _ := n.disk.ReadFile(logPath+"/"+logfile.SegmentListFile, 1<<20)
		list, _ := logfile.DecodeSegmentList(b)
		list[0].Digest++
		n.whileStopped(func() {
			w.must(vfs.WriteFileAtomic(n.disk, logPath, logfile.SegmentListFile, logfile.EncodeSegmentList(list)))
		})
		n.log().Health().Suspect(0)
		n.steps(6)
		w.setISR(2, 3)
		n.steps(4)
		if k := n.keys(); !slices.Contains(k, "own") {
			w.failf("%v", k)
		}
	})
}

func TestMarkerRemovedWhileRunning(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a txn | abort b | c", "", "", "")
		n.restart()
		f := n.segments()[1]
		w.must(n.disk.Remove(f))
		n.removeIndexes(f)
		for range 2 {
			s, err := n.log().Read(0, 1000, true, w.end())
			w.must(err)
			txns, err := n.log().AbortedTxns(nil, &s)
			s.Release()
			if err == nil && len(txns) == 0 {
				t.Error("the aborted record passes for committed")
			}
			n.check()
		}
		n.steps(4)
		n.verify()
	})
}

// The search for a marker meets a damaged header before or after the segment that is missing.
func TestMissingMarkerBesideDamage(t *testing.T) {
	for _, bad := range []int{2, 4} {
		inWorld(t, false, func(w *world, n *node) {
			w.script("a txn | b | abort | c | d", "", "", "")
			n.whileStopped(func() {
				f := n.segments()[2]
				n.zero(n.batches()[bad], 0, 20)
				w.must(n.disk.Remove(f))
				n.removeIndexes(f)
			})
			if txns, err := n.abortedAtStart(); err == nil && len(txns) == 0 {
				t.Errorf("with damage at offset %d, the aborted record passes for committed", bad)
			}
		})
	}
}

// The index can't stand in for a damaged marker, because it may be lost too.
func TestDamagedMarkerWithoutIndex(t *testing.T) {
	for bit := range 8 * record.HeaderSize {
		inWorld(t, false, func(w *world, n *node) {
			w.script("a txn | abort | b", "", "", "")
			n.whileStopped(func() {
				n.flip(n.batches()[2], bit/8, bit%8)
				n.removeAll(logfile.TxnIndexSuffix)
			})
			n.wantAbortAfterRepair()
		})
	}
}

// Damage that holds up the rebuilding of an index must not wait for the scrub.
func TestDamageBeforeLostIndex(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a txn abort | b", "", "", "")
		n.whileStopped(func() {
			n.flip(n.batches()[1], record.HeaderSize+5, 0)
			n.removeAll(logfile.TxnIndexSuffix)
		})
		n.wantAbortAfterRepair()
	})
}

func TestRaisedOffsetBeforeMarker(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a txn | b | abort | c", "", "", "")
		n.whileStopped(func() {
			n.flip(n.batches()[2], 3, 0)
			n.removeAll(logfile.TxnIndexSuffix)
		})
		n.wantAbortAfterRepair()
	})
}

func TestLostBatchBeforeMarker(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a txn | sized | abort | c", "", "", "") // the batch has the size of a marker
		for _, o := range w.nodes {
			o.flip(o.batches()[2], record.HeaderSize+5, 0)
		}
		n.whileStopped(func() { n.removeAll(logfile.TxnIndexSuffix) })
		w.settle()
		if txns, err := n.abortedAtStart(); err == nil && len(txns) == 0 {
			w.failf("the aborted record passes for committed")
		}
	})
}

func (n *node) removeAll(suffix string) {
	for name := range n.files(func(name string) bool { return strings.HasSuffix(name, suffix) }) {
		n.must(n.disk.Remove(name))
	}
}

// wantAbortAfterRepair requires that the log's only transaction never passes for committed, and
// that asking for it starts the repair.
func (n *node) wantAbortAfterRepair() {
	txns, err := n.abortedAtStart()
	if err != nil {
		n.steps(1)
		txns, err = n.abortedAtStart()
	}
	if err != nil || len(txns) != 1 {
		n.failf("the aborted transactions are %v: %v", txns, err)
	}
}

func TestIndexStandsInForLostMarker(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a txn | abort | b", "", "", "")
		for _, o := range w.nodes {
			o.flip(o.batches()[2], 30, 0)
		}
		n.restart()
		w.settle()
		if txns, err := n.abortedAtStart(); err != nil || len(txns) != 1 || n.log().Damage() == nil {
			w.failf("%v, %v, with the damage %v", txns, err, n.log().Damage())
		}
	})
}

func (n *node) abortedAtStart() ([]storage.AbortedTxn, error) {
	s, err := n.log().Read(0, 1000, true, n.end())
	n.must(err)
	defer s.Release()
	return n.log().AbortedTxns(nil, &s)
}

// A start without snapshots reads the producers from all segments.
func TestDamagedProducerInOldSegment(t *testing.T) {
	const producerID = 45 // a position in the header
	inWorld(t, false, func(w *world, n *node) {
		w.script("a txn | abort | b", "", "", "")
		n.whileStopped(func() {
			n.flip(n.batches()[1], producerID, 0)
			n.removeAll(logfile.SnapshotSuffix)
		})
		w.settle()
		if n.log().LastStableOffset(w.end()) != w.end() {
			w.failf("a transaction stays open: %+v", n.log().Producers())
		}
	})
}

func TestCleanChecksDigest(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.script("a x x b c | d", "x", "x", "x")
		n.flip(n.batches()[1], 7, 0)
		n.clean()
		w.settle()
		if n.batches()[1].BaseOffset() != 3 {
			w.failf("the batch stays at offset %d", n.batches()[1].BaseOffset())
		}
	})
}

func TestNoMixtureWithHigherStart(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.script("z | a b | -b c | d", "", "b -b", "b -b")
		n.purge(false, 2)
		for _, o := range w.nodes[1:] {
			_, _ = o.log().AdvanceStartOffset(1)
		}
		n.steps(1)
		if k := n.keys(); slices.Contains(k, "b") && n.log().Damage() == nil {
			w.failf("%v", k)
		}
	})
}

func TestPatchFromTwoDamagedReplicas(t *testing.T) {
	inWorld(t, true, func(w *world, n *node) {
		w.script("a | b c | d | e", "", "", "")
		n.purge(false, 1)
		o := w.nodes[1]
		o.flip(o.batches()[1], 40, 0)
		w.nodes[2].flip(w.nodes[2].batches()[2], 40, 0)
		w.settle()
		w.settle()
		n.verify()
	})
}

// A stop is the last chance to save a file that was removed while it was open.
func TestRemovedBeforeStop(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a txn | abort b", "", "", "")
		for _, name := range n.segments() {
			w.must(n.disk.Remove(name))
		}
		n.restart()
		n.verify()
	})
}

// A segment is restored after compaction has merged its neighbors. The batches that it overlaps
// must stay in the log.
func TestRestoredSegmentOverlaps(t *testing.T) {
	for _, listed := range []bool{true, false} {
		inWorld(t, true, func(w *world, n *node) {
			w.script("a b c | d", "b", "", "")
			n.whileStopped(func() {
				w.must(vfs.WriteFileAtomic(n.disk, logPath, logfile.SegmentName(1, logfile.LogSuffix), w.history[1]))
				if !listed {
					n.removeList()
				}
			})
			w.settle()
			n.allowCopy()
			if got, _ := n.consume(2); !slices.Contains(n.keys(), "c") || got != 2 || n.log().Damage() != nil {
				w.failf("with a list %v, the keys are %v, and a read at 2 finds %d", listed, n.keys(), got)
			}
		})
	}
}

func TestStaleSegmentIsNotKept(t *testing.T) {
	for _, mode := range []string{"control", "ahead", "othersDamaged"} {
		t.Run(mode, func(t *testing.T) {
			inWorld(t, true, func(w *world, n *node) {
				// The others have compacted x away too, so nobody has the listed digest.
				w.script("a b x | -b c x+y | d", "b -b", "b -b x", "b -b x")
				f := n.segments()[0]
				n.whileStopped(func() { w.must(vfs.WriteFileAtomic(n.disk, logPath, path.Base(f), slices.Concat(w.history[:3]...))) })
				if mode == "ahead" {
					b := w.batchOf("e", nil)
					n.append(b)
					n.log().SetHighWatermark(b.BaseOffset())
				}
				if mode == "othersDamaged" {
					for i, o := range w.nodes[1:] {
						o.flip(o.batches()[1+2*i], 40, 0)
						o.check()
					}
				}
				n.check()
				n.steps(1)
				if mode == "ahead" {
					b := n.batches()
					for _, o := range w.nodes[1:] {
						o.append(b[len(b)-1].Batch)
					}
					n.log().SetHighWatermark(n.log().EndOffset())
				}
				w.settle()
				w.settle()
				n.allowCopy()
				if k := n.keys(); slices.Contains(k, "b") {
					w.failf("%v damage %v", k, n.log().Damage())
				}
			})
		})
	}
}

func TestEmptiedAndRemoved(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a | b | c", "", "", "")
		for _, o := range w.nodes {
			b := o.batches()[0]
			o.cutFile(b, 0)
			w.must(o.disk.Remove(b.file))
			o.restart()
		}
		d := n.log().Damage()
		w.settle()
		w.settle()
		if n.log().Damage() != nil {
			w.failf("at start %v; %+v", d, n.replica().Findings())
		}
	})
}

// The node has loaded the indexes, and closed their files since.
func TestIndexesRemovedWhileRunning(t *testing.T) {
	f := func(name string, damaged bool) {
		t.Run(name, func(t *testing.T) {
			inWorld(t, false, func(w *world, n *node) {
				w.write(100)
				n.restart()
				second := slices.IndexFunc(n.batches(), func(b stored) bool { return b.pos > 2*int(n.config.IndexIntervalBytes) })
				batch := n.batches()[second]
				_, err := n.consume(batch.BaseOffset())
				w.must(err)
				if damaged {
					n.flip(n.batches()[second+1], record.HeaderSize, 0)
					n.check()
				}
				n.openFiles.SetLimit(1)
				_, err = n.consume(w.end() - 1)
				w.must(err)
				n.removeIndexes(batch.file)
				_, _ = n.consume(batch.BaseOffset())
				w.asked = func(*node) error { return errors.New("timeout") }
				n.steps(1)
				if _, err := n.consume(batch.BaseOffset()); err != nil {
					w.failf("an intact batch can't be read: %v", err)
				}
			})
		})
	}
	f("intact segment", false)
	f("damaged segment", true)
}

func TestRemovedOnFullDisk(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script(strings.Repeat("x", 3000000)+" | c", "", "", "")
		w.must(n.disk.Remove(n.segments()[0]))
		n.leaveFree(2 << 20)
		err := n.dir.Close(1)
		tmp := func() (s int) {
			for _, b := range n.files(func(s string) bool { return strings.HasSuffix(s, ".tmp") }) {
				s += len(b)
			}
			return
		}
		a := tmp()
		n.disk.SetCapacity(1 << 30)
		n.start()
		if err != nil || a > 0 {
			w.failf("close: %v; tmp %d, after start %d", err, a, tmp())
		}
	})
}

func TestRepairDuringCopy(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a txn | abort bad b | c own d | e", "", "bad own", "bad own")
		w.write(300)
		w.setISR(2, 1, 3)
		all := n.batches()
		n.flip(all[3], 40, 0)
		n.check()
		n.options.BytesPerSecond = 20
		n.steps(5)
		n.flip(all[0], 40, 0)
		n.log().Health().Suspect(0)
		n.steps(12)
		if len(n.log().Damage()) > 1 {
			w.failf("copying %v, %d ranges", n.repairer.copier.current != nil, len(n.log().Damage()))
		}
	})
}

// Recovery reads deleted batches, whose epochs the history has forgotten. It must keep the later
// ones, because it can't learn them again from damaged batches.
func TestDamageBehindDeletedRecords(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a b", "", "", "")
		for _, word := range []string{"bad", "c"} {
			b := w.batchOf(word, nil)
			b.SetPartitionLeaderEpoch(5)
			w.history = append(w.history, b)
			n.append(b)
		}
		_, err := n.log().AdvanceStartOffset(1)
		w.must(errors.Join(err, n.dir.Checkpoints().WriteStartOffsets()))
		n.sync()
		n.flip(n.batches()[2], 40, 0)
		n.crash()
		if epoch, _ := n.log().EpochAt(2); epoch != 5 {
			w.failf("the epochs are %v", n.log().Epochs())
		}
	})
}
