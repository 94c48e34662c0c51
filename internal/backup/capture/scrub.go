package capture

import (
	"context"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
)

// slowestScrub is in bytes per second. It lets a small store be checked in minutes. It is a guess.
const slowestScrub = 1 << 20

// scrub reads all objects of a point.
type scrub struct {
	job
	point  string
	intact bool
}

// beginScrub begins with a point that was just stored or resumed, if that is due. A scrub takes at
// most half of CheckEvery, if the store is fast enough. A single run doesn't pause.
func (r *runner) beginScrub(s *archive.State) {
	now, every := r.rt.Now(), r.o.CheckEvery
	if backup.InFuture(r.scrubbed, now) { // the clock has been set back
		r.scrubbed = time.Time{}
	}
	isPoint := !s.Began.IsZero()
	if !isPoint || every == 0 || r.scrub != nil || now.Sub(r.scrubbed) < every || now.Before(r.scrubAt) {
		return
	}
	k, point, checker, rt := &scrub{point: s.ID}, s.Point, r.checker, r.rt
	r.scrub = k
	r.start(&k.job, func(ctx context.Context) (err error) {
		var read int64
		k.intact, err = checker.Scrub(ctx, &point, func(bytes, all int64) error {
			read += bytes
			rate := max(float64(all)/(every/2).Seconds(), slowestScrub)
			due := now.Add(time.Duration(float64(read) / rate * float64(time.Second)))
			for !r.o.Once && rt.Now().Before(due) && ctx.Err() == nil {
				rt.Sleep(min(due.Sub(rt.Now()), retryAfter)) // only the end of the command ends a Sleep
			}
			return ctx.Err()
		})
		return err
	})
}

// finishScrub notes the result of a scrub that is done. Only a single run waits for it.
func (r *runner) finishScrub() error {
	k := r.scrub
	if k == nil || (!r.o.Once && !k.done.Load()) || !r.await(&k.job, 0) {
		return r.ctx.Err()
	}
	k.stop()
	r.scrub = nil
	if err := r.ctx.Err(); err != nil { // the check was stopped, and has not failed
		return err
	}
	if k.err != nil {
		r.o.Log.Warn("could not read all objects through", "point", k.point, "error", k.err)
		if r.o.Failed != nil {
			r.o.Failed(k.err)
		}
		r.scrubFailure = fmt.Errorf("the point is stored, but the check of the older objects has failed: %w", k.err)
		r.scrubAt = r.rt.Now().Add(min(time.Hour, r.o.CheckEvery))
		return nil
	}
	r.o.Log.Info("read all objects of a point through", "point", k.point, "intact", k.intact)
	r.noteScrubbed(r.rt.Now().UTC())
	return nil
}

func (r *runner) noteScrubbed(at time.Time) {
	if at.After(r.scrubbed) && !backup.InFuture(at, r.rt.Now()) {
		r.scrubbed = at
	}
	if r.o.Checked != nil && !r.scrubbed.IsZero() {
		r.o.Checked(r.scrubbed)
	}
}
