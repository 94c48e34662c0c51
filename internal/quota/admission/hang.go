package admission

import (
	"sync/atomic"
	"time"
)

// Calls that hang are found by looking at counters, so the calls themselves read no clock. Time is
// counted in looks, so a pause of the process adds none.
const (
	// LookEvery is the time between two calls of a Look method.
	LookEvery = time.Second
	// hangTime is a guess, well below the clients' default timeout of 30 s.
	hangTime = 10 * time.Second
)

// Progress watches one kind of call. The zero value is ready to use.
type Progress struct {
	running, ended uint64
	without        time.Duration
	// probation is the time left in which one look without progress renews a stall. A disk that
	// ends a call now and then would otherwise collect clients for hangTime after each.
	probation time.Duration
}

// Look takes the counts of the calls. They have stalled if some have been under way for hangTime,
// and none has ended.
func (p *Progress) Look(running, ended uint64) (stalled bool) {
	if p.running > 0 && running > 0 && ended == p.ended {
		p.without += LookEvery
	} else {
		p.without = 0
	}
	p.running, p.ended = running, ended
	relapsed := p.probation > 0 && p.without > 0
	if relapsed || p.without >= hangTime {
		p.probation = hangTime
		return true
	}
	p.probation = max(p.probation-LookEvery, 0)
	return false
}

// turnAges finds a long turn even among many short ones. New turns join one of two groups, and the
// groups change places when the other one has emptied.
type turnAges struct {
	groups [2]atomic.Int64
	young  atomic.Int32 // the index of the group for new turns
	looks  atomic.Int64 // that the other group has outlasted
}

// join counts a new turn, and returns its group.
func (a *turnAges) join() *atomic.Int64 {
	group := &a.groups[a.young.Load()]
	group.Add(1)
	return group
}

func (a *turnAges) look() {
	old := 1 - a.young.Load()
	if a.groups[old].Load() > 0 {
		a.looks.Add(1)
		return
	}
	a.looks.Store(0)
	a.young.Store(old)
}

// Look updates Stats.Longest of the directories' gates.
func (g *Gates) Look() {
	for _, d := range g.Dirs {
		d.Writes.ages.look()
		d.Calls.ages.look()
		d.Reads.ages.look()
	}
}
