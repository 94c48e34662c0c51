package streams

import (
	"github.com/highwater/highwater/internal/schema"
)

type (
	targetTasks  = schema.StreamsGroupTargetAssignmentMemberValueTaskIds
	currentTasks = schema.StreamsGroupCurrentMemberAssignmentValueTaskIds
)

// ReadTarget converts the record of a member's target.
func ReadTarget(v *schema.StreamsGroupTargetAssignmentMemberValue) Tasks {
	var all []Task
	for role, list := range [][]targetTasks{v.ActiveTasks, v.StandbyTasks, v.WarmupTasks} {
		for _, x := range list {
			all = appendTasks(all, Role(role), x.SubtopologyID, x.Partitions)
		}
	}
	return sorted(all)
}

// TargetRecord is the reverse of ReadTarget.
func (ts Tasks) TargetRecord() *schema.StreamsGroupTargetAssignmentMemberValue {
	of := func(role Role) (out []targetTasks) {
		for _, x := range ts.IDs(role) {
			out = append(out, targetTasks{SubtopologyID: x.SubtopologyID, Partitions: x.Partitions})
		}
		return out
	}
	return &schema.StreamsGroupTargetAssignmentMemberValue{ActiveTasks: of(Active), StandbyTasks: of(Standby), WarmupTasks: of(Warmup)}
}

// ReadProgress converts the record of a member's current tasks.
func ReadProgress(v *schema.StreamsGroupCurrentMemberAssignmentValue) Progress {
	return Progress{
		Epoch: v.MemberEpoch, PreviousEpoch: v.PreviousMemberEpoch, State: State(v.State),
		Assigned: readCurrent(v.MemberEpoch, v.ActiveTasks, v.StandbyTasks, v.WarmupTasks),
		Revoking: readCurrent(v.MemberEpoch, v.ActiveTasksPendingRevocation, v.StandbyTasksPendingRevocation, v.WarmupTasksPendingRevocation),
	}
}

// readCurrent converts one list per role. Active tasks in older records get the member's epoch.
func readCurrent(epoch int32, byRole ...[]currentTasks) Tasks {
	var all []Task
	for role, list := range byRole {
		for _, x := range list {
			for i, p := range x.Partitions {
				t := Task{TaskID: TaskID{x.SubtopologyID, p}, Role: Role(role)}
				if t.Role == Active && len(x.AssignmentEpochs) == len(x.Partitions) {
					t.Since = x.AssignmentEpochs[i]
				} else if t.Role == Active {
					t.Since = epoch
				}
				all = append(all, t)
			}
		}
	}
	return sorted(all)
}

// Record is the reverse of ReadProgress.
func (p Progress) Record() *schema.StreamsGroupCurrentMemberAssignmentValue {
	return &schema.StreamsGroupCurrentMemberAssignmentValue{
		MemberEpoch: p.Epoch, PreviousMemberEpoch: p.PreviousEpoch, State: int8(p.State),
		ActiveTasks: p.Assigned.current(Active), ActiveTasksPendingRevocation: p.Revoking.current(Active),
		StandbyTasks: p.Assigned.current(Standby), StandbyTasksPendingRevocation: p.Revoking.current(Standby),
		WarmupTasks: p.Assigned.current(Warmup), WarmupTasksPendingRevocation: p.Revoking.current(Warmup),
	}
}

func (ts Tasks) current(role Role) (out []currentTasks) {
	for _, x := range ts.IDs(role) {
		c := currentTasks{SubtopologyID: x.SubtopologyID, Partitions: x.Partitions}
		if role == Active {
			for _, p := range x.Partitions {
				t, _ := ts.Find(TaskID{x.SubtopologyID, p}, Active)
				c.AssignmentEpochs = append(c.AssignmentEpochs, t.Since)
			}
		}
		out = append(out, c)
	}
	return out
}
