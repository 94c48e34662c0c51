package archive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/maintenance/backup"
)

// An object that no point needs may be one that a run has just written, or one of an old point that
// a paused run will go on from. A time limit or a lease would rely on clocks. Instead, each side
// first writes, and then looks for what the other has written:
//
//  1. Expire stores a horizon. All states below it are void. Then it lists the other states.
//  2. It deletes only objects that none of these needs, and whose base is below the horizon.
//  3. A run stores a state. Then it reads the horizon, and drops the state if its base is void.
//
// So Expire has seen each state that is committed, or has kept its base and all that came since.

// Expiry describes what Expire removes.
type Expiry struct {
	Points, Kept []Listed
	Objects      int
	Bytes        int64
}

// keptHorizons lets a listing find one horizon or origin, even if it misses a new one.
const keptHorizons = 10

// Expire removes the points before a time, but never the newest, and the objects that only they
// need. It also finishes an earlier expiry.
func (s *Store) Expire(ctx context.Context, before time.Time, dryRun bool) (Expiry, error) {
	all, stored, err := s.unexpired(ctx, points)
	if err != nil || len(all) == 0 {
		return Expiry{}, err
	}
	horizon := max(stored, horizonFor(all, before))
	n := slices.IndexFunc(all, func(l Listed) bool { return l.serial >= horizon })
	e := &expiring{s: s, ctx: ctx, horizon: horizon, needed: map[string]bool{}, Expiry: Expiry{Points: all[:n], Kept: all[n:]}}
	if err := e.checkKept(); err != nil {
		return Expiry{}, err
	}
	if !dryRun && horizon > stored {
		// It is empty, so that it fits on a full disk.
		if err := s.put(ctx, horizons, horizon.String(), nil); err != nil {
			return Expiry{}, err
		}
	}
	if err := e.markNeeded(); err != nil {
		return e.Expiry, err
	}
	for _, k := range []kind{points, progress, states, indexes, packs, horizons, origins} {
		if err := e.sweep(k, dryRun); err != nil {
			return e.Expiry, err
		}
	}
	return e.Expiry, nil
}

// horizonFor returns the lowest horizon that removes the old points up to the first that stays.
func horizonFor(all []Listed, before time.Time) (horizon serial) {
	for i, l := range all[:len(all)-1] {
		if !l.Time.Before(before) {
			break
		}
		horizon = min(l.serial+1, all[i+1].serial)
	}
	return horizon
}

// expiring is one call of Expire.
type expiring struct {
	Expiry
	s       *Store
	ctx     context.Context
	horizon serial
	needed  map[string]bool // the names of states, indexes and packs
}

// checkKept fails if the newest point lacks an object, or if it is unknown what another one needs.
// The old points may then be the only good ones.
func (e *expiring) checkKept() error {
	newest, err := e.s.Point(e.ctx, e.Kept[len(e.Kept)-1].ID)
	if err == nil {
		_, err = e.s.Contents(e.ctx, newest, nil)
	}
	if err == nil {
		err = e.mark(e.Kept)
	}
	if IsLoss(err) {
		return fmt.Errorf("nothing was removed, because a point that would stay is damaged; put the object back, "+
			"or complete a new point with highwater backup run --full, and choose a --keep that removes the damaged ones: %w", err)
	}
	return err
}

// markNeeded marks what the other states need. Losses don't stop it, because a state that its run
// has dropped may have them, and a run checks a state before it goes on from it.
func (e *expiring) markNeeded() error {
	all, _, err := e.s.unexpired(e.ctx, states)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(l Listed) bool { return l.serial < e.horizon || e.needed[l.ID] })
	if err := e.mark(all); err != nil && !IsLoss(err) {
		return err
	}
	horizon, err := e.s.horizon(e.ctx)
	if horizon > e.horizon { // that one may have removed a state before this one saw its successor
		return errors.New("another highwater backup expire is running, and removes these points")
	}
	return err
}

// mark notes the objects that some states need. It only returns a loss after it has noted the rest.
func (e *expiring) mark(all []Listed) error {
	lost := losses{}
	w := &walk{s: e.s, ctx: e.ctx, lost: lost.add, found: func(link backup.Link, x *index, en entry, _ *backup.Log) {
		e.needed[link.Index] = true
		for _, s := range en.Slices {
			e.needed[x.Packs[s.Pack].Name] = true
		}
	}}
	if err := w.begin(); err != nil {
		return err
	}
	var lostStates error
	q := backup.NewQueue(e.s.o.Runtime, inFlight)
	for i, l := range slices.Backward(all) {
		var state *State
		var err error
		q.Add(func() { state, err = getJSON[State](e.ctx, e.s, states, l.ID) }, func() error {
			if IsLoss(err) {
				lostStates = errors.Join(lostStates, err)
				return nil
			}
			if err != nil {
				return err
			}
			e.needed[l.ID] = true
			w.addState(state)
			if i%smallInFlight != 0 { // so that several indexes are read at a time
				return nil
			}
			return w.descend(l.serial)
		})
	}
	if err := q.Wait(); err != nil {
		return err
	}
	if err := w.finish(); err != nil {
		return err
	}
	return errors.Join(lostStates, lost.join())
}

// addState adds copies of a state's logs, so that one of them doesn't keep all in memory.
func (w *walk) addState(s *State) {
	for _, log := range s.Logs {
		w.add(&log)
	}
	for _, r := range s.Renewals {
		w.add(&r.Log)
	}
}

// sweep deletes the objects of one kind. It leaves those alone whose names aren't ours.
func (e *expiring) sweep(k kind, dryRun bool) error {
	sizes, err := e.s.list(e.ctx, k)
	if err != nil {
		return err
	}
	names := slices.Sorted(maps.Keys(sizes))
	if k == horizons || k == origins {
		names = names[:max(len(names)-keptHorizons, 0)]
	}
	q := backup.NewQueue(e.s.o.Runtime, smallInFlight)
	for _, listed := range names {
		name := strings.TrimSuffix(listed, ".part") // a directory shows its unfinished files
		if base, ours := serialIn(name); !ours || base >= e.horizon || e.needed[name] {
			continue
		}
		var err error
		key := e.s.o.Prefix + e.s.path(k, name)
		q.Add(func() {
			if !dryRun {
				err = e.s.try(e.ctx, func() error { return e.s.o.Bucket.Delete(e.ctx, key) })
			}
		}, func() error {
			if err != nil {
				return fmt.Errorf("delete %s: %w", key, err)
			}
			e.Objects, e.Bytes = e.Objects+1, e.Bytes+sizes[listed]
			return nil
		})
	}
	return q.Wait()
}
