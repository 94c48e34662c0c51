package storageloop

import (
	"time"

	"github.com/highwater/highwater/internal/log/disk"
)

// writeBack is the goroutine that starts the writeback of appended bytes; see disk.Writeback. Its
// calls are not among the directory's Waits, so they can't count as a slow disk.
func (d *dirLoop) writeBack() {
	w, wake := &d.dir.PendingWork().Writeback, make(chan struct{}, 1)
	w.Enable(d.o.WritebackBytes, func() {
		select {
		case wake <- struct{}{}:
		default:
		}
	})
	var pace disk.Pace
	pause := time.NewTimer(0)
	defer pause.Stop()
	for d.dir.Err() == nil {
		woken := wake
		began := time.Now()
		pace.Note(began, w.AppendedBytes())
		if wait := pace.BurstPause(); wait > 0 {
			pause.Reset(wait)
			woken = nil
		} else if piece, ok := w.Take(pace.Most()); ok {
			piece.Start(d.o.StartWriteback)
			pause.Reset(pace.Pause(piece, time.Since(began)))
			woken = nil
		} else {
			pause.Reset(time.Minute) // to end after the directory has failed
		}
		select {
		case <-d.stop:
			return
		case <-woken:
		case <-pause.C:
		}
	}
}
