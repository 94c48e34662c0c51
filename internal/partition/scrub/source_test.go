package scrub

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/vfs"
)

func (n *node) wantKeys(want string) {
	if n.log() == nil || n.log().Damage() != nil {
		n.failf("node %d is offline or damaged", n.id)
	}
	if got := strings.Join(n.keys(), " "); got != want {
		n.failf("node %d has %q, want %q", n.id, got, want)
	}
}

func (n *node) wantAdvice(text string) {
	if f := n.replica().Findings(); !strings.Contains(fmt.Sprint(f), text) {
		n.failf("node %d doesn't say %q: %+v", n.id, text, f)
	}
}

// sources are scripts about the replica that a repair reads. All topics are compacted.
var sources = map[string]func(w *world, n *node){
	"the manual's example": func(w *world, n *node) {
		w.script("a -a b | c", "", "a -a", "a -a")
		n.zero(n.batches()[1], 0, 50)
		w.settle()
		n.wantAdvice(repair.CopyAgain)
		if got, err := n.consume(2); got != 2 {
			w.failf("an intact record can't be read: %v", err)
		}
		n.allowCopy()
		n.wantKeys("b c")
	},
	// The ISR can't spare it for a copy, but its readers need not wait for that.
	"a leader hands over": func(w *world, n *node) {
		w.script("a -a b | c", "", "a -a", "a -a")
		w.setISR(1, 2)
		n.restart()
		n.zero(n.batches()[1], 0, 50)
		w.settle()
		if !strings.Contains(w.output.String(), "handing over") {
			w.failf("node 1 still leads")
		}
	},
	"the leader is damaged too": func(w *world, n *node) {
		w.script("a -a b | c -c d | e", "c -c", "a -a", "a -a c -c")
		n.zero(n.batches()[1], 0, 50)
		w.nodes[1].zero(w.nodes[1].batches()[2], 0, 50)
		w.settle()
		n.wantAdvice("broker 3 is not in sync")
		n.allowCopy()
		n.wantKeys("b d e")
	},
	"all are damaged": func(w *world, n *node) {
		w.script("z | a -a b | c -c d | e", "c -c", "a -a", "a -a")
		n.zero(n.batches()[2], 0, 50)
		for _, o := range w.nodes[1:] {
			o.zero(o.batches()[3], 0, 50)
		}
		w.settle()
		n.wantAdvice("accept one as it is")
		n.purge(true, 1)
		for _, o := range w.nodes {
			o.allowCopy()
			o.wantKeys("z d e")
		}
	},
	// A consumer at offset 0 must not be out of range.
	"the oldest file is compacted elsewhere": func(w *world, n *node) {
		w.script("a | a+b | c", "", "a", "a")
		n.purge(false, 0)
		n.allowCopy()
		if n.wantKeys("b c"); n.log().LogStartOffset() != 0 {
			w.failf("the log starts at %d", n.log().LogStartOffset())
		}
	},
	// Node 2 has the very batches when it is asked, but no longer when they are written.
	"a clean during a patch": func(w *world, n *node) {
		w.script("a | x -a b | c", "x", "x", "x")
		n.purge(false, 1)
		w.asked = func(source *node) error {
			if len(n.files(func(name string) bool { return strings.HasSuffix(name, ".cleaned") })) > 0 {
				w.asked = nil
				w.must(source.log().TruncateTo(0, w.now))
				source.append(w.history[3])
				source.append(w.history[4])
			}
			return nil
		}
		n.steps(3)
		n.wantKeys("a -a b c")
	},
	"a stopped replica may have the file": func(w *world, n *node) {
		w.script("a | b | c", "", "b", "")
		n.purge(false, 1)
		w.asked = func(o *node) error { return map[bool]error{true: errors.New("timeout")}[o.id == 3] }
		n.allowCopy()
		w.asked = nil
		n.steps(2)
		n.wantKeys("a b c")
	},
	// An operator has restored the only copy of b, but not deleted the list.
	"a restored file": func(w *world, n *node) {
		w.script("a b x c | x", "b", "b x", "b x")
		name := path.Base(n.segments()[0])
		n.whileStopped(func() { w.must(vfs.WriteFileAtomic(n.disk, logPath, name, slices.Concat(w.history[:4]...))) })
		for _, o := range w.nodes[1:] {
			o.append(w.history[4])
		}
		n.allowCopy()
		n.wantAdvice(wrongList)
		n.whileStopped(n.removeList)
		w.settle()
		n.wantKeys("a b x c x")
	},
}

func sourceCase(name string) func(testing.TB, uint64) error {
	return func(t testing.TB, seed uint64) error {
		w := newWorld(t, seed, true)
		return w.try(func() { sources[name](w, w.nodes[0]) })
	}
}

func TestSources(t *testing.T) {
	for name := range sources {
		if err := sourceCase(name)(t, 1); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
