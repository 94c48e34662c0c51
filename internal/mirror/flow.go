package mirror

import (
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
	Source, Target string // the aliases in the key clusters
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

	// Fingerprint is the same for files that copy the same records in the same way. It is empty if
	// the flow doesn't copy.
	Fingerprint string

	Topics  InternalTopics
	Clients Clients

	// The aliases in names and records. They are Source and Target, unless the file sets them.
	sourceAlias, targetAlias string

	topics, groups  filter
	selections      []string // the patterns in the key topics
	groupSelections []string // and those in the key groups
	returns         bool     // the flow in the other direction is enabled
	returnsNames    bool     // that flow has the identity policy
	returned        filter   // the topics of that flow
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
func (f *Flow) Remote(topic string) string { return f.Policy.Remote(f.sourceAlias, topic) }

// Upstream reverses Remote.
func (f *Flow) Upstream(remote string) string {
	if f.Policy.keepsName(remote) {
		return remote
	}
	return strings.TrimPrefix(remote, f.sourceAlias+f.Policy.Separator)
}

// RemotePartition returns the copy of a partition.
func (f *Flow) RemotePartition(tp kafka.TopicPartition) kafka.TopicPartition {
	return kafka.TopicPartition{Topic: f.Remote(tp.Topic), Partition: tp.Partition}
}

// Copies reports whether the flow copies a topic of the source. It never copies a topic that has
// passed one of its two clusters, because that would be a circle.
func (f *Flow) Copies(topic string) bool {
	name, passed := f.Policy.Original(topic)
	circle := slices.Contains(passed, f.targetAlias) || (!f.Policy.Identity && slices.Contains(passed, f.sourceAlias))
	wanted := f.topics.passes(topic) || (f.copyHeartbeats && name == HeartbeatsTopic)
	return wanted && !circle && !f.comesBack(topic) && !f.Policy.internal(topic)
}

// comesBack reports whether the flow in the other direction would copy a topic's copy into the
// topic itself. Both flows then leave the topic out.
func (f *Flow) comesBack(topic string) bool {
	return f.returns && f.returnsNames && f.Policy.keepsName(topic) && f.returned.passes(topic)
}

// Follows reports whether the flow writes checkpoints for a group.
func (f *Flow) Follows(group string) bool { return f.groups.passes(group) }

const isolationKey = "isolation.level"

// ReadsCommitted reports whether the flow leaves out the records of aborted transactions.
func (f *Flow) ReadsCommitted() bool {
	return f.Clients.Consumer[isolationKey].Value == "read_committed"
}
