package scrub

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

// TestFreedSpaceStaysFree deletes the oldest segments of a follower on a nearly full disk, and then
// takes each way out.
func TestFreedSpaceStaysFree(t *testing.T) {
	f := func(name string, wantStart kafka.Offset, wayOut func(w *world, n *node)) {
		t.Run(name, func(t *testing.T) {
			for _, withoutList := range []bool{false, true} {
				inWorld(t, false, func(w *world, n *node) {
					w.script("a | b | c | d", "", "", "")
					n.purge(withoutList, 0, 1)
					other, err := n.disk.Create("/other")
					w.must(err)
					_, err = other.WriteAt(make([]byte, 2<<20), 0)
					w.must(err)
					n.leaveFree(100 << 10)
					w.settle()
					found := n.replica().Findings()
					if len(found) != 1 || found[0].Offsets() != "0-1" || !strings.Contains(found[0].Why, "kafka-delete-records.sh with offset 2 ") || !n.log().Incomplete() {
						w.failf("the log has the keys %v, and the findings %+v", n.keys(), found)
					}
					wayOut(w, n)
					w.settle()
					if _, err := n.consume(wantStart); err != nil || n.log().Incomplete() || len(n.replica().Findings()) > 0 {
						w.failf("a read gives %v, and the findings are %+v", err, n.replica().Findings())
					}
				})
			}
		})
	}
	f("more space", 0, func(_ *world, n *node) { n.leaveFree(1 << 20) })
	f("it leads", 0, func(w *world, _ *node) { w.setISR(1, 2) })
	f("no leader", 0, func(w *world, _ *node) { w.setISR(-1, 1) })
	f("the leader lacks them too", 0, func(w *world, _ *node) { w.nodes[1].purge(false, 0, 1) })
	f("DeleteRecords", 2, func(w *world, _ *node) {
		for _, n := range w.nodes {
			_, err := n.log().AdvanceStartOffset(2)
			w.must(err)
		}
	})
}
