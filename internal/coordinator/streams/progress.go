package streams

import (
	"slices"
)

// Progress is a member's position on the way to its target. The member first revokes the tasks that
// it must not keep, then adopts the target's epoch, and then receives tasks as others release them.
type Progress struct {
	Epoch, PreviousEpoch int32
	State                State
	Assigned             Tasks
	// Revoking contains the tasks that the member must give up. It holds them until it confirms.
	Revoking Tasks
}

// State is the state of a member, as in its record.
type State int8

// The states.
const (
	Stable   State = 1
	Revoking State = 2
	Waiting  State = 3 // for tasks that other members still hold
)

// Equal reports whether p and q have the same record.
func (p Progress) Equal(q Progress) bool {
	return p.Epoch == q.Epoch && p.PreviousEpoch == q.PreviousEpoch && p.State == q.State &&
		slices.Equal(p.Assigned, q.Assigned) && slices.Equal(p.Revoking, q.Revoking)
}

// Reached reports whether the member has all tasks of its target assignment for an epoch.
func (p Progress) Reached(epoch int32) bool { return p.State == Stable && p.Epoch == epoch }

// Blocks reports whether this member keeps another one from receiving a task. A task is active on
// one member only. The members of a process share their files, so only one of them can hold a task
// in any role.
func (p Progress) Blocks(t Task, sameProcess bool) bool {
	for _, held := range []Tasks{p.Assigned, p.Revoking} {
		if role, ok := held.roleOf(t.TaskID); ok && (sameProcess || (role == Active && t.Role == Active)) {
			return true
		}
	}
	return false
}

// Advance returns the member's next position. reported is the result of Reported for its heartbeat.
// blocked reports whether any other member Blocks a task.
func (p Progress) Advance(target Tasks, targetEpoch int32, reported Tasks, blocked func(Task) bool) Progress {
	holds := func(ts Tasks) bool { return len(ts) > 0 && (reported == nil || slices.ContainsFunc(ts, reported.Has)) }
	if p.Reached(targetEpoch) || (p.State == Revoking && holds(p.Revoking)) {
		return p
	}
	// A member keeps its copy of a task's state while the role changes, because restoring it can
	// take hours.
	var keep, copies, revoke, grant Tasks
	for _, t := range p.Assigned {
		switch role, wanted := target.roleOf(t.TaskID); {
		case target.Has(t):
			keep = append(keep, t)
		case wanted && role == Active:
			copies = append(copies, t) // until the active task is granted
		case !wanted || t.Role == Active || blocked(Task{TaskID: t.TaskID, Role: role}):
			revoke = append(revoke, t)
		}
	}
	state := Stable
	for _, t := range target {
		switch _, held := p.Assigned.roleOf(t.TaskID); {
		case p.Assigned.Has(t):
		case blocked(t):
			state = Waiting
		case t.Role == Active:
			t.Since = targetEpoch
			grant = append(grant, t)
		case held:
			keep = append(keep, t)
		default:
			grant = append(grant, t)
		}
	}
	if holds(revoke) {
		epoch := p.Epoch
		if p.State == Revoking {
			epoch++ // it has finished one revocation and starts the next
		}
		return Progress{Epoch: epoch, PreviousEpoch: p.Epoch, State: Revoking, Assigned: sorted(append(keep, copies...)), Revoking: revoke}
	}
	copies = slices.DeleteFunc(copies, func(t Task) bool { return grant.Has(Task{TaskID: t.TaskID, Role: Active}) })
	return Progress{Epoch: targetEpoch, PreviousEpoch: p.Epoch, State: state, Assigned: sorted(slices.Concat(keep, copies, grant))}
}
