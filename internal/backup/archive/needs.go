package archive

import (
	"context"
	"errors"
	"slices"

	"github.com/highwater/highwater/internal/backup"
)

// needs finds the objects from before a horizon that some states need.
//
// A state needs only what its parent needs, and objects whose base is that parent. So if the parent
// is at or above the horizon and has been dealt with, the state needn't be read. Of a week's points
// in format 2, that leaves the oldest.
type needs struct {
	s       *Store
	ctx     context.Context
	horizon serial
	needed  map[string]bool // the names of states, indexes and packs
	covered map[string]bool // states from the horizon on whose needs are all known
	whole   map[string]bool // layers whose packs are all needed
	// stateless has the IDs whose state is lost.
	stateless map[string]bool
}

func newNeeds(ctx context.Context, s *Store, horizon serial) *needs {
	return &needs{s, ctx, horizon, map[string]bool{}, map[string]bool{}, map[string]bool{}, map[string]bool{}}
}

// mark notes the objects of some states, whose summaries are of a kind. None has a higher format
// than the given one. It only returns a loss after it has noted the rest.
func (n *needs) mark(summaries kind, all []Listed, format int) error {
	if format != NewestFormat {
		return n.markEach(all)
	}
	var others []Listed
	var lost error
	q := backup.NewQueue(n.s.o.Runtime, 4*smallInFlight)
	for _, l := range all {
		var s *backup.Summary
		var err error
		q.Add(func() { s, err = getJSON[backup.Summary](n.ctx, n.s, summaries, l.ID) }, func() error {
			switch {
			case unlessLoss(err) != nil:
				return err
			case err != nil || s.Format != NewestFormat:
				others = append(others, l)
			case n.covered[s.Parent]:
				n.needed[l.ID], n.covered[l.ID] = true, true
			default:
				err = n.markEach([]Listed{l})
				lost = errors.Join(lost, err)
				return unlessLoss(err)
			}
			return nil
		})
	}
	if err := q.Wait(); err != nil {
		return err
	}
	err := n.markEach(others)
	if unlessLoss(err) != nil {
		return err
	}
	return errors.Join(lost, err)
}

// markEach reads each state.
func (n *needs) markEach(all []Listed) error {
	var holes []Hole
	var lost error
	w := &walk{s: n.s, ctx: n.ctx, lost: func(h Hole) { holes = append(holes, h) }}
	w.found = func(link backup.Link, x *index, e entry, log *backup.Log) {
		n.needed[link.Index] = true
		e.eachPortion(log, func(number int, _ portion) { n.needed[x.Packs[number].Name] = true })
	}
	q := backup.NewQueue(n.s.o.Runtime, inFlight)
	for i, l := range slices.Backward(all) {
		var state *State
		var err error
		q.Add(func() { state, err = n.s.State(n.ctx, l.ID) }, func() error {
			n.needed[l.ID] = true
			switch {
			case err != nil:
				n.stateless[l.ID] = true
			case state.Format == NewestFormat:
				err = n.markLayers(state)
				n.covered[l.ID] = err == nil && l.serial >= n.horizon
			default:
				err = w.addState(state, i%smallInFlight == 0, l.serial) // so that several indexes are read at a time
			}
			lost = errors.Join(lost, err)
			return unlessLoss(err)
		})
	}
	if err := q.Wait(); err != nil {
		return err
	}
	if err := w.finish(); err != nil {
		return err
	}
	return errors.Join(lost, lossOf(holes))
}

// addState adds copies of a state's logs, so that one of them doesn't keep all in memory.
func (w *walk) addState(s *State, descends bool, to serial) error {
	if w.wanted == nil {
		if err := w.begin(); err != nil {
			return err
		}
	}
	for _, log := range s.logs() {
		w.add(&log)
	}
	if !descends {
		return nil
	}
	return w.descend(to)
}

func (n *needs) markLayers(s *State) (lost error) {
	wanted := claimsOf(s.logs())
	unknown := slices.DeleteFunc(s.Layers, func(l backup.Layer) bool { return n.whole[l.Name] })
	err := n.s.eachLayer(n.ctx, unknown, func(name string, l *loaded) error {
		whole := l.gone == nil
		for _, p := range l.Packs {
			if p.fault != nil || slices.ContainsFunc(p.Extents, wanted.need) {
				n.needed[p.Name] = true
			}
			whole = whole && n.needed[p.Name]
		}
		n.needed[name], n.whole[name], lost = true, whole, errors.Join(lost, l.gone)
		return nil
	})
	if err != nil {
		return err
	}
	return lost
}
