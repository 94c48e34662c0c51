package archive

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/objstore"
)

// Below the horizon, these points stay:
//
//  1. Of each hour and day that Keep names, the first of the points that lack least.
//  2. Those with the last copies of what the oldest point from the horizon on lacks. So for any
//     time within Keep.All, each partition can be restored as it was when it was last whole.

// LastCopy is a point that stays because newer points lack some of its partitions.
type LastCopy struct {
	Listed
	Partitions []kafka.TopicPartition
}

// divide sets the points that go, and those that stay.
func (e *expiring) divide(all []Listed, marked []string) error {
	n := slices.IndexFunc(all, func(l Listed) bool { return l.serial >= e.horizon })
	old, stays := all[:n], map[string]bool{}
	if e.keep.Marked {
		for _, id := range marked {
			stays[id] = true
		}
	}
	for _, period := range slices.Concat(periods(old, time.Hour, e.keep.Hourly), periods(old, 24*time.Hour, e.keep.Daily)) {
		best, err := e.bestOf(period)
		if err != nil {
			return err
		}
		stays[best.ID] = true
	}
	if err := e.findLastCopies(old, all[n:]); err != nil {
		return err
	}
	for _, c := range e.LastCopies {
		stays[c.ID] = true
	}
	for i, l := range all {
		if i >= n || stays[l.ID] {
			e.Kept = append(e.Kept, l)
		} else {
			e.Points = append(e.Points, l)
		}
	}
	return nil
}

// periods returns the points of each hour or day whose first point isn't before a time.
func periods(all []Listed, length time.Duration, from time.Time) (found [][]Listed) {
	for len(all) > 0 && !from.IsZero() {
		n := 1
		for n < len(all) && all[n].Time.Truncate(length).Equal(all[0].Time.Truncate(length)) {
			n++
		}
		if !all[0].Time.Before(from) {
			found = append(found, all[:n])
		}
		all = all[n:]
	}
	return found
}

// bestOf takes a point without a summary for a whole one. checkThinned then keeps a spare.
func (e *expiring) bestOf(period []Listed) (best Listed, err error) {
	if len(period) == 1 {
		return period[0], nil
	}
	var verdict backup.Verdict
	err = e.eachSummary(period, func(l Listed, s *backup.Summary, lost error) (done bool, _ error) {
		var v backup.Verdict
		if lost == nil {
			v = backup.Judge(s)
		}
		if best.ID == "" || v.Compare(verdict) < 0 {
			best, verdict = l, v
		}
		return verdict.Compare(backup.Verdict{}) == 0, nil
	})
	return best, err
}

// eachSummary calls f with each summary or its loss, until f is done. It reads further ahead as it
// goes, because the first summary is usually enough.
func (e *expiring) eachSummary(all []Listed, f func(_ Listed, _ *backup.Summary, lost error) (done bool, _ error)) error {
	for ahead := 1; len(all) > 0; ahead = min(2*ahead, smallInFlight) {
		n := min(ahead, len(all))
		summaries, errs := make([]*backup.Summary, n), make([]error, n)
		backup.Each(e.s.o.Runtime, n, n, func(i int) { summaries[i], errs[i] = e.s.Summary(e.ctx, all[i].ID) })
		for i, l := range all[:n] {
			if err := unlessLoss(errs[i]); err != nil {
				return err
			}
			if done, err := f(l, summaries[i], errs[i]); done || err != nil {
				return err
			}
		}
		all = all[n:]
	}
	return nil
}

func (e *expiring) findLastCopies(old, recent []Listed) error {
	if len(old) == 0 {
		return nil
	}
	search, err := e.searchFrom(recent)
	if err != nil || search == nil || search.Done() {
		return err
	}
	old = slices.Clone(old)
	slices.Reverse(old)
	return e.eachSummary(old, func(l Listed, s *backup.Summary, lost error) (done bool, _ error) {
		if lost == nil && search.PassesOver(s) {
			return false, nil
		}
		state, err := e.s.State(e.ctx, l.ID)
		removed := errors.Is(lost, objstore.ErrMissing) // by another expiry
		switch {
		case IsLoss(err) && (removed || e.keep.Unchecked):
			return false, nil
		case IsLoss(err):
			return false, fmt.Errorf("nothing was removed, because a damaged point may have the last copy of a partition that newer points lack; "+
				"put the object back, or give that point up with --skip-check: %w", err)
		case err != nil:
			return false, err
		}
		if needed := search.Take(&state.Point); needed != nil {
			e.LastCopies = append(e.LastCopies, LastCopy{l, needed})
		}
		return search.Done(), nil
	})
}

// searchFrom begins at the first of some points that can be read. It returns nil if that is whole.
// If none can be read, checkNewest stops the expiry.
func (e *expiring) searchFrom(recent []Listed) (search *backup.LastCopies, err error) {
	givenUp := func(topic string) bool { return e.keep.GiveUp != nil && e.keep.GiveUp(topic) }
	err = e.eachSummary(recent, func(l Listed, s *backup.Summary, lost error) (done bool, _ error) {
		if lost != nil || backup.Judge(s).Whole() {
			return lost == nil, nil
		}
		state, err := e.s.State(e.ctx, l.ID)
		if err == nil {
			search = backup.NewLastCopies(&state.Point, givenUp)
		}
		return err == nil, unlessLoss(err)
	})
	return search, err
}

// checkLastCopies also keeps the oldest point that would go, if a later last copy is damaged.
func (e *expiring) checkLastCopies() error {
	for _, c := range e.LastCopies {
		if len(e.Points) == 0 || e.Points[0].serial > c.serial {
			continue
		}
		if err := e.spareIfDamaged(c.Listed, 0); err != nil {
			return err
		}
	}
	return nil
}

// redate gives each point that a wrong clock has dated in the future the time of the next point.
// It would otherwise hold up all later ones. Other points never get an earlier time, because one
// clock that is behind would then let all points before it expire.
func redate(all []Listed, now time.Time) {
	for i := len(all) - 2; i >= 0; i-- {
		if next := all[i+1].Time; backup.InFuture(all[i].Time, now) && !backup.InFuture(next, now) {
			all[i].Time = next
		}
	}
}
