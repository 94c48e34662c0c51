package storageloop

import (
	"errors"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/log/storage"
)

// These limits leave most of a volume with 3,000 operations per second to other work.
const (
	roundsPerInterval = 12
	syncStep          = 100 * time.Millisecond
	maxSyncsPerStep   = 10
	maxSyncsAtOnce    = 4
)

// A checkpoint lists all logs of the directory. So it is written when a time has passed or bytes
// were synced for each of them, which keeps its cost in proportion. The values are guesses.
const (
	checkpointPause = 3 * time.Millisecond
	checkpointBytes = 1 << 10
)

// syncPeriodically is the goroutine that keeps the recovery points near the ends of the logs; see
// storage/periodic.go. Its calls are not among the directory's Waits.
func (d *dirLoop) syncPeriodically() {
	round := max(d.o.SyncInterval/roundsPerInterval, syncStep)
	t := time.NewTicker(round)
	defer t.Stop()
	var unsaved []*storage.PeriodicSync
	var saved time.Time
	for d.dir.Err() == nil {
		select {
		case <-d.stop:
			return
		case <-t.C:
		}
		due, written := d.dir.PendingWork().SyncsDue(time.Now(), d.o.SyncInterval-round, int(round/syncStep)*maxSyncsPerStep)
		unsaved = append(unsaved, d.syncSome(due, syncsPerStep(d.o.SyncInterval, written), time.Now().Add(round))...)
		if d.worthSaving(unsaved, time.Since(saved)) && !d.stopping() {
			d.saveSyncs(unsaved)
			unsaved, saved = nil, time.Now()
		}
	}
}

func (d *dirLoop) worthSaving(syncs []*storage.PeriodicSync, sinceLast time.Duration) bool {
	logs, spared := int64(d.dir.Count()), int64(0)
	for _, y := range syncs {
		spared += y.Spares
	}
	pause := min(time.Duration(logs)*checkpointPause, d.o.SyncInterval)
	return len(syncs) > 0 && (sinceLast >= pause || spared >= logs*checkpointBytes)
}

func (d *dirLoop) saveSyncs(syncs []*storage.PeriodicSync) {
	if d.exhausted() {
		return
	}
	if err := d.dir.PendingWork().Save(syncs); err != nil && d.dir.Err() == nil {
		d.o.Log.Warn("could not save the result of a sync; a start after a crash will take longer", "error", err)
	}
}

// syncsPerStep spreads the syncs of all written logs over half an interval, so that a backlog
// shrinks. Several begin in one step, because waking up for each costs as much CPU as its sync.
func syncsPerStep(interval time.Duration, written int) int {
	steps := max(int(interval/2/syncStep), 1)
	return min(written/steps+1, maxSyncsPerStep)
}

// syncSome begins some syncs in each step until the deadline. It returns them when they have ended.
// A full directory gets none, because a sync may have to write small files.
func (d *dirLoop) syncSome(due []*storage.PeriodicSync, perStep int, deadline time.Time) []*storage.PeriodicSync {
	steps := time.NewTicker(syncStep)
	defer steps.Stop()
	var running sync.WaitGroup
	defer running.Wait()
	slots := make(chan struct{}, maxSyncsAtOnce)
	for i, y := range due {
		slots <- struct{}{}
		if time.Now().After(deadline) || d.dir.Space().Full() || d.dir.Err() != nil {
			return due[:i]
		}
		running.Go(func() {
			defer func() { <-slots }()
			if err := y.Sync(time.Now()); err != nil && !errors.Is(err, storage.ErrClosed) {
				d.o.Log.Error("could not sync log", "partition", y.Log.Partition(), "error", err)
			}
		})
		if (i+1)%perStep != 0 && !d.stopping() {
			continue
		}
		select {
		case <-d.stop:
			return nil // closing the logs does the rest
		case <-steps.C:
		}
	}
	return due
}
