package kafka

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// BrokerID is the node.id of a broker, a controller or a voter, which all share one number range.
// -1 means none.
type BrokerID int32

// NoBroker indicates that there is no leader or no such node.
const NoBroker BrokerID = -1

// Int32s returns a copy of ids for a message or a record. It is never nil.
func Int32s(ids []BrokerID) []int32 {
	out := make([]int32, len(ids))
	for i, id := range ids {
		out[i] = int32(id)
	}
	return out
}

// Offset is a position in a log. Variable names indicate whether it is inclusive (last…) or
// exclusive (end…, next…).
type Offset = int64

// LeaderEpoch is incremented with each new leader of a partition. For __cluster_metadata, KRaft
// calls it the quorum's epoch.
type LeaderEpoch int32

// PartitionEpoch is incremented with each change to a partition's state. It fences stale
// AlterPartition requests.
type PartitionEpoch int32

// BrokerEpoch is the metadata offset of a broker's registration. A process whose broker has since
// registered again has a lower epoch.
type BrokerEpoch int64

// NoLeaderEpoch means "unknown" on the wire.
const NoLeaderEpoch LeaderEpoch = -1

// NoOffset means "unknown" on the wire.
const NoOffset Offset = -1

// ProducerID and ProducerEpoch identify a producer session. A non-idempotent producer has
// NoProducerID.
type (
	ProducerID    = int64
	ProducerEpoch = int16
)

// NoProducerID, NoProducerEpoch and NoSequence are the values in batches from non-idempotent
// producers.
const (
	NoProducerID    ProducerID    = -1
	NoProducerEpoch ProducerEpoch = -1
	NoSequence      int32         = -1
)

// OffsetAndEpoch identifies a position in a log by its offset and the epoch of the preceding
// record. Snapshots are identified this way.
type OffsetAndEpoch struct {
	Offset Offset
	Epoch  LeaderEpoch
}

func (o OffsetAndEpoch) String() string {
	return fmt.Sprintf("(offset=%d, epoch=%d)", o.Offset, o.Epoch)
}

// TopicPartition identifies a partition by topic name.
type TopicPartition struct {
	Topic     string
	Partition int32
}

func (t TopicPartition) String() string { return t.Topic + "-" + strconv.Itoa(int(t.Partition)) }

// Compare orders partitions by the topic's name, and then by number.
func (t TopicPartition) Compare(u TopicPartition) int {
	return cmp.Or(cmp.Compare(t.Topic, u.Topic), cmp.Compare(t.Partition, u.Partition))
}

// ParseTopicPartition splits "topic-0" at its last dash.
func ParseTopicPartition(s string) (TopicPartition, bool) {
	i := strings.LastIndexByte(s, '-')
	if i <= 0 {
		return TopicPartition{}, false
	}
	p, err := strconv.ParseInt(s[i+1:], 10, 32)
	if err != nil || p < 0 || s[i+1] == '+' {
		return TopicPartition{}, false
	}
	return TopicPartition{s[:i], int32(p)}, true
}

// TopicIDPartition identifies a partition by topic ID.
type TopicIDPartition struct {
	TopicID   TopicID
	Partition int32
}

// Names of the internal topics.
const (
	ClusterMetadataTopic  = "__cluster_metadata"
	ConsumerOffsetsTopic  = "__consumer_offsets"
	TransactionStateTopic = "__transaction_state"
	ShareGroupStateTopic  = "__share_group_state"
	RemoteLogMetadata     = "__remote_log_metadata"
)

// IsInternalTopic reports whether Kafka marks name as internal in Metadata responses.
func IsInternalTopic(name string) bool {
	return name == ConsumerOffsetsTopic || name == TransactionStateTopic || name == ShareGroupStateTopic
}

// MaxTopicNameLength leaves room for "-" and a partition number in a file name of 255 bytes.
const MaxTopicNameLength = 249

// CheckTopicName returns the reason, in Kafka's words, why a topic name is invalid. It returns ""
// if the name is valid.
func CheckTopicName(name string) string {
	switch {
	case name == "":
		return "the empty string is not allowed"
	case name == "." || name == "..":
		return "'" + name + "' is not allowed"
	case len(name) > MaxTopicNameLength:
		return fmt.Sprintf("the length of '%s' is longer than the max allowed length %d", name, MaxTopicNameLength)
	}
	for i := 0; i < len(name); i++ {
		c := name[i]
		if !((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' || c == '_' || c == '-') {
			return fmt.Sprintf("'%s' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'", name)
		}
	}
	return ""
}

// CollisionName returns the same name for two topics whose metrics would collide. Kafka refuses to
// create the second one.
func CollisionName(name string) string { return strings.ReplaceAll(name, ".", "_") }
