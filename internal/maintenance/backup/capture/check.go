package capture

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/maintenance/backup"
	"github.com/highwater/highwater/internal/maintenance/backup/archive"
)

// checkEvery is how often a run looks whether the objects that it builds on still exist. After
// the loss of one, no later point could be restored.
const checkEvery = 24 * time.Hour

// objectCheck runs beside the copy, because it takes minutes in a large store.
type objectCheck struct {
	logs         map[*archive.Chain]*backup.Log
	cancel, wait func()

	done atomic.Bool // after the results are set
	lost map[*backup.Log]error
	err  error
}

// beginCheck checks the state that was just stored or resumed, if that is due.
func (r *runner) beginCheck(id string) {
	if r.check != nil || r.rt.Now().Sub(r.checked) < checkEvery {
		return
	}
	r.checked = r.rt.Now()
	if id == "" { // the store is new
		return
	}
	ctx, cancel := context.WithCancel(r.ctx)
	k := &objectCheck{logs: map[*archive.Chain]*backup.Log{}, cancel: cancel}
	var logs []*backup.Log
	for _, p := range r.partitions {
		for _, c := range p.copies() {
			log, _ := c.describe(p)
			logs, k.logs[c.chain] = append(logs, &log), &log
		}
	}
	r.check = k
	k.wait = r.rt.Go(func() {
		k.lost, k.err = r.store.Check(ctx, id, logs)
		k.done.Store(true)
	})
}

// finishCheck empties the copies that need a lost object. Only a single run waits long for that.
func (r *runner) finishCheck() {
	k := r.check
	if k == nil {
		return
	}
	for !k.done.Load() && !r.o.Once {
		if r.rt.Now().Sub(r.checked) > r.o.Patience || r.ctx.Err() != nil {
			return
		}
		r.rt.Sleep(shortestPause / 5)
	}
	k.wait()
	k.cancel()
	r.check = nil
	if k.err != nil && r.ctx.Err() == nil {
		r.o.Log.Warn("could not check the older objects", "error", k.err)
		r.checked = r.checked.Add(time.Hour - checkEvery)
	}
	for _, p := range r.partitions {
		for _, c := range p.copies() {
			if err := k.lost[k.logs[c.chain]]; err != nil {
				r.o.Log.Warn("an object is missing or damaged; copying its partition again", "partition", p.name().String(), "error", err)
				*c = *newCopy(p.topic, 0)
			}
		}
	}
}

// cancelCheck makes the next check due.
func (r *runner) cancelCheck() {
	if r.check != nil {
		r.check.cancel()
		r.check.wait()
	}
	r.check, r.checked = nil, time.Time{}
}
