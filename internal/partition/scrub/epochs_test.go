package scrub

import (
	"errors"
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
)

// writeEpochs commits one batch for each leader epoch on all replicas, without a sync.
func (w *world) writeEpochs(epochs ...kafka.LeaderEpoch) {
	for _, epoch := range epochs {
		b := w.batchOf(fmt.Sprint("k", w.end()), nil)
		b.SetPartitionLeaderEpoch(epoch)
		w.history = append(w.history, b)
		for _, n := range w.nodes {
			n.append(b)
		}
	}
}

func (n *node) kill() {
	n.must(n.dir.Abandon())
	n.start()
}

// TestFallenEpochs has logs that were restored under older metadata, and then written to in a lower
// epoch. They must stay whole, and nothing in them is damaged.
func TestFallenEpochs(t *testing.T) {
	endings := map[string]func(n *node, kafkas []logfile.EpochStart){
		"running": func(*node, []logfile.EpochStart) {},
		"stopped": func(n *node, _ []logfile.EpochStart) { n.restart() },
		"killed":  func(n *node, _ []logfile.EpochStart) { n.kill(); n.kill() },
		"synced":  func(n *node, _ []logfile.EpochStart) { n.sync(); n.crash() },
		"without checkpoints": func(n *node, _ []logfile.EpochStart) {
			n.restart()
			n.must(n.disk.Remove("/d/" + logfile.RecoveryPointsFile))
			n.kill()
		},
		"killed under Kafka": func(n *node, kafkas []logfile.EpochStart) {
			n.must(vfs.WriteFileAtomic(n.disk, logPath, logfile.EpochsFile, logfile.EncodeEpochs(kafkas)))
			n.removeAll(logfile.SnapshotSuffix)
			n.kill()
		},
	}
	for _, restored := range [][]kafka.LeaderEpoch{{4}, {0, 2, 4}, {0, 0, 2, 2, 4, 4}, {3, 3, 5000}} {
		for _, later := range [][]kafka.LeaderEpoch{{0}, {1}, {2}, {1, 1}, {2, 2, 2}, {2, 3}, {2, 4}, {1, 6}} {
			for name, end := range endings {
				t.Run(fmt.Sprint(restored, later, name), func(t *testing.T) {
					inWorld(t, false, func(w *world, n *node) {
						w.writeEpochs(restored...)
						n.restart()
						w.writeEpochs(later...)
						end(n, kafkasHistory(w))
						w.settle()
						n.verify()
						if found := n.options.Stats.Found.Load(); found > 0 || len(n.files(isAside)) > 0 {
							w.failf("found %d damaged ranges, or set files aside", found)
						}
					})
				})
			}
		}
	}
}

// kafkasHistory returns the leader epochs as Kafka keeps them: a new one removes all that aren't
// lower.
func kafkasHistory(w *world) (entries []logfile.EpochStart) {
	last := kafka.NoLeaderEpoch
	for _, b := range w.history {
		if b.PartitionLeaderEpoch() == last {
			continue
		}
		last = b.PartitionLeaderEpoch()
		for len(entries) > 0 && entries[len(entries)-1].Epoch >= last {
			entries = entries[:len(entries)-1]
		}
		entries = append(entries, logfile.EpochStart{Epoch: last, Start: b.BaseOffset()})
	}
	return entries
}

// A flipped epoch looks like a fallen one, but the header index tells them apart. So no other
// replica needs to answer before the damage is known.
func TestFlippedEpochNeedsNoAnswer(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a b c", "", "", "")
		n.flip(n.batches()[1], 15, 2)
		w.asked = func(*node) error { return errors.New("timeout") }
		copyable := func(offset kafka.Offset) int {
			s, _ := n.log().ReadToCopy(disk.Upkeep, offset, 1000, true, 3)
			defer s.Release()
			return s.Len() / len(w.history[0])
		}
		n.restart()
		if _, err := n.consume(1); err == nil || copyable(0) != 1 || copyable(1) != 0 {
			w.failf("a consumer gets %v, and a replica %d batches", err, copyable(0))
		}
		n.steps(1)
		if found := n.log().Damage(); len(found) != 1 || found[0].First != 1 || found[0].End != 2 {
			w.failf("the damage is %v", found)
		}
		w.asked = nil
		w.settle()
		n.verify()
	})
}

