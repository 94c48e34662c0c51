package streams

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TaskID identifies the work of one subtopology on one partition of its topics.
type TaskID struct {
	Subtopology string
	Partition   int32
}

// Compare orders tasks by subtopology, then by partition.
func (t TaskID) Compare(u TaskID) int {
	return cmp.Or(cmp.Compare(t.Subtopology, u.Subtopology), cmp.Compare(t.Partition, u.Partition))
}

// Role says what a member does with a task.
type Role int8

// The roles.
const (
	Active  Role = iota // processes records
	Standby             // keeps a copy of the state
	Warmup              // copies the state before it becomes active; never assigned, as in Kafka 4.4
)

// Task is a task in a role.
type Task struct {
	TaskID
	Role Role
	// Since is the epoch in which a member received an active task. It is 0 in a target.
	Since int32
}

func (t Task) compare(u Task) int {
	return cmp.Or(t.TaskID.Compare(u.TaskID), cmp.Compare(t.Role, u.Role))
}

// Tasks is an immutable set, ordered by task and role.
type Tasks []Task

// sorted turns a list into a set, in place.
func sorted(list []Task) Tasks {
	slices.SortFunc(list, Task.compare)
	return slices.CompactFunc(list, func(t, u Task) bool { return t.compare(u) == 0 })
}

// Find looks up a task in a role.
func (ts Tasks) Find(id TaskID, role Role) (Task, bool) {
	if i, ok := slices.BinarySearchFunc(ts, Task{TaskID: id, Role: role}, Task.compare); ok {
		return ts[i], true
	}
	return Task{}, false
}

// Has reports whether the set contains a task in the same role.
func (ts Tasks) Has(t Task) bool {
	_, ok := ts.Find(t.TaskID, t.Role)
	return ok
}

// roleOf returns the first role in which the set contains a task.
func (ts Tasks) roleOf(id TaskID) (Role, bool) {
	if i, ok := slices.BinarySearchFunc(ts, id, func(t Task, id TaskID) int { return t.TaskID.Compare(id) }); ok {
		return ts[i].Role, true
	}
	return 0, false
}

// Reported returns the tasks that a member says it has. It is nil only if the member doesn't say.
func Reported(active, standby, warmup []kmsg.TaskIDs) Tasks {
	if active == nil {
		return nil
	}
	all := []Task{}
	for role, list := range [][]kmsg.TaskIDs{active, standby, warmup} {
		for _, x := range list {
			all = appendTasks(all, Role(role), x.SubtopologyID, x.Partitions)
		}
	}
	return sorted(all)
}

func appendTasks(to []Task, role Role, subtopology string, partitions []int32) []Task {
	for _, p := range partitions {
		to = append(to, Task{TaskID: TaskID{subtopology, p}, Role: role})
	}
	return to
}

// IDs returns the tasks in some roles by subtopology. The result isn't nil.
func (ts Tasks) IDs(roles ...Role) []kmsg.TaskIDs {
	out := []kmsg.TaskIDs{}
	for _, t := range ts {
		if !slices.Contains(roles, t.Role) {
			continue
		}
		if len(out) == 0 || out[len(out)-1].SubtopologyID != t.Subtopology {
			out = append(out, kmsg.TaskIDs{SubtopologyID: t.Subtopology})
		}
		last := &out[len(out)-1]
		last.Partitions = append(last.Partitions, t.Partition)
	}
	return out
}
