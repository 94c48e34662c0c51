package archive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/backup"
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
//
// A point may stay below the horizon, although no run goes on from it. Expire marks it before it
// stores the horizon. Another Expire may not want it, and then deletes its summary first.

// Keep says which points stay. The newest always does. expire_whole.go has the rules.
type Keep struct {
	// All keeps the points from this time on.
	All time.Time
	// Hourly and Daily keep a point of each hour and day from these times on, unless they are zero.
	Hourly, Daily time.Time
	// Marked keeps all points that an earlier expiry has kept below its horizon.
	Marked bool
	// GiveUp chooses the topics whose last copy may go. It may be nil.
	GiveUp func(topic string) bool
	// Unchecked lets points go although no batch of those that stay has been read. In format 2, it
	// also goes on if some of their needs are unknown, and gives up old points without a state.
	Unchecked bool
}

// Expiry describes what Expire removes.
type Expiry struct {
	Points, Kept []Listed
	Objects      int
	Bytes        int64
	LastCopies   []LastCopy // among Kept
	// Damaged names the old points beside which another point stays, with the causes.
	Damaged []error
}

// keptHorizons lets a listing find one horizon or origin, even if it misses a new one.
const keptHorizons = 10

// Expire removes points, and the objects that only they need. It also finishes an earlier expiry.
func (s *Store) Expire(ctx context.Context, keep Keep, dryRun bool) (Expiry, error) {
	// In this order, an Expire whose horizon is not seen here will see each of these points.
	ids, err := s.listAll(ctx, s.path(points, ""))
	if err != nil {
		return Expiry{}, err
	}
	stored, err := s.horizon(ctx)
	if err != nil {
		return Expiry{}, err
	}
	marked, err := s.marks(ctx)
	live := listed(ids[0], stored, nil)
	if err != nil || len(live) == 0 {
		return Expiry{}, err
	}
	thinned, err := s.thinned(ctx, stored, ids[0], marked)
	if err != nil {
		return Expiry{}, err
	}
	all := slices.Concat(thinned, live)
	redate(all, s.o.Runtime.Now())
	e := &expiring{needs: newNeeds(ctx, s, max(stored, horizonFor(all[len(thinned):], keep.All))), keep: keep, dryRun: dryRun}
	if err := e.divide(all, marked); err != nil {
		return Expiry{}, err
	}
	if err := e.checkKept(stored); err != nil {
		return Expiry{}, err
	}
	if err := e.announce(stored, marked); err != nil {
		return Expiry{}, err
	}
	if err := e.markRunning(); err != nil {
		return e.Expiry, err
	}
	for _, k := range []kind{points, progress, marks, states, indexes, lists, packs, horizons, origins} {
		if err := e.sweep(k); err != nil {
			return e.Expiry, err
		}
	}
	return e.Expiry, nil
}

// thinned returns the points below the horizon. Of its summary, its mark and its state, one may be
// missing. That may be a loss, so it must not cost the point's records. If an interrupted expiry is
// the cause, the point still has all its packs, because those are deleted last.
func (s *Store) thinned(ctx context.Context, horizon serial, summaries, marked []string) ([]Listed, error) {
	withState, err := s.listAll(ctx, s.path(states, ""))
	if err != nil {
		return nil, err
	}
	var ids []string
	objects := map[string]int{}
	for _, id := range slices.Concat(summaries, marked, withState[0]) {
		objects[id]++
		if objects[id] == 2 {
			ids = append(ids, id)
		}
	}
	return slices.DeleteFunc(listed(ids, 0, nil), func(l Listed) bool { return l.serial >= horizon }), nil
}

// samePeriod reports whether a point is kept for the hour or the day of a later one.
func (k Keep) samePeriod(first, later Listed) bool {
	within := func(of time.Duration, from time.Time) bool {
		return !from.IsZero() && !first.Time.Before(from) && first.Time.Truncate(of).Equal(later.Time.Truncate(of))
	}
	if !k.Hourly.IsZero() && !later.Time.Before(k.Hourly) {
		return within(time.Hour, k.Hourly)
	}
	return within(24*time.Hour, k.Daily)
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
	*needs
	keep   Keep
	dryRun bool
	sizes  packSizes
}

// announce stores the marks and the horizon. They are empty, so that they fit on a full disk.
func (e *expiring) announce(stored serial, marked []string) error {
	if e.dryRun {
		return nil
	}
	for _, l := range e.Kept {
		if _, isMarked := slices.BinarySearch(marked, l.ID); isMarked || l.serial >= e.horizon {
			continue
		}
		if err := e.s.put(e.ctx, marks, l.ID, nil); err != nil {
			return err
		}
	}
	if e.horizon == stored {
		return nil
	}
	return e.s.put(e.ctx, horizons, e.horizon.String(), nil)
}

// markRunning marks what the other states need. Losses don't stop it, because a state that its run
// has dropped may have them, and a run checks a state before it goes on from it.
func (e *expiring) markRunning() error {
	ids, err := e.s.listAll(e.ctx, e.s.path(states, ""))
	if err != nil {
		return err
	}
	all := slices.DeleteFunc(listed(ids[0], e.horizon, nil), func(l Listed) bool { return e.needed[l.ID] })
	if err := e.mark(progress, all, NewestFormat); unlessLoss(err) != nil {
		return err
	}
	horizon, err := e.s.horizon(e.ctx)
	if horizon > e.horizon { // that one may have removed a state before this one saw its successor
		return errors.New("another highwater backup expire is running, and removes these points")
	}
	return err
}

// sweep deletes the objects of one kind. It leaves those alone whose names aren't ours.
func (e *expiring) sweep(k kind) error {
	sizes, err := e.s.list(e.ctx, k)
	if err != nil {
		return err
	}
	names := slices.Sorted(maps.Keys(sizes))
	if k == horizons || k == origins {
		names = names[:max(len(names)-keptHorizons, 0)]
	}
	q := backup.NewQueue(e.s.o.Runtime, smallInFlight)
	for _, file := range names {
		name := strings.TrimSuffix(file, ".part") // a directory shows its unfinished files
		if base, ours := serialIn(name); !ours || base >= e.horizon || e.needed[name] {
			continue
		}
		var err error
		key := e.s.o.Prefix + e.s.path(k, name)
		q.Add(func() {
			if !e.dryRun {
				err = e.s.try(e.ctx, func() error { return e.s.o.Bucket.Delete(e.ctx, key) })
			}
		}, func() error {
			if err != nil {
				return fmt.Errorf("delete %s: %w", key, err)
			}
			e.Objects, e.Bytes = e.Objects+1, e.Bytes+sizes[file]
			return nil
		})
	}
	return q.Wait()
}
