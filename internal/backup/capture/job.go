package capture

import (
	"context"
	"sync/atomic"
	"time"
)

// job runs beside the copy. Its results may be read once it is done.
type job struct {
	began        time.Time
	cancel, wait func()
	done         atomic.Bool
	err          error
}

func (r *runner) start(j *job, work func(context.Context) error) {
	ctx, cancel := context.WithCancel(r.ctx)
	j.began, j.cancel = r.rt.Now(), cancel
	j.wait = r.rt.Go(func() {
		j.err = work(ctx)
		j.done.Store(true)
	})
}

// stop must be called once. It ends the job unless that is done.
func (j *job) stop() {
	j.cancel()
	j.wait()
}

// await reports whether a job gets done before it has run for some time. 0 waits for any time.
func (r *runner) await(j *job, limit time.Duration) bool {
	for !j.done.Load() {
		if (limit > 0 && r.rt.Now().Sub(j.began) > limit) || r.ctx.Err() != nil {
			return false
		}
		r.rt.Sleep(shortestPause / 20)
	}
	return true
}
