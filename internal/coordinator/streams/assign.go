package streams

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AssignorName is Kafka's name for the rules of Assign.
const AssignorName = "sticky"

// Member is the input of Assign about one thread of an application.
type Member struct {
	Process string
	Tasks   Tasks // that it has now
	// Offsets says how much of each task's state the member has on its disk.
	Offsets []kmsg.TaskOffset
}

// Assign returns a target for each member. Each task is active on one member. A task with state
// also gets standbys in other processes, if there are enough.
//
// A task stays with its member, or else goes to a member that has a copy of its state, unless that
// member already has its share. The remaining tasks go to the least loaded members.
func Assign(plan *Plan, members []Member, standbys int) []Tasks {
	targets := make([]Tasks, len(members))
	if !plan.Ready() || len(members) == 0 {
		return targets
	}
	var all, stateful []TaskID
	for _, id := range slices.Sorted(maps.Keys(plan.tasks)) {
		for p := range plan.tasks[id] {
			all = append(all, TaskID{id, p})
			if len(plan.topology.byID[id].StateChangelogTopics) > 0 {
				stateful = append(stateful, TaskID{id, p})
			}
		}
	}
	a := newAssignment(members)
	standbys = min(standbys, len(a.processes)-1)
	a.place(Active, all)
	a.place(Standby, slices.Repeat(stateful, standbys))
	for i, w := range a.workers {
		targets[i] = sorted(w.tasks)
	}
	return targets
}

// assignment is the state of Assign.
type assignment struct {
	workers   []*worker // one for each member
	processes []*process
	// owners and copies contain the members that run a task now, and those that have its state,
	// the best one first.
	owners, copies map[TaskID][]*worker
	placed         int
	// A member's share is quota tasks. extra members can still get one more.
	quota, extra int
}

type worker struct {
	process *process
	tasks   []Task
}

type process struct {
	workers []*worker
	has     map[TaskID]bool
}

// lighter reports whether p has fewer tasks per member than q.
func (p *process) lighter(q *process) bool {
	return len(p.has)*len(q.workers) < len(q.has)*len(p.workers)
}

func newAssignment(members []Member) *assignment {
	a := &assignment{owners: map[TaskID][]*worker{}, copies: map[TaskID][]*worker{}}
	type stateCopy struct {
		task   TaskID
		at     *worker
		offset int64
	}
	var copies []stateCopy
	byName := map[string]*process{}
	for _, m := range members {
		p := byName[m.Process]
		if p == nil {
			p = &process{has: map[TaskID]bool{}}
			byName[m.Process], a.processes = p, append(a.processes, p)
		}
		w := &worker{process: p}
		p.workers, a.workers = append(p.workers, w), append(a.workers, w)
		for _, t := range m.Tasks {
			if t.Role == Active {
				a.owners[t.TaskID] = append(a.owners[t.TaskID], w)
			} else {
				copies = append(copies, stateCopy{t.TaskID, w, math.MaxInt64}) // better than files that nobody updates
			}
		}
		for _, x := range m.Offsets {
			copies = append(copies, stateCopy{TaskID{x.SubtopologyID, x.Partition}, w, x.Offset})
		}
	}
	slices.SortStableFunc(copies, func(x, y stateCopy) int { return cmp.Compare(y.offset, x.offset) })
	for _, c := range copies {
		a.copies[c.task] = append(a.copies[c.task], c.at)
	}
	return a
}

// place assigns tasks in a role. It reorders the list.
func (a *assignment) place(role Role, tasks []TaskID) {
	a.placed += len(tasks)
	a.quota, a.extra = a.placed/len(a.workers), a.placed%len(a.workers)
	for _, w := range a.workers {
		a.extra -= max(len(w.tasks)-a.quota, 0)
	}
	// A member with too many tasks keeps some of each subtopology, because their costs differ.
	slices.SortFunc(tasks, func(t, u TaskID) int { return cmp.Or(cmp.Compare(t.Partition, u.Partition), t.Compare(u)) })
	for _, preferred := range []map[TaskID][]*worker{a.owners, a.copies} {
		left := tasks[:0]
		for _, t := range tasks {
			if i := slices.IndexFunc(preferred[t], func(w *worker) bool { return a.hasCapacity(w) && !w.process.has[t] }); i >= 0 {
				a.give(preferred[t][i], t, role)
			} else {
				left = append(left, t)
			}
		}
		tasks = left
	}
	slices.SortFunc(tasks, TaskID.Compare)
	for _, t := range tasks {
		a.give(a.leastLoaded(t), t, role)
	}
}

func (a *assignment) hasCapacity(w *worker) bool {
	return len(w.tasks) < a.quota || (len(w.tasks) == a.quota && a.extra > 0)
}

func (a *assignment) give(w *worker, t TaskID, role Role) {
	w.tasks, w.process.has[t] = append(w.tasks, Task{TaskID: t, Role: role}), true
	if len(w.tasks) > a.quota {
		a.extra--
	}
}

// leastLoaded returns the member with the fewest tasks among the processes that don't have a task.
// Among equals, it chooses the least loaded process.
func (a *assignment) leastLoaded(t TaskID) (best *worker) {
	for _, w := range a.workers {
		better := best == nil || len(w.tasks) < len(best.tasks) || (len(w.tasks) == len(best.tasks) && w.process.lighter(best.process))
		if better && !w.process.has[t] {
			best = w
		}
	}
	return best
}
