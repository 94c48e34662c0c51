package storageloop

// This file has the work that no client waits for, but that may come for all logs at once. It does
// one log at a time, and leaves the disk to others for half of the time.

import (
	"time"

	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/vfs"
)

// writeEpochs is the goroutine that writes leader-epoch-checkpoint after an epoch has begun. It
// lets a tick pass first, so that it doesn't compete with the change of leaders.
func (d *dirLoop) writeEpochs() {
	for d.pause(tick) {
		logs := d.dir.PendingWork().TakeNewEpochs()
		if len(logs) > 0 && !d.pause(tick) {
			return
		}
		d.unhurried(logs, func(log *storage.Log) (more bool) {
			if err := log.WriteEpochs(); err != nil {
				d.o.Log.Error("could not write the leader epochs", "partition", log.Partition(), "error", err)
			}
			return false
		})
	}
}

// writeAgain is the goroutine that writes what recovery has found above the recovery points once
// more, right after the start; see storage/inherited.go. On some file systems that needs space.
func (d *dirLoop) writeAgain() {
	d.unhurried(d.dir.LogsAndFutures(), func(log *storage.Log) (more bool) {
		if d.dir.Space().Full() {
			return d.pause(tick)
		}
		more, err := log.WriteAgain()
		if vfs.NoSpace(err) {
			return d.pause(tick)
		}
		if err != nil {
			d.o.Log.Error("could not sync log", "partition", log.Partition(), "error", err)
		}
		return more
	})
}

// burst is how long unhurried works between two pauses. Most steps take microseconds, which is too
// short for a pause of their own.
const burst = 10 * time.Millisecond

// unhurried calls step for each log until it reports that there is no more to do. After each burst,
// it pauses for as long as that has taken, but at most for a tick.
func (d *dirLoop) unhurried(logs []*storage.Log, step func(*storage.Log) (more bool)) {
	began := time.Now()
	for len(logs) > 0 && !d.stopping() && d.dir.Err() == nil {
		if !step(logs[0]) {
			logs = logs[1:]
		}
		if worked := time.Since(began); worked >= burst {
			d.pause(min(worked, tick))
			began = time.Now()
		}
	}
}

// pause waits, and reports whether the directory's work goes on.
func (d *dirLoop) pause(duration time.Duration) bool {
	select {
	case <-d.stop:
		return false
	case <-time.After(duration):
		return d.dir.Err() == nil
	}
}
