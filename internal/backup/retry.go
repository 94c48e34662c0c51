package backup

import (
	"time"
)

// The pause between two attempts grows with the time without progress. The values are guesses.
const (
	ShortestPause = 5 * time.Millisecond
	longestPause  = 2 * time.Second
)

// Retry repeats the steps of a restore, one at a time.
type Retry struct {
	Runtime Runtime
	// Transient reports whether waiting may end an error.
	Transient func(error) bool
	// Waiting is called before each pause, with the time since the last progress.
	Waiting func(why error, stalled time.Duration)

	moved time.Time
}

// Context is the part of a context.Context that says whether the command was stopped.
type Context interface{ Err() error }

// Do repeats attempt until it succeeds or fails for good, or until there was no progress for the
// time of patience.
func (r *Retry) Do(ctx Context, patience time.Duration, attempt func() error) error {
	r.NoteProgress()
	for ctx.Err() == nil {
		err := attempt()
		stalled := r.Runtime.Now().Sub(r.moved)
		if err == nil || !r.Transient(err) || stalled >= patience {
			return err
		}
		r.Waiting(err, stalled)
		r.Runtime.Sleep(min(ShortestPause+stalled/4, longestPause))
	}
	return ctx.Err()
}

// NoteProgress lets the patience begin again.
func (r *Retry) NoteProgress() { r.moved = r.Runtime.Now() }
