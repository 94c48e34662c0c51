package admissionloop

import (
	"sync"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/vfs/dirhealth"
)

// WatchStalls lets a Watch look for calls that hang, until stop is called.
func WatchStalls(w *admission.Watch) (stop func()) {
	var running sync.WaitGroup
	done := make(chan struct{})
	running.Go(func() {
		ticker := time.NewTicker(dirhealth.LookEvery)
		defer ticker.Stop()
		for {
			select {
			case <-done:
				return
			case <-ticker.C:
				w.Look()
			}
		}
	})
	return func() {
		close(done)
		running.Wait()
	}
}