// A history that is rebuilt from the log begins after a first batch whose epoch is too high.
func TestFlippedEpochBeforeHistory(t *testing.T) {
	for _, first := range []kafka.LeaderEpoch{0, 1} {
		inWorld(t, false, func(w *world, n *node) {
			w.writeEpochs(first, 1, 1, 1)
			for _, o := range w.nodes {
				o.sync()
			}
			n.flip(n.batches()[0], 14, 2)
			n.must(n.disk.Remove(logPath + "/" + logfile.EpochsFile))
			n.removeAll(logfile.SegmentListFile)
			n.kill()
			w.settle()
			w.settle()
			n.verify()
		})
	}
}

// The others have compacted the batch away. No cleaner will do so here, because its segment differs
// from the list.
func TestFlippedEpochInDamagedLog(t *testing.T) {
	for _, answer := range []error{nil, errors.New("timeout")} {
		inWorld(t, true, func(w *world, n *node) {
			w.script("a b c | b+d", "", "b", "b")
			n.flip(n.batches()[1], 15, 2)
			w.asked = func(*node) error { return answer }
			n.check()
			n.steps(stuckAttempts - 1)
			if _, err := n.log().ReadToCopy(disk.Upkeep, 1, 1000, true, 3); err == nil {
				t.Errorf("after the answer %v, a follower can copy the batch", answer)
			}
		})
	}
}

// restartWithoutHeaders leaves the log as Kafka, an older release or a full disk would.
func (n *node) restartWithoutHeaders() {
	n.must(n.dir.Close(1))
	n.removeAll(logfile.HeaderIndexSuffix)
	n.start()
}

// Without a header index, only another replica tells a flipped epoch from a fallen one. No consumer
// gets the batch before that.
func TestRaisedEpochWithoutHeaderIndex(t *testing.T) {
	endings := map[string]func(*node){
		"stopped": (*node).restartWithoutHeaders,
		"crashed": func(n *node) { n.sync(); n.removeAll(logfile.HeaderIndexSuffix); n.kill() },
	}
	for name, end := range endings {
		for damaged := range 4 {
			t.Run(fmt.Sprint(name, damaged), func(t *testing.T) {
				inWorld(t, false, func(w *world, n *node) {
					w.writeEpochs(0, 0, 1, 1)
					n.flip(n.batches()[damaged], 15, 2)
					end(n)
					w.asked = func(*node) error { return errors.New("timeout") }
					for range 2 {
						if _, err := n.consume(kafka.Offset(damaged)); err == nil {
							w.failf("a consumer gets the batch")
						}
						n.steps(stuckAttempts)
					}
					w.asked = nil
					w.settle()
					n.verify()
					if found := n.options.Stats.Found.Load(); found != 1 {
						w.failf("found %d damaged ranges, want 1", found)
					}
				})
			})
		}
	}
}

// A single batch whose epoch has fallen is doubted too. It stays as soon as another replica has the
// same, or all have answered.
func TestFallenEpochWithoutHeaderIndex(t *testing.T) {
	others := map[string]func(w *world){
		"have an index": func(*world) {},
		"have none": func(w *world) {
			w.nodes[1].restartWithoutHeaders()
			w.nodes[2].restartWithoutHeaders()
		},
		"one is silent": func(w *world) {
			w.asked = func(to *node) error { return map[bool]error{true: errors.New("timeout")}[to == w.nodes[1]] }
		},
	}
	for name, prepare := range others {
		for _, epochs := range [][]kafka.LeaderEpoch{{4, 1}, {1, 4, 1}, {0, 2, 4, 1, 1}} {
			for _, compacted := range []bool{false, true} {
				t.Run(fmt.Sprint(name, epochs, compacted), func(t *testing.T) {
					inWorld(t, compacted, func(w *world, n *node) {
						w.writeEpochs(epochs...)
						n.restartWithoutHeaders()
						prepare(w)
						w.settle()
						for _, o := range w.nodes {
							o.verify()
							for offset := range w.end() {
								_, err := o.consume(offset)
								w.must(err)
							}
							if found := o.options.Stats.Found.Load(); found > 0 || len(o.files(isAside)) > 0 {
								w.failf("node %d found %d damaged ranges, or set files aside", o.id, found)
							}
						}
					})
				})
			}
		}
	}
}
