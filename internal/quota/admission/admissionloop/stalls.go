package admissionloop

import (
	"sync"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
)

// Appends is what WatchStalls needs of an open log directory.
type Appends interface {
	// Count includes the syncs that clients wait for. Unlike the gate for writes, it leaves out
	// background syncs, which can take long while appends would not.
	Count() (running, ended uint64)
	SetStalled(reads, appends bool)
}

// WatchStalls looks for calls that hang, until stop is called. find returns the directory with a
// path, or nil if it is not to be told of stalls.
func WatchStalls(gates *admission.Gates, find func(path string) Appends) (stop func()) {
	var running sync.WaitGroup
	done := make(chan struct{})
	running.Go(func() {
		dirs := make([]dirProgress, len(gates.Dirs))
		ticker := time.NewTicker(admission.LookEvery)
		defer ticker.Stop()
		for {
			select {
			case <-done:
				return
			case <-ticker.C:
			}
			gates.Look()
			for i, d := range gates.Dirs {
				if appends := find(d.Path); appends != nil {
					dirs[i].look(d, appends)
				}
			}
		}
	})
	return func() {
		close(done)
		running.Wait()
	}
}

type dirProgress struct{ reads, calls, appends admission.Progress }

func (p *dirProgress) look(d admission.Dir, appends Appends) {
	reads := p.reads.Look(d.Reads.Count()) && hasSeveral(d.Reads)
	calls := p.calls.Look(d.Calls.Count()) && hasSeveral(d.Calls)
	appends.SetStalled(reads || calls, p.appends.Look(appends.Count()))
}

// hasSeveral tells a stalled disk from one bad sector, which must not keep all consumers out.
func hasSeveral(g *admission.Gate) bool { return g.Stats().Running+g.Waiting() > 1 }
