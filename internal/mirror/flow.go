package mirror

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// The connectors of a flow. Their names are part of keys and transactional ids.
const (
	SourceConnector     = "MirrorSourceConnector"
	CheckpointConnector = "MirrorCheckpointConnector"
	HeartbeatConnector  = "MirrorHeartbeatConnector"
)

var connectors = []string{SourceConnector, HeartbeatConnector, CheckpointConnector}

// Flow contains the settings of one direction between two clusters. An interval of 0 turns its job
// off.
type Flow struct {
	Source, Target string // aliases
	// Enabled means that the flow copies. Otherwise it writes only heartbeats, which the flow in
	// the other direction copies.
	Enabled bool
	Policy  Policy

	RefreshTopics, RefreshGroups  time.Duration
	SyncConfigs, SyncACLs         time.Duration
	Heartbeats                    time.Duration
	Checkpoints, SyncGroupOffsets time.Duration
	AdminTimeout, SessionTimeout  time.Duration
	ReplicationFactor             int16 // of copies
	EmitSyncs, SyncsOnTarget      bool
	OffsetLagMax                  int64
	ExactlyOnce, StopAtGap        bool
	// SaveInterval is the longest time for which copied records lack a saved position. With
	// ExactlyOnce it is the length of a transaction, and 0 means one transaction for each fetch.
	SaveInterval time.Duration
	// Group is the group on the target in which processes share the work.
	Group string
	// MaxTasks limits the number of processes that copy. 0 means no limit.
	MaxTasks int

	Topics  InternalTopics
	Clients Clients

	topics, groups  filter
	excludedConfigs pattern
	sourceDefaults  bool // use.defaults.from=source
	copyHeartbeats  bool
	properties      map[string]string // of the connectors, without secrets
}

// InternalTopics are a flow's own topics. All are on the target, except that Syncs is on the
// source by default.
type InternalTopics struct {
	Positions, Status, Configs, Heartbeats, Checkpoints, Syncs NewTopic
}

// Clients contains the properties of a flow's clients.
type Clients struct {
	Consumer, Producer       Client // read and write the copied records
	SourceAdmin, TargetAdmin Client
	Worker                   Client // joins the group and reads the positions
	SyncWriter, SyncReader   Client
}

// Client contains the properties of one client by name.
type Client map[string]Setting

// Setting is a value, and the key in the file that set it.
type Setting struct{ Key, Value string }

// Values returns the properties without their keys in the file.
func (c Client) Values() map[string]string {
	values := make(map[string]string, len(c))
	for name, s := range c { // any order: it fills a map
		values[name] = s.Value
	}
	return values
}

func (f *Flow) String() string { return f.Source + "->" + f.Target }

// Runs reports whether the flow has anything to do.
func (f *Flow) Runs() bool { return f.Enabled || f.Heartbeats > 0 }

// Connectors returns the names of the connectors that have work.
func (f *Flow) Connectors() (names []string) {
	if f.Enabled {
		names = append(names, SourceConnector)
	}
	if f.Checkpoints > 0 {
		names = append(names, CheckpointConnector)
	}
	if f.Heartbeats > 0 {
		names = append(names, HeartbeatConnector)
	}
	return names
}

// Remote returns the name of a topic's copy on the target.
func (f *Flow) Remote(topic string) string { return f.Policy.Remote(f.Source, topic) }

// Copies reports whether the flow copies a topic of the source. It never copies a topic that has
// passed one of its two clusters, because that would be a circle.
func (f *Flow) Copies(topic string) bool {
	name, passed := f.Policy.Original(topic)
	circle := slices.Contains(passed, f.Target) || !f.Policy.Identity && slices.Contains(passed, f.Source)
	wanted := f.topics.passes(topic) || f.copyHeartbeats && name == HeartbeatsTopic
	return wanted && !circle && !f.Policy.internal(topic)
}

// Follows reports whether the flow writes checkpoints for a group.
func (f *Flow) Follows(group string) bool { return f.groups.passes(group) }

// Task is one process's share of a flow.
type Task struct{ Index, Count int }

// Tasks returns the shares of a number of processes.
func (f *Flow) Tasks(processes int) []Task {
	count := processes
	if f.MaxTasks > 0 {
		count = min(count, f.MaxTasks)
	}
	tasks := make([]Task, processes)
	for i := range tasks {
		tasks[i] = Task{i, count}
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
	return isTask(SourceConnector) || open && (isTask(CheckpointConnector) || isTask(HeartbeatConnector))
}
