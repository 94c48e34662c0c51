package scrub

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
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

// sources are scripts about the donor of a compacted part. All topics are compacted.
var sources = map[string]func(w *world, n *node){
	"the manual's example": func(w *world, n *node) {
		w.script("a -a b | c", "", "a -a", "a -a")
		n.zero(n.batches()[1], 0, 50)
		n.check()
		n.steps(1)
		n.wantAdvice("takes the compacted part of the log from broker 2")
		if got, err := n.consume(2); got != 2 {
			w.failf("an intact record can't be read: %v", err)
		}
		n.allowCopy()
		n.wantKeys("b c")
	},
	// Its readers need not wait for the copy.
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
	"an election ends the pause between attempts": func(w *world, n *node) {
		n.strand()
		n.steps(stuckAttempts - 2)
		w.setISR(1, 2, 3)
		job := n.repairer.jobs[n.log()]
		if !n.repairer.isDue(job) {
			w.failf("the new leader waits for %v", job.pause)
		}
		n.repairer.Step()
		if n.repairer.isDue(job) {
			w.failf("the leader doesn't pause")
		}
	},
	"a leader that can't append hands over each time": func(w *world, n *node) {
		n.strand()
		w.setISR(1, 2)
		n.restart()
		n.steps(2)
		if strings.Count(w.output.String(), "handing over") < 2 {
			w.failf("node 1 keeps the writes waiting")
		}
	},
	"the followers end within the leader's missing file": func(w *world, n *node) {
		n.leadAhead(func() { n.purge(false, 1) })
		n.wantRestSkipped()
	},
	"the followers end within the leader's corrupt range": func(w *world, n *node) {
		n.leadAhead(func() { n.zero(n.batches()[1], 0, 1000) })
		n.wantRestSkipped()
	},
	"the followers end within a transaction": func(w *world, n *node) {
		w.script("a | b txn abort | d", "", "abort d", "abort d")
		w.setISR(1)
		n.purge(false, 1)
		n.steps(1)
		if n.servesFollower(3) {
			w.failf("a marker is skipped without an operator")
		}
		w.must(n.replica().AllowSkip(repair.Span{First: 3, End: 4}))
		n.steps(1)
		if !n.servesFollower(3) {
			w.failf("the follower still waits: %+v", n.replica().Findings())
		}
	},
	"the followers end within the last file of a leader that can't append": func(w *world, n *node) {
		w.script("a | txn abort lost |", "", "lost", "lost")
		w.setISR(1)
		n.purge(false, 1)
		n.whileStopped(func() { n.removeAll(".snapshot") })
		if !n.log().Health().AwaitsRepair() {
			w.failf("the leader can append")
		}
		n.steps(1)
		n.servesFollower(3)
		n.replica().Tick(w.now)
		if !n.servesFollower(3) {
			w.failf("the follower can't reach the log's end: %+v", n.replica().Findings())
		}
	},
	"the followers end within the leader's last file": func(w *world, n *node) {
		w.script("a | b lost |", "", "lost", "lost")
		w.setISR(1)
		n.purge(false, 1)
		n.steps(1)
		n.servesFollower(2) // asks for an empty batch after the gap
		n.replica().Tick(w.now)
		if !n.servesFollower(2) {
			w.failf("the follower can't reach the log's end: %+v", n.replica().Findings())
		}
	},
	"a follower that can't append takes its leader's log start": func(w *world, n *node) {
		n.strand()
		n.fetchWhileStranded(2)
		if start := n.log().LogStartOffset(); start != 2 {
			w.failf("the log starts at %d, and has %v", start, n.keys())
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
		n.wantKeys("a b c")
		if n.log().LogStartOffset() != 0 {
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
		w.nodes[1].sendsNoBorder = true
		n.purge(false, 1)
		w.asked = func(o *node) error { return map[bool]error{true: errors.New("timeout")}[o.id == 3] }
		n.steps(2)
		n.wantAdvice("timeout") // also while node 3 is outside the ISR
		n.allowCopy()
		w.asked = nil
		n.steps(2)
		n.wantKeys("a b c")
	},
	// An operator has restored a file, but not deleted the list. It looks like a stale one.
	"a restored file": func(w *world, n *node) {
		n.restoreOnlyCopy("only x")
		n.allowCopy()
		n.wantKeys("a c d")
		if !n.hasFileWith(logPath, "only") {
			w.failf("the file wasn't kept aside")
		}
	},
	"a restored file without the list": func(w *world, n *node) {
		n.restoreOnlyCopy("only x")
		n.whileStopped(n.removeList)
		w.settle()
		n.wantKeys("a only x c d")
	},
	"a restored file in a log without a cleaner": func(w *world, n *node) {
		n.config.Compact, w.givesUp = false, true
		n.restart()
		n.restoreOnlyCopy("only x")
		n.allowCopy()
		n.wantKeys("a only x c d")
	},
	"the others have the restored record too": func(w *world, n *node) {
		n.config.Compact, w.givesUp = false, true
		n.restart()
		n.restoreOnlyCopy("")
		n.allowCopy()
		n.wantKeys("a only x c d")
	},
	"writes wait for a follower that can't append": func(w *world, n *node) {
		n.strand()
		w.setISR(2)
		n.steps(4 * stuckAttempts)
		n.wantKeys("b c")
		n.append(w.batchOf("d", nil))
	},
	"that follower stays in the ISR": func(w *world, n *node) {
		n.strand()
		w.setISR(2, 1)
		n.reported = nil
		n.steps(4 * stuckAttempts)
		n.wantKeys("b c")
		if n.reported != nil {
			w.failf("it has reported the directories %v", n.reported)
		}
	},
	"that follower ignores the rate, and the leader's log starts later": func(w *world, n *node) {
		n.strand()
		n.options.BytesPerSecond = 1
		_, err := w.nodes[1].log().AdvanceStartOffset(1)
		w.must(err)
		n.fetchWhileStranded(1)
		w.setISR(2)
		n.steps(4 * stuckAttempts)
		n.wantKeys("b c")
	},
	// The last leader may have acknowledged d and e.
	"that follower has records above the high watermark": func(w *world, n *node) {
		n.strand("d", "e")
		w.setISR(2)
		n.steps(4 * stuckAttempts)
		n.wantKeys("b c d e")
		if n.log().HighWatermark() > 4 || n.log().Incomplete() {
			w.failf("the copy is incomplete, or has committed too much: %d", n.log().HighWatermark())
		}
	},
	"the leader lacks one of those records": func(w *world, n *node) {
		n.strand("d", "e")
		w.must(w.nodes[1].log().TruncateTo(5, w.now))
		w.setISR(2)
		n.steps(4 * stuckAttempts)
		n.wantKeys("b c d e")
	},
	"that follower's damage hides the end of its log": func(w *world, n *node) {
		n.strand("d", "e")
		const magicByte = 16
		w.must(n.disk.FlipBit(n.segments()[1], 8*int64(len(w.history[3])+magicByte)+6))
		n.check()
		w.setISR(2)
		n.steps(4 * stuckAttempts)
		n.wantKeys("b c d e")
	},
}

// leadAhead lets the node lead alone, with damage in a segment of which the others have a part.
func (n *node) leadAhead(damage func()) {
	n.script("a | b c lost | d", "", "lost d", "c lost d")
	n.log().Health().RaiseBorder(segment.Damage{End: 4})
	n.check() // saves it
	damage()
	n.setISR(1)
	n.restart()
	n.check()
	n.steps(1)
}

func (n *node) servesFollower(offset kafka.Offset) bool {
	var out replica.Read
	defer out.Records.Release()
	q := replica.ReadRequest{Offset: offset, MaxBytes: 1000, LeaderEpoch: -1, LastFetchedEpoch: -1}
	return n.replica().Read(n.now, replica.Reader{Follower: 2, ProgressRecorded: true}, q, &out) == nil && out.Records.Len() > 0
}

// wantRestSkipped checks that an operator heals the partition of leadAhead, and loses only what no
// replica has.
func (n *node) wantRestSkipped() {
	if f := n.replica().Findings(); n.servesFollower(3) || len(f) != 1 || !f[0].Lost || f[0].Offsets() != "3-3" {
		n.failf("the leader must wait for an operator: %+v", f)
	}
	n.must(n.replica().AllowSkip(repair.Span{First: 3, End: 4}))
	n.steps(1)
	n.wantKeys("a b c d")
}

func (n *node) restoreOnlyCopy(othersLack string) {
	n.script("a only x c | d", "only", othersLack, othersLack)
	name := path.Base(n.segments()[0])
	n.whileStopped(func() { n.must(vfs.WriteFileAtomic(n.disk, logPath, name, slices.Concat(n.history[:4]...))) })
	n.check()
}

// strand restarts the node with damage that hides its producers. The others have compacted it away.
func (n *node) strand(uncommitted ...string) {
	n.script("a -a b | c "+strings.Join(uncommitted, " "), "", "a -a", "a -a")
	for _, o := range n.nodes {
		o.log().SetHighWatermark(4)
		o.sync()
	}
	n.whileStopped(func() {
		n.zero(n.batches()[1], 0, 50)
		for name := range n.files(func(name string) bool { return strings.HasSuffix(name, ".snapshot") }) {
			n.must(n.disk.Remove(name))
		}
	})
	n.check()
	if !n.log().Health().AwaitsRepair() {
		n.failf("node %d can append", n.id)
	}
}

func TestLossKeepsLongPause(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.givesUp = true
		w.script("a b c | d", "", "a b", "a b")
		n.zero(n.batches()[1], 0, 50)
		n.check()
		w.asked = func(*node) error { w.now = w.now.Add(time.Minute); return nil }
		n.steps(1)
		if pause := n.repairer.jobs[n.log()].pause; !n.replica().Findings()[0].Lost || pause <= lostPause {
			w.failf("the pause is %v after %+v", pause, n.replica().Findings())
		}
	})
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
