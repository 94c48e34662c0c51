package storageloop

// This file has the work that no client waits for, but that may come for all logs at once. It does
// one log at a time, and leaves the disk to others for at least half of the time.

import "time"

// epochPause is the least time between two writes of leader epochs. Each needs two syncs, so they
// take a small part of a volume with 3,000 operations per second.
const epochPause = 4 * time.Millisecond

// writeEpochs is the goroutine that writes leader-epoch-checkpoint after an epoch has begun. It
// lets a tick pass first, so that it doesn't compete with the change of leaders.
func (d *dirLoop) writeEpochs() {
	for d.pause(tick) {
		logs := d.dir.PendingWork().TakeNewEpochs()
		if len(logs) > 0 && !d.pause(tick) {
			return
		}
		for _, log := range logs {
			began := time.Now()
			if err := log.WriteEpochs(); err != nil {
				d.o.Log.Error("could not write the leader epochs", "partition", log.Partition(), "error", err)
			}
			if !d.pause(max(time.Since(began), epochPause)) {
				return
			}
		}
	}
}

// writeAgainBurst is how long writeAgain works between two pauses. Most logs take microseconds,
// which is too short for a pause of their own.
const writeAgainBurst = 10 * time.Millisecond

// writeAgain is the goroutine that writes what recovery has found above the recovery points once
// more, right after the start; see storage/inherited.go.
func (d *dirLoop) writeAgain() {
	began := time.Now()
	for _, log := range d.dir.LogsAndFutures() {
		for more := true; more; {
			var err error
			if more, err = log.WriteAgain(); err != nil {
				d.o.Log.Error("could not sync log", "partition", log.Partition(), "error", err)
			}
			if worked := time.Since(began); worked >= writeAgainBurst {
				if !d.pause(worked) {
					return
				}
				began = time.Now()
			}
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
