package mirror

import (
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
)

// Task is one process's share of a flow.
type Task struct {
	Index, Count int
	// Outvoted means that the process stands by because its file differs from the others'.
	Outvoted bool
}

// Tasks returns the shares of the processes with these fingerprints. Only processes that agree can
// share the work, or a partition could fall to one whose file leaves it out. Those with the most
// frequent fingerprint get it. In a tie the first one wins.
func (f *Flow) Tasks(fingerprints []string) []Task {
	votes, winner := make(map[string]int), ""
	for _, p := range fingerprints {
		votes[p]++
	}
	for _, p := range fingerprints {
		if p != "" && (winner == "" || votes[p] > votes[winner]) {
			winner = p
		}
	}
	count := votes[winner]
	if f.MaxTasks > 0 {
		count = min(count, f.MaxTasks)
	}
	tasks, next := make([]Task, len(fingerprints)), 0
	for i, p := range fingerprints {
		tasks[i] = (Task{count, count, p != ""})
		if p == winner {
			tasks[i], next = Task{Index: next, Count: count}, next+1
		}
	}
	return tasks
}

// Leads reports whether the task does the jobs that only one process may do.
func (t Task) Leads() bool { return t.Index == 0 }

// StandsBy reports whether the task only waits for another one to fail.
func (t Task) StandsBy() bool { return t.Index >= t.Count }

// Owns reports whether the task copies a partition. The answer doesn't depend on other topics, so
// processes agree even while they know different lists of topics.
func (t Task) Owns(tp kafka.TopicPartition) bool {
	return (uint64(crc32.ChecksumIEEE([]byte(tp.Topic)))+uint64(tp.Partition))%uint64(t.Count) == uint64(t.Index)
}

// TransactionalID returns a task's id. It is that of Kafka's task with the same number, so the same
// ACLs apply.
func (f *Flow) TransactionalID(t Task) string {
	return fmt.Sprintf("%s-%s-%d", f.Group, SourceConnector, t.Index)
}

// MustFence reports whether the producer of a transactional id has to be fenced before the tasks
// change. An open transaction of Kafka's other connectors would delay reading the positions.
func (f *Flow) MustFence(id string, open bool) bool {
	isTask := func(connector string) bool {
		index, ok := strings.CutPrefix(id, f.Group+"-"+connector+"-")
		return ok && index != "" && strings.Trim(index, "0123456789") == ""
	}
	return isTask(SourceConnector) || (open && (isTask(CheckpointConnector) || isTask(HeartbeatConnector)))
}
