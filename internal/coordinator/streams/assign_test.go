package streams

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func twoSubtopologies(t *testing.T, stateless, stateful int) *Plan {
	t.Helper()
	plan, err := planOf(t, fmt.Sprintf(`{"SubtopologyID":"0","SourceTopics":["t%d"]},{"SubtopologyID":"1","SourceTopics":["u%d"],"StateChangelogTopics":[{"Topic":"c%[2]d"}]}`, stateless, stateful))
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

// TestAssign checks the rules of Assign while members, processes and tasks change at random.
func TestAssign(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	before := map[int]Tasks{}
	for range 2000 {
		stateless, stateful, standbys := 1+r.IntN(9), 1+r.IntN(9), r.IntN(3)
		plan, members, processes := twoSubtopologies(t, stateless, stateful), make([]Member, 1+r.IntN(8)), map[string]bool{}
		for i := range members {
			members[i] = Member{Process: strconv.Itoa(r.IntN(4)), Tasks: before[i]}
			processes[members[i].Process] = true
		}
		got := Assign(plan, members, standbys)
		holders, places, loads := map[Task]int{}, map[string]int{}, make([]int, len(members))
		for i, tasks := range got {
			before[i], members[i].Tasks = tasks, tasks
			for _, x := range tasks {
				holders[x]++
				places[fmt.Sprint(members[i].Process, x.TaskID)]++
				if x.Role == Active {
					loads[i]++
				}
			}
		}
		for id, copies := range map[string]int{"0": 0, "1": min(standbys, len(processes)-1)} {
			for p := range plan.tasks[id] {
				if x := (TaskID{id, p}); holders[Task{TaskID: x}] != 1 || holders[Task{TaskID: x, Role: Standby}] != copies {
					t.Fatalf("task %v should have %d standbys: %v", x, copies, members)
				}
			}
		}
		if slices.Max(loads)-slices.Min(loads) > 1 || slices.Max(slices.Collect(maps.Values(places))) > 1 {
			t.Fatalf("uneven, or a process has a task twice: %v", members)
		}
		for i, again := range Assign(plan, members, standbys) {
			if !reflect.DeepEqual(again.IDs(Active), got[i].IDs(Active)) {
				t.Fatalf("%v became %v", got[i], again)
			}
		}
	}
}

func TestAssignFollowsState(t *testing.T) {
	task := TaskID{"1", 0}
	onDisk := func(offset int64) Member {
		return Member{Offsets: []kmsg.TaskOffset{{SubtopologyID: "1", Offset: offset}}}
	}
	members := []Member{{}, {}}
	for _, better := range []Member{onDisk(1), onDisk(2), {Tasks: Tasks{{TaskID: task, Role: Standby}}}, {Tasks: Tasks{{TaskID: task}}}} {
		members = append(members, better)
		if got := Assign(twoSubtopologies(t, 1, 1), members, 0); !got[len(got)-1].Has(Task{TaskID: task}) {
			t.Errorf("%v got %v", members, got)
		}
	}
}
