package capture

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/duration"
)

// After the loss of an object, no later point could be restored. So a run checks in three ways:
//
//  1. Before each point, it probes a few of the objects that it builds on.
//  2. It surveys whether all of them exist: at its start, and then as often as that is cheap.
//  3. It reads them all slowly. scrub.go does that.
//
// Any suspicion makes the next point wait for a new survey. Its findings stop the copies that have
// lost something. Until new ones replace them, the points name those partitions as behind.

// The pause between two surveys grows with their effort, so that they cost a few requests a minute.
const (
	pausePerEffort     = 50 * time.Millisecond
	longestSurveyPause = 24 * time.Hour
)

// checks has the state of a run's checks.
type checks struct {
	checker  *archive.Checker
	survey   *survey // nil unless one has begun
	surveyAt time.Time
	suspects bool            // no point may follow before a survey has succeeded
	reported map[string]bool // the errors of bad objects

	scrub    *scrub // nil unless one has begun
	scrubbed time.Time
	scrubAt  time.Time // after a failure
	// scrubFailure ends a single run, after its point.
	scrubFailure error
}

// survey runs beside the copy, because it takes minutes in a large store.
type survey struct {
	job
	logs     map[*archive.Chain]*backup.Log
	findings *archive.Findings
}

// losses returns a function that says why a chain is damaged, or nil. A chain that has begun at a
// fork during the survey counts as damaged if the one that it shares a part of is.
func (v *survey) losses() func(*archive.Chain) error {
	byCopy := map[int64]error{}
	for log, err := range v.findings.Lost { // in any order
		byCopy[log.Copy] = err
	}
	return func(c *archive.Chain) (err error) {
		if log := v.logs[c]; log != nil {
			return v.findings.Lost[log]
		}
		for _, shared := range c.Earlier {
			err = cmp.Or(err, byCopy[shared.Copy])
		}
		return err
	}
}

// beginSurvey checks the copies as they are now, if that is due.
func (r *runner) beginSurvey() error {
	if r.survey != nil || r.rt.Now().Before(r.surveyAt) {
		return nil
	}
	state := r.state()
	if err := r.writer.Locate(&state.Point); err != nil {
		return err
	}
	state.ID = r.writer.Parent()
	for _, renewal := range state.Renewals {
		state.Logs = append(state.Logs, renewal.Log)
	}
	v, renewals := &survey{logs: map[*archive.Chain]*backup.Log{}}, state.Logs[len(r.partitions):]
	for i, p := range r.partitions {
		v.logs[p.current.chain] = &state.Logs[i]
		if p.next != nil {
			v.logs[p.next.chain], renewals = &renewals[0], renewals[1:]
		}
	}
	r.survey = v
	checker := r.checker
	r.start(&v.job, func(ctx context.Context) (err error) {
		v.findings, err = checker.Survey(ctx, &state.Point)
		return err
	})
	return nil
}

// check precedes a point.
func (r *runner) check() error {
	if err := r.finishScrub(); err != nil {
		return err
	}
	if err := r.checker.Probe(r.ctx, r.writer); err != nil {
		r.o.Log.Warn("the state of the last point is missing; checking the other objects", "error", err)
		r.noteLost(1)
	}
	r.suspects = r.checker.TakeSuspicion() || r.suspects
	if r.suspects {
		r.cancelSurvey()
		if err := r.beginSurvey(); err != nil {
			return err
		}
	}
	return r.finishSurvey()
}

// finishSurvey only waits long in a single run, or after a suspicion.
func (r *runner) finishSurvey() error {
	v, limit := r.survey, r.o.Patience
	if r.o.Once || r.suspects {
		limit = 0
	}
	if v == nil || !r.await(&v.job, limit) {
		return r.ctx.Err()
	}
	v.stop()
	r.survey = nil
	err := v.err
	if err == nil {
		r.stopDamaged(v)
		err = r.writer.Repair(v.findings)
	}
	switch {
	case err == nil:
		r.suspects = false
		r.surveyAt = r.rt.Now().Add(min(duration.Of(int64(v.findings.Effort), pausePerEffort), longestSurveyPause))
	case r.suspects || r.ctx.Err() != nil:
		return err
	default:
		r.o.Log.Warn("could not check the older objects", "error", err)
		r.surveyAt = r.rt.Now().Add(time.Hour)
	}
	return nil
}

func (r *runner) stopDamaged(v *survey) {
	bad := map[string]bool{}
	for _, err := range v.findings.Flaws {
		bad[err.Error()] = true
		if !r.reported[err.Error()] {
			r.o.Log.Warn("an index or a list is missing or damaged; writing it again if its packs are known", "error", err)
		}
	}
	lossOf := v.losses()
	for _, p := range r.partitions {
		for _, c := range p.copies() {
			err := lossOf(c.chain)
			if err == nil {
				continue
			}
			bad[err.Error()] = true
			if c.Stopped != stoppedByLoss && c.Stopped != stoppedByFork {
				r.o.Log.Warn("an object is missing or damaged; copying its partition again", "partition", p.name().String(), "error", err)
				c.Stopped = stoppedByLoss
			}
			c.rewound = true // the part before a fork may be the lost one
		}
	}
	fresh := slices.DeleteFunc(slices.Sorted(maps.Keys(bad)), func(text string) bool { return r.reported[text] })
	r.reported = bad
	r.noteLost(len(fresh))
}

func (r *runner) noteLost(objects int) {
	if r.o.Lost != nil {
		r.o.Lost(objects)
	}
}

// cancelSurvey makes the next one due.
func (r *runner) cancelSurvey() {
	if r.survey != nil {
		r.survey.stop()
	}
	r.survey, r.surveyAt = nil, time.Time{}
}

func (r *runner) cancelChecks() {
	r.cancelSurvey()
	if r.scrub != nil {
		r.scrub.stop()
	}
}
