package scrub

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/partition/replica"
)

// The command for one lost range also covers the others of its segment, because it must.
func TestSkipCommandCoversSegment(t *testing.T) {
	w := newWorld(t, 2, false)
	w.run(func() {
		w.write(40)
		for _, n := range w.nodes {
			all := n.batches()
			n.flip(all[3], 40, 0)
			n.flip(all[7], 40, 0)
		}
		w.settle()
		r := w.nodes[0].replica()
		if len(r.Findings()) != 2 {
			w.failf("findings %+v", r.Findings())
		}
		for _, f := range r.Findings() {
			if got := f.SkipCommand(r.Partition()); !strings.HasSuffix(got, fmt.Sprintf(" %d-%d", w.history[3].BaseOffset(), w.history[7].LastOffset())) {
				w.failf("%+v has the command %s", f, got)
			}
		}
	})
}

// A consumer that fails on damage and starts over makes the node check where it had stopped.
func TestConsumerStartsOver(t *testing.T) {
	w := newWorld(t, 2, false)
	w.run(func() {
		w.write(40)
		n := w.nodes[0]
		w.must(n.replica().AppendFetched(w.now, position(n), replica.Fetched{HighWatermark: w.end()}))
		n.flip(n.batches()[7], 70, 0)
		for _, batch := range []int{0, 7, 8, 0} {
			var out replica.Read
			q := replica.ReadRequest{Offset: w.history[batch].BaseOffset(), MaxBytes: 100, LeaderEpoch: -1, LastFetchedEpoch: -1}
			w.must(n.replica().Read(w.now, replica.Reader{Follower: -1, AnyReplica: true}, q, &out))
			out.Records.Release()
		}
		if n.repairer.Step(); len(n.files(isAside)) != 1 {
			w.failf("the damage is not repaired")
		}
	})
}
