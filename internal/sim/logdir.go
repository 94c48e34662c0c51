package sim

// This file contains the errors of a broker's log directory, and the checks of its files.

import (
	"math/rand/v2"
	"path"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/vfs"
)

// logError makes one of the next writes or syncs of a broker's segments fail, if the partitions
// have to survive the loss of its unsynced data. Nothing may be appended to that log afterwards
// (D24). The broker runs for a moment longer, as it does until package node reacts.
func (d *partitions) logError(r *rand.Rand) {
	n := d.c.anyNode(r)
	b := n.broker
	if b == nil || b.table == nil || b.failedLog != "" {
		return
	}
	left := 1 + r.IntN(10)
	n.disk.SetFault(func(op vfs.Op) error {
		if n.broker != b || op.Kind != vfs.OpWrite && op.Kind != vfs.OpSync || !strings.HasPrefix(op.Name, "logs/") || path.Ext(op.Name) != ".log" {
			return nil
		}
		if op.Kind == vfs.OpWrite && path.Dir(op.Name) == b.failedLog {
			d.c.w.Fail("D24", "node %d appends to %s after an I/O error", n.id, op.Name)
		}
		if left--; left != 0 || d.c.calm {
			return nil
		}
		lossy, ok := d.crash(n)
		if !ok {
			return nil
		}
		d.c.w.After(upTo(r, 500*time.Millisecond), func() { b.exit(lossy) })
		if !lossy {
			return nil
		}
		d.c.w.Log("n%d: %v of %s fails", n.id, op.Kind, op.Name)
		d.c.Stats["failed segment "+op.Kind.String()+"s"]++
		b.failedLog = path.Dir(op.Name)
		return errDisk
	})
}

// exit ends the process and starts another one. After an error, it first closes the log directory.
func (b *broker) exit(failed bool) {
	if b.n.broker != b {
		return
	}
	if failed {
		err := b.close()
		b.n.c.w.Log("n%d closes its failed directory: %v", b.n.id, err)
	}
	b.n.crashWith(!failed, true)
	b.n.startAfter(100 * time.Millisecond)
}

// checkCleanMark checks that a directory has no clean-shutdown mark after an I/O error, or if its
// logs still need recovery (D24).
func (b *broker) checkCleanMark() {
	wasClean, _ := b.dir.Clean()
	if b.failedLog == "" && (wasClean || b.replicas != nil) {
		return
	}
	if _, err := b.n.disk.ReadFile("logs/.kafka_cleanshutdown", 1<<10); err == nil {
		b.n.c.w.Fail("D24", "node %d marks its directory as clean; failed log %q, recovered %v", b.n.id, b.failedLog, b.replicas != nil)
	}
}

// keptLogs counts the partition directories that are not marked for deletion. It includes stray
// ones.
func (b *broker) keptLogs() (count int) {
	b.n.c.inspect(func() error {
		entries, err := b.n.disk.List("logs")
		for _, e := range entries {
			if e.IsDir() && !strings.HasSuffix(e.Name(), "-delete") {
				count++
			}
		}
		return err
	})
	return count
}

// startReplicas applies the first image. A log that is missing from it must not be deleted (D25).
func (b *broker) startReplicas() {
	aside := b.keptLogs() - len(b.dir.Logs())
	opened := b.dir.Logs()
	b.replicas.Start(b.n.clock(), b.image)
	for _, l := range opened {
		if b.dir.Log(l.Partition()) != l {
			aside++
			b.n.c.Stats["stray logs"]++
		}
	}
	if lost := aside + len(b.dir.Logs()) - b.keptLogs(); lost > 0 {
		b.n.c.w.Fail("D25", "node %d deletes %d logs that its metadata doesn't name", b.n.id, lost)
	}
}
