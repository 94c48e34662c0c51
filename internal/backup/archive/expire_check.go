package archive

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/backup"
)

// A point only goes if one stays that is as good. To show that, Expire reads the packs of the point
// that stays. It passes over those that the farthest of the going points needs too. All points in
// between need such a pack, so none of them is better if it is damaged.

// checkKept fails if the points that stay are damaged, or if it is unknown what one of them needs.
// The old points may then be the only good ones.
func (e *expiring) checkKept(stored serial) error {
	newest, err := e.checkNewest()
	if err == nil && !e.keep.Unchecked {
		err = e.checkRecent(stored)
	}
	if IsLoss(err) {
		return fmt.Errorf("nothing was removed, because a point that would stay is damaged; put the object back, "+
			"or complete a new point with highwater backup run --full, and choose a --keep that removes the damaged ones: %w", err)
	}
	if err == nil && !e.keep.Unchecked {
		err = e.checkThinned()
	}
	if err == nil && !e.keep.Unchecked {
		err = e.checkLastCopies()
	}
	if err != nil {
		return err
	}
	return e.markKept(newest.Format)
}

// checkNewest reads no packs.
func (e *expiring) checkNewest() (*State, error) {
	id := e.Kept[len(e.Kept)-1].ID
	if _, err := e.s.Summary(e.ctx, id); err != nil {
		return nil, err
	}
	newest, err := e.s.State(e.ctx, id)
	if err != nil {
		return nil, err
	}
	if e.sizes, err = e.s.listPacks(e.ctx); err != nil {
		return nil, err
	}
	return newest, e.checkExistence(newest)
}

func (e *expiring) checkExistence(s *State) error {
	if i := slices.IndexFunc(s.Cursors, func(at Cursor) bool { return at.Stopped == StoppedByLoss }); i >= 0 {
		return fmt.Errorf("the copy of %v in point %s: %w", s.Logs[i].Name(), s.ID, ErrDamaged)
	}
	v := e.s.newSurvey(&s.Point, nil)
	if err := v.run(e.ctx, e.sizes); err != nil {
		return err
	}
	return lossOf(v.holes)
}

// checkRecent compares the points that go with the oldest from the horizon on, or else with the
// newest, if that lacks no more. It leaves out those before a point that an earlier expiry has
// thinned out and checked.
func (e *expiring) checkRecent(stored serial) error {
	going := e.Points
	for _, l := range e.Kept {
		for l.serial < stored && len(going) > 0 && going[0].serial < l.serial {
			going = going[1:]
		}
	}
	if len(going) == 0 {
		return nil
	}
	recent := e.Kept[slices.IndexFunc(e.Kept, func(l Listed) bool { return l.serial >= e.horizon }):]
	err := e.compare(recent[0], going[0])
	if !IsLoss(err) || len(recent) == 1 {
		return err
	}
	newest := recent[len(recent)-1]
	if worse, failure := e.lacksMore(newest, recent[0]); worse || failure != nil {
		return cmp.Or(failure, err)
	}
	return e.compare(newest, going[0])
}

// lacksMore reports whether a point lacks a partition that another has whole. It is false if the
// other can't be read, because the search for last copies has then passed over it.
func (e *expiring) lacksMore(l, than Listed) (bool, error) {
	s, err := e.s.Summary(e.ctx, l.ID)
	if err != nil {
		return false, err
	}
	other, err := e.s.Point(e.ctx, than.ID)
	if err != nil {
		return false, unlessLoss(err)
	}
	its, others := backup.Judge(s), backup.Judge(&other.Summary)
	return slices.ContainsFunc(other.Logs, func(log backup.Log) bool { return its.Lacks(log.Name()) && !others.Lacks(log.Name()) }), nil
}

// checkThinned also keeps the last point of an hour or a day, if its first is damaged.
func (e *expiring) checkThinned() error {
	for _, first := range slices.Clone(e.Kept) {
		last := e.lastOfPeriod(first)
		if last < 0 {
			continue
		}
		if err := e.spareIfDamaged(first, last); err != nil {
			return err
		}
	}
	return nil
}

