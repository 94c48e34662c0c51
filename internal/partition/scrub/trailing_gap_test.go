package scrub

import (
	"errors"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/partition/repair"
)

// The last record, d, is damaged on nodes 1 and 3. Node 2 has lost it with the end of its file, and
// gives it up without an operator. Then c is damaged on node 1 too, which leads.
func TestFollowerEndsWithGap(t *testing.T) {
	f := func(name string, compact bool, change func(w *world, c, d stored), want string) {
		t.Run(name, func(t *testing.T) {
			inWorld(t, compact, func(w *world, n *node) {
				w.script("a b c d |", "", "", "")
				follower, c, d := w.nodes[1], n.batches()[2], n.batches()[3]
				n.flip(d, 40, 0)
				w.nodes[2].flip(d, 40, 0)
				follower.whileStopped(func() { follower.cutFile(d, 0) })
				follower.check()
				follower.steps(4)
				if follower.log().Damage() != nil || follower.log().EndOffset() != 4 {
					w.failf("the follower has no trailing gap")
				}
				w.setISR(1, 2, 3)
				n.restart()
				follower.restart()
				n.flip(c, 40, 0)
				change(w, c, d)
				n.check()
				n.steps(4)
				got := ""
				if all := n.replica().Findings(); len(all) == 1 && all[0].Lost {
					got = "after skip-lost: "
					w.must(n.replica().AllowSkip(repair.Span{First: 3, End: 4}))
					n.steps(1)
				}
				if n.log().Damage() != nil {
					got += "waits"
				} else {
					got += strings.Join(n.keys(), " ")
				}
				if got != want {
					w.failf("got %q, want %q", got, want)
				}
			})
		})
	}
	nothing := func(*world, stored, stored) {}
	uncommitted := func(w *world, _, _ stored) { w.nodes[1].log().SetHighWatermark(3) }
	down := func(w *world, _, _ stored) {
		w.asked = func(o *node) error { return map[bool]error{true: errors.New("timeout")}[o.id == 3] }
	}
	restored := func(w *world, c, d stored) { // node 3 has d again, but not the whole range
		w.nodes[2].flip(d, 40, 0)
		w.nodes[2].flip(c, 40, 0)
	}
	f("needs consent", false, nothing, "after skip-lost: a b c")
	f("a replica is down", false, down, "waits")
	f("a replica has the record", false, restored, "a b c d")
	f("compacted", true, nothing, "after skip-lost: a b c")
	f("compacted, low high watermark", true, uncommitted, "after skip-lost: a b c")
	f("compacted, a replica is down", true, down, "waits")
	f("compacted, a replica has the record", true, restored, "a b c d")
}

// One skip-lost reaches the replicas one after the other. The leader then ends with a gap, and
// answers like a replica that has not committed the offset.
func TestSkipAfterLeaderHasSkippedItsEnd(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.script("a b c |", "", "", "")
		w.setISR(2, 1, 3)
		for _, o := range w.nodes {
			o.flip(o.batches()[2], 40, 0)
			o.check()
		}
		for _, o := range []*node{w.nodes[1], n} {
			o.steps(4)
		}
		for _, o := range []*node{w.nodes[1], n} {
			w.must(o.replica().AllowSkip(repair.Span{First: 2, End: 3}))
			o.steps(1)
			if o.log().Damage() != nil {
				w.failf("node %d still waits: %+v", o.id, o.replica().Findings())
			}
		}
		n.wantKeys("a b")
	})
}
