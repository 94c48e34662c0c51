package admission

import "sync/atomic"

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
