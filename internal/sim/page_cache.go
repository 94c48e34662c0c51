package sim

// A failed sync leaves its pages in the cache, where the next process finds them. This file starts
// such a process, and empties the cache much later.

import (
	"errors"
	"math/rand/v2"
	"path"
	"time"

	"github.com/highwater/highwater/internal/vfs/memfs"
)

// exitAfterError ends a process whose disk has returned an error. lossless is for crashWith, unless
// the run keeps the page cache.
func (n *raftNode) exitAfterError(lossless bool) {
	if !n.c.cfg.KeepsCache {
		n.crashWith(lossless, true)
		return
	}
	n.c.w.Log("n%d exits, and its machine keeps the page cache", n.id)
	n.c.Stats["restarts without a reboot"]++
	n.endProcess(true)
	n.disk = n.disk.Restart()
	n.dropCacheLater(n.life + 1)
}

// dropCacheLater empties the page cache some seconds after a process has opened its logs. By then,
// none of their records may be only there (S9).
func (n *raftNode) dropCacheLater(life int) {
	w := n.c.w
	w.After(2*time.Second+upTo(w.Rand("page cache"), 6*time.Second), func() {
		switch {
		case n.life > life: // it has had a reboot or another error since
		case n.life < life || (n.up && n.broker != nil && !n.broker.wroteAgain):
			n.dropCacheLater(life)
		case n.up:
			n.c.Stats["page caches emptied"]++
			for _, name := range n.disk.DropCache() {
				if path.Ext(name) == ".log" {
					w.Fail("S9", "node %d has records of %s only in its page cache", n.id, name)
				}
			}
		}
	})
}

// failSync makes one of a node's next syncs fail.
func (c *RaftCluster) failSync(r *rand.Rand) {
	n := c.victim(r)
	n.disk.SetFault(memfs.FailNth(1+r.IntN(3), errDisk, func(op memfs.Op) bool {
		isSync := op.Kind == memfs.OpSync || op.Kind == memfs.OpSyncDir
		return isSync && !c.calm && !c.inspecting && !n.rotten
	}))
}

// writeAgain does the work of package storageloop after a start.
func (b *broker) writeAgain() error {
	var errs []error
	for _, dir := range b.onlineDirs() {
		for _, l := range dir.LogsAndFutures() {
			for more := true; more; {
				var err error
				more, err = l.WriteAgain()
				errs = append(errs, b.unlessRotten(l, err))
			}
		}
	}
	b.wroteAgain = true
	return errors.Join(errs...)
}
