package scrub

import (
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/schema"
)

func (n *node) loseSegment(i int) {
	gone := n.segments()[i]
	n.whileStopped(func() { n.must(n.disk.Remove(gone)) })
}

func (n *node) hasWaivedAll() bool {
	h := n.log().Health()
	missing := h.MissingSegments()
	return len(missing) > 0 && !slices.ContainsFunc(missing, func(d segment.Damage) bool { return !h.Waived(d) })
}

// Broker 2 leads without a segment that this follower lacks too, and broker 3 is away.
func TestFollowerWaivesWhatItsLeaderLacks(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a | b | c | d | e", "", "", "")
		w.dirs = []kafka.DirectoryID{extension.IncompleteDir(0), extension.IncompleteDir(0), kafka.DirUnassigned}
		w.setISR(2, 1)
		n.loseSegment(1)
		w.nodes[1].loseSegment(1)
		silent := w.nodes[1:]
		w.asked = func(to *node) error {
			if slices.Contains(silent, to) {
				return kerr.NetworkException
			}
			return nil
		}
		n.steps(4)
		if n.hasWaivedAll() {
			w.failf("the segment is waived, although the leader has not answered")
		}
		silent = w.nodes[2:]
		n.steps(40)
		n.crash()
		if !n.hasWaivedAll() || !w.nodes[1].hasWaivedAll() {
			w.failf("waived by the follower: %t, by the leader: %t", n.hasWaivedAll(), w.nodes[1].hasWaivedAll())
		}
		n.loseSegment(2)
		if n.hasWaivedAll() {
			w.failf("the waiver covers a later loss")
		}
		silent = nil
		n.steps(40)
		n.loseSegment(1)
		if n.hasWaivedAll() {
			w.failf("the waiver has outlived the repair")
		}
	})
}

// This leader lacks a segment, and broker 3 is away. Broker 2 runs, but doesn't answer at first.
func TestNoSkipWhileRunningReplicaMayHaveTheSegment(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a | b | c", "", "", "")
		w.setISR(1)
		delta := metadata.NewDelta(w.image)
		metadatatest.Replay(t, delta, &schema.FenceBrokerRecord{ID: 3, Epoch: 103})
		w.image, _ = delta.Apply()
		n.loseSegment(1)
		w.asked = func(*node) error { return kerr.NetworkException }
		n.steps(2)
		if strings.Contains(w.output.String(), "consumers skip") {
			w.failf("consumers skip records that broker 2 has")
		}
	})
}

// This leader lacks the segments 1 and 3, and broker 3 is away.
func TestSkipProbesEachGap(t *testing.T) {
	f := func(wantSkip bool, followerLacks ...int) {
		t.Helper()
		inWorld(t, false, func(w *world, n *node) {
			w.script("a | b | c | d | e", "", "", "")
			w.leadWithoutThird()
			n.loseSegment(3)
			n.loseSegment(1)
			w.nodes[1].purge(false, followerLacks...)
			if got := n.consumersSkip(); got != wantSkip {
				w.failf("broker 2 lacks the segments %v, and consumers skip: %t", followerLacks, got)
			}
		})
	}
	f(false, 1)
	f(false, 3)
	f(true, 1, 3)
}

// This leader lacks the second segment, and broker 3 is away.
func TestSkipTakesNoCompactionForLoss(t *testing.T) {
	f := func(wantSkip bool, followerLacks string) {
		t.Helper()
		inWorld(t, true, func(w *world, n *node) {
			w.script("a | b c | d", "", followerLacks, "")
			w.leadWithoutThird()
			n.loseSegment(1)
			if got := n.consumersSkip(); got != wantSkip {
				w.failf("broker 2 lacks %s, and consumers skip: %t", followerLacks, got)
			}
		})
	}
	f(false, "c")
	f(true, "b c")
	f(true, "c d")
}

func (w *world) leadWithoutThird() {
	w.setISR(1)
	delta := metadata.NewDelta(w.image)
	metadatatest.Replay(w.t, delta, &schema.FenceBrokerRecord{ID: 3, Epoch: 103})
	w.image, _ = delta.Apply()
}

func (n *node) consumersSkip() bool {
	a, err := n.repairer.newAttempt(&job{log: n.log(), replica: n.replica()}, repair.Span{})
	n.must(err)
	return a.skipWhileStopped()
}
