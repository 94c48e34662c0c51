package capture

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/duration"
)

// The source's metadata is read so often, and more often while a partition fails.
const (
	refreshEvery   = 10 * time.Second
	refreshFailing = time.Second
)

// describeEvery is how often delete.retention.ms is read during a first pass. The cleaner
// needs two passes to remove a tombstone, and pauses for 15 s between them.
const describeEvery = 15 * time.Second

// follow copies all partitions until a time.
func (r *runner) follow(until time.Time) error {
	for r.rt.Now().Before(until) {
		if err := r.tend(); err != nil {
			return err
		}
		if err := r.fetch(r.partitions, nil); err != nil {
			return err
		}
	}
	return nil
}

// tend prepares a round between the points.
func (r *runner) tend() error {
	if err := r.refreshIfDue(); err != nil {
		return err
	}
	old := r.rt.Now().Sub(r.described) >= describeEvery
	if slices.ContainsFunc(r.partitions, func(p *partition) bool { return !p.described || (old && p.readsGaps()) }) {
		if _, _, err := r.readSettings(); err != nil {
			return err
		}
	}
	if err := r.rewind(); err != nil {
		return err
	}
	now := r.rt.Now()
	for _, p := range r.partitions {
		if why := p.renew(now); why != "" {
			r.o.Log.Info("copying a partition again", "partition", p.name().String(), "reason", why)
		}
	}
	return nil
}

func (r *runner) refreshIfDue() error {
	age := r.rt.Now().Sub(r.refreshed)
	newlyFailing := func(p *partition) bool { return p.problem != "" && !p.wasBehind }
	if age >= refreshEvery || (age >= refreshFailing && slices.ContainsFunc(r.partitions, newlyFailing)) {
		return r.refresh()
	}
	return nil
}

// noteOffsets returns the start or the end of the partitions that only selects. An end is above all
// that was committed before the call. It gives up the partitions that keep failing.
func (r *runner) noteOffsets(timestamp int64, only func(*partition) bool) (map[*partition]position, error) {
	found := map[*partition]position{}
	for _, p := range r.partitions {
		p.problem = ""
	}
	missing := func(p *partition) bool {
		_, has := found[p]
		return !has && p.behind == "" && only(p)
	}
	for {
		if err := r.refresh(); err != nil {
			return nil, err
		}
		maps.Copy(found, r.listOffsets(r.selected(missing), timestamp))
		r.giveUpHopeless(r.selected(missing))
		if !slices.ContainsFunc(r.partitions, missing) {
			return found, nil
		}
		r.rt.Sleep(retryAfter)
	}
}

func (r *runner) selected(only func(*partition) bool) (some []*partition) {
	for _, p := range r.partitions {
		if only(p) {
			some = append(some, p)
		}
	}
	return some
}

func (r *runner) giveUpHopeless(some []*partition) {
	now := r.rt.Now()
	for _, p := range some {
		if p.isHopeless(now, r.o.Patience) {
			p.giveUpReading(now, p.problem)
		}
	}
}

func (p *partition) giveUp(why string) { p.behind, p.wasBehind = why, true }

func (p *partition) giveUpReading(now time.Time, why string) {
	p.giveUp(why)
	p.unread, p.stuckSince = true, cmp.Or(p.stuckSince, now)
}

// reach copies until each partition has its goal, or is given up.
func (r *runner) reach(goals map[*partition]position, a *attempt) error {
	saved := r.rt.Now()
	stall := stall{goals: goals, since: saved}
	for p, goal := range goals { // in any order
		p.problem, p.sourceEnd, p.due = "", goal.offset, saved
		p.turns = 0
	}
	awaited := func(p *partition) bool {
		goal, has := goals[p]
		return has && p.behind == "" && !p.has(goal)
	}
	for {
		if err := r.prepareRound(a, awaited); err != nil {
			return err
		}
		some := r.selected(awaited)
		if some == nil {
			return nil
		}
		fetched := some
		if a == nil { // a long copy must not let the cleaner overtake the others
			fetched = r.partitions
		}
		if err := r.fetch(fetched, a); err != nil {
			return err
		}
		r.giveUpHopeless(some)
		r.giveUpStalled(some, &stall)
		if stall.since.Sub(saved) >= r.o.Interval && (a == nil || !a.onlyProves) {
			if err := r.saveProgress(); err != nil {
				return err
			}
			saved = r.rt.Now()
		}
	}
}

// stall says when an awaited partition has last got records.
type stall struct {
	goals map[*partition]position
	since time.Time
}

// giveUpStalled waits for as long as any partition moves, because they may share a slow disk.
func (r *runner) giveUpStalled(awaited []*partition, s *stall) {
	const turns = 3 // a single round may take long, as under a quota
	moves := func(p *partition) bool { return p.moved == r.rounds && p.stuckSince.IsZero() }
	if slices.ContainsFunc(awaited, moves) {
		s.since = r.rt.Now()
		for _, p := range awaited {
			p.turns = 0
		}
	}
	now := r.rt.Now()
	for _, p := range awaited {
		stillStuck := p.wasBehind && !p.stuckSince.IsZero()
		waited := stillStuck || now.Sub(s.since) >= 2*r.o.Patience
		if waited && p.turns > turns && !p.has(s.goals[p]) {
			p.giveUpReading(now, cmp.Or(p.problem, "the leader sends no records"))
		}
	}
}

// prepareRound also gives up the partitions that have no copy which could reach a goal.
func (r *runner) prepareRound(a *attempt, awaited func(*partition) bool) error {
	if a != nil {
		a.abandonSpoiled(r.selected(awaited))
		return r.refreshIfDue()
	}
	err := r.tend()
	for _, p := range r.selected(awaited) {
		if p.current.Stopped != "" && p.next == nil {
			p.giveUp(p.current.Stopped)
		} else if r.delaysPoints(p) {
			p.giveUp(cmp.Or(p.current.Stopped, "the first copy is still running"))
		}
	}
	return err
}

// delaysPoints reports whether a new copy of a partition has kept the others waiting long enough.
// The first point, and that of a single run, wait for any time.
func (r *runner) delaysPoints(p *partition) bool {
	const intervals = 3 // a guess
	c := p.current
	if c.Stopped != "" {
		c = p.next
	}
	unfinished := c.Began != 0 && c.FirstBytes == 0
	return r.hasPoint && !r.o.Once && unfinished && r.rt.Now().Sub(time.UnixMilli(c.Began)) > max(duration.Of(intervals, r.o.Interval), r.o.Patience)
}
