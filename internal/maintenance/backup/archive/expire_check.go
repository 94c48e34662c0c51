package archive

import (
	"errors"
	"fmt"
	"slices"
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
// newest. It leaves out those before a point that an earlier expiry has thinned out and checked.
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
	if IsLoss(err) && len(recent) > 1 {
		return e.compare(recent[len(recent)-1], going[0])
	}
	return err
}

// checkThinned also keeps the last point of an hour or a day, if its first is damaged.
func (e *expiring) checkThinned() error {
	for _, first := range slices.Clone(e.Kept) {
		last := -1
		for i, l := range e.Points {
			if l.serial > first.serial && e.keep.samePeriod(first, l) {
				last = i
			}
		}
		if last < 0 {
			continue
		}
		spare := e.Points[last]
		err := e.compare(first, spare)
		if err == nil {
			continue
		}
		if !IsLoss(err) {
			return err
		}
		e.Damaged = append(e.Damaged, fmt.Errorf("point %s stays too, because point %s is damaged: %w", spare.ID, first.ID, err))
		e.Points, e.Kept = slices.Delete(e.Points, last, last+1), append(e.Kept, spare)
	}
	slices.SortFunc(e.Kept, bySerial)
	return nil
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
		return errors.Join(errUnknownNeeds(format), err)
	}
	isGivenUp := func(l Listed) bool { return l.serial < e.horizon && e.stateless[l.ID] }
	for _, l := range e.Kept {
		if isGivenUp(l) {
			e.Points = append(e.Points, l)
			delete(e.needed, l.ID)
		}
	}
	e.Kept = slices.DeleteFunc(e.Kept, isGivenUp)
	slices.SortFunc(e.Points, bySerial)
	return nil
}

func errUnknownNeeds(format int) error {
	remedy := "choose a --keep that removes that point"
	if format == NewestFormat {
		remedy = "give that point up with --skip-check"
	}
	return errors.New("nothing was removed, because it is unknown what a damaged point needs; put the object back, or " + remedy)
}
