package storageloop

import "time"

// writebackPause limits a directory to 250 pieces per second. Above that rate the pieces grow.
const writebackPause = 4 * time.Millisecond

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
	pause := time.NewTimer(0)
	defer pause.Stop()
	for d.dir.Err() == nil {
		woken := wake
		if piece, ok := w.Take(); ok {
			began := time.Now()
			piece.Start(d.o.StartWriteback)
			// The call blocks while the disk's queue is full. Syncs then need their share of it.
			pause.Reset(max(writebackPause, time.Since(began)))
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
