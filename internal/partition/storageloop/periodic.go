package storageloop

import (
	"errors"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/partition/storage"
)

// These limits leave most of a volume with 3,000 operations per second to other work.
const (
	roundsPerInterval = 12
	minSyncPause      = 10 * time.Millisecond
	maxSyncPause      = 100 * time.Millisecond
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
	round := max(d.o.SyncInterval/roundsPerInterval, maxSyncPause)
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
		due, written := d.dir.PendingWork().SyncsDue(time.Now(), d.o.SyncInterval-round, int(round/minSyncPause)+1)
		unsaved = append(unsaved, d.syncSome(due, syncPause(d.o.SyncInterval, written), time.Now().Add(round))...)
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

// syncPause spreads the syncs of all written logs over half an interval, so that a backlog shrinks.
func syncPause(interval time.Duration, written int) time.Duration {
	return min(max(interval/2/time.Duration(max(written, 1)), minSyncPause), maxSyncPause)
}

// syncSome begins one sync after each pause until the deadline. It returns them when they have
// ended. A full directory gets none, because a sync may have to write small files.
func (d *dirLoop) syncSome(due []*storage.PeriodicSync, pause time.Duration, deadline time.Time) []*storage.PeriodicSync {
	var running sync.WaitGroup
	defer running.Wait()
	slots := make(chan struct{}, maxSyncsAtOnce)
	for i, y := range due {
		if slots <- struct{}{}; time.Now().After(deadline) || d.dir.Space().Full() || d.dir.Err() != nil {
			return due[:i]
		}
		running.Go(func() {
			defer func() { <-slots }()
			if err := y.Sync(time.Now()); err != nil && !errors.Is(err, storage.ErrClosed) {
				d.o.Log.Error("could not sync log", "partition", y.Log.Partition(), "error", err)
			}
		})
		select {
		case <-d.stop:
			return nil // closing the logs does the rest
		case <-time.After(pause):
		}
	}
	return due
}
