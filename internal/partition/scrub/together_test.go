package scrub

import (
	"fmt"
	"strings"
	"testing"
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