// spareIfDamaged lets the going point with an index stay, if it may be better than a kept one.
func (e *expiring) spareIfDamaged(kept Listed, i int) error {
	spare := e.Points[i]
	err := e.compare(kept, spare)
	if IsLoss(err) {
		e.keepSpare(i, fmt.Errorf("point %s stays too, because point %s is damaged: %w", spare.ID, kept.ID, err))
	}
	return unlessLoss(err)
}

// lastOfPeriod returns the index of the last going point of a kept one's hour or day, or -1.
func (e *expiring) lastOfPeriod(first Listed) int {
	for i := len(e.Points) - 1; i >= 0 && e.Points[i].serial > first.serial; i-- {
		if e.keep.samePeriod(first, e.Points[i]) {
			return i
		}
	}
	return -1
}

// keepSpare lets the going point with an index stay.
func (e *expiring) keepSpare(i int, why error) {
	e.Damaged, e.Kept = append(e.Damaged, why), append(e.Kept, e.Points[i])
	e.Points = slices.Delete(e.Points, i, i+1)
	slices.SortFunc(e.Kept, bySerial)
}

// compare returns a loss if a point that stays has one which a going point may not share.
func (e *expiring) compare(stays, goes Listed) error {
	shared, err := e.packsOf(goes.ID)
	if unlessLoss(err) != nil {
		return err
	}
	p, err := e.s.Point(e.ctx, stays.ID)
	if err != nil {
		return err
	}
	v := e.s.newSurvey(p, nil)
	if err := v.run(e.ctx, e.sizes); err != nil {
		return err
	}
	r := &reader{Contents: v.Contents, ctx: e.ctx, stops: true, ahead: (e.s.parallelism() + 1) / 2, each: func([]Chunk) error { return nil }}
	r.trusts = func(pack string) bool {
		_, has := shared.find(pack)
		return has
	}
	return r.read(nil)
}

func (e *expiring) packsOf(id string) (all packSizes, _ error) {
	state, err := e.s.State(e.ctx, id)
	if err != nil {
		return nil, err
	}
	v := e.s.newSurvey(&state.Point, nil)
	v.needs = func(p pack) { all = append(all, sizeEntry(p.Name, p.Size)) }
	err = v.run(e.ctx, e.sizes)
	slices.SortFunc(all, byHash)
	return all, err
}

// markKept notes what the points that stay need. Only the operator gives up one without a state.
func (e *expiring) markKept(format int) error {
	err := e.mark(points, e.Kept, format)
	if unlessLoss(err) != nil || err == nil {
		return err
	}
	if !e.keep.Unchecked || format != NewestFormat {
		return errors.Join(e.errUnknownNeeds(format), err)
	}
	var givenUp []Listed
	for _, l := range slices.Clone(e.Kept) {
		if !e.canGiveUp(l) {
			continue
		}
		if err := e.replace(l); err != nil {
			return err
		}
		givenUp = append(givenUp, l)
		delete(e.needed, l.ID)
	}
	e.Kept = slices.DeleteFunc(e.Kept, func(l Listed) bool { return slices.Contains(givenUp, l) })
	e.Points = slices.SortedFunc(slices.Values(append(e.Points, givenUp...)), bySerial)
	return nil
}

func (e *expiring) canGiveUp(l Listed) bool { return l.serial < e.horizon && e.stateless[l.ID] }

// replace keeps the last point of the hour or the day whose first one is given up.
func (e *expiring) replace(first Listed) error {
	last := e.lastOfPeriod(first)
	if last < 0 {
		return nil
	}
	spare := e.Points[last]
	e.keepSpare(last, fmt.Errorf("point %s stays in place of point %s, whose state is lost", spare.ID, first.ID))
	return unlessLoss(e.markEach([]Listed{spare}))
}

func (e *expiring) errUnknownNeeds(format int) error {
	remedy := "choose a --keep that removes that point"
	switch {
	case format != NewestFormat:
	case slices.ContainsFunc(e.Kept, e.canGiveUp):
		remedy = "give that point up with --skip-check"
	default:
		remedy = "add --skip-check for as long as that point stays"
	}
	return errors.New("nothing was removed, because it is unknown what a damaged point needs; put the object back, or " + remedy)
}
