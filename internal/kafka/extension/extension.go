package extension

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

// Field is a tagged field. Its tag is far above those that Kafka uses.
type Field struct {
	in  string // the API, and the structure within its messages
	tag uint32
}

// The tagged fields that add a fact to one of Kafka's own exchanges. Package calls has those that
// are requests of our own.
var (
	MissedBrokers   = field("BrokerHeartbeat", 18519)
	DiskHealth      = field("BrokerHeartbeat", 18520)
	LogEnds         = field("BrokerHeartbeat", 18521)
	Prepared        = field("BrokerHeartbeat", 18540)
	DamagedReplicas = field("BrokerHeartbeat", 18530)
	NearlyFull      = field("BrokerHeartbeat", 18550)
	GiveUpCopies    = field("UnregisterBroker", 18519)
	CreatesRestored = field("CreateTopics", 18519)
	AltersRestored  = field("IncrementalAlterConfigs", 18519)
	CleanStopExcept = field("BrokerRegistration", 18519)
	CrashExcept     = field("BrokerRegistration", 18520)
	DamagedOffsets  = field("DescribeLogDirs, partition", 18519)
	BytesToCopy     = field("DescribeLogDirs, partition", 18520)
	RemoteFindings  = field("DescribeLogDirs, partition", 18521)
	UncleanableLog  = field("DescribeLogDirs, partition", 18522)
	UnsavedTail     = field("DescribeLogDirs, partition", 18527)
	ImpairedDir     = field("DescribeLogDirs, directory", 18520)
	FullDir         = field("DescribeLogDirs, directory", 18535)
	Safeguards      = field("DescribeLogDirs", 18600)
	Overloads       = field("DescribeLogDirs", 18601)
	MemoryShortage  = field("DescribeLogDirs", 18602)
	Durability      = field("DescribeLogDirs", 18603)
	IgnoredMinISR   = field("DescribeLogDirs", 18680)
	ConversionWaits = field("DescribeLogDirs", 18621)
	Traffic         = field("DescribeLogDirs", 18690)
	Disks           = field("DescribeLogDirs", 18691)
	ControllerRacks = field("DescribeLogDirs", 18695)
	Losses          = field("DescribeLogDirs", 18670)
	TopicsDigest    = field("Metadata", 18519)
	CompactedLog    = field("ListOffsets, partition", 18519)
	ListedAborts    = field("ListOffsets, partition", 18520)
	LogBorder       = field("ListOffsets, partition", 18522)
	FetchBorder     = field("Fetch, partition", 18519)
	GapEpochs       = field("Fetch, partition", 18520)
	StartCanWait    = field("Fetch, partition", 18521)
	FetchDeletions  = field("Fetch, partition", 18522)
	SameLog         = field("AssignReplicasToDirs, partition", 18519)
	LogEpoch        = field("AlterPartition, partition", 18519)
	ReportedEnd     = field("AlterPartition, partition", 18520)
	LeadersEnd      = field("ReadShareGroupState, partition", 18519)
	MovedBack       = field("ReadShareGroupStateSummary, partition", 18519)
	FirstUnfinished = field("ReadShareGroupStateSummary, partition", 18520)
	KnownFacts      = field("the record OffsetCommitValue", 18519)
	CommitExpiry    = field("the record OffsetCommitValue", 18520)
	RestoreBatches  = field("DescribeCluster", 18611)
	UnreachedVoters = field("DescribeQuorum, partition", 18519)
	DecisionTime    = field("WriteTxnMarkers, marker", 18610)
	LastDecision    = field("DescribeTransactions", 18519)
	LostLog         = field("Vote, partition", 18519)
	EmptyLog        = field("Vote, partition", 18520)
)

// Reserved tags have had a meaning, and must not get another one.
var _ = field("ListOffsets, partition", 18521)

// Names with a special meaning in Kafka's own fields.
const (
	// SilenceFeature and MinISRFeature carry two settings in a broker's registration, as the
	// highest level. Controllers store a feature that they don't know, if its lowest level is 0.
	SilenceFeature = "highwater.silence.ms"
	MinISRFeature  = "highwater.min.insync.replicas"
	// FileMinISRFeature and FileFactorFeature carry min.insync.replicas and
	// default.replication.factor in the same way. Their level is 0 if the file lacks the key.
	FileMinISRFeature = "highwater.file.min.insync.replicas"
	FileFactorFeature = "highwater.file.replication.factor"
	// SafeguardsFeature says that a broker or controller obeys the settings of package safeguard.
	SafeguardsFeature = "highwater.safeguards"
	// HintsFeature says that a broker can give hints to clients, and what its file says.
	HintsFeature = "highwater.client.hints"
	// TieredEndingFeature says that a broker loses no records when a topic's tiering ends.
	TieredEndingFeature = "highwater.tiered.ending"
	// HandoverFeature says that a broker prepares for a planned change of leader when it is asked.
	HandoverFeature = "highwater.handover"
	// RackFeaturePrefix, followed by its broker.rack, is a feature of a dedicated controller.
	RackFeaturePrefix = "highwater.rack:"
	// DisksRackPrefix begins the rack of a replica fetch that describes the sender's disks.
	DisksRackPrefix = "highwater.disks:"
	// UncommittedRack is the rack with which a repair also asks for uncommitted batches.
	UncommittedRack = "highwater.uncommitted"
	// RollSoftware is the client software name with which ApiVersions announces a restart. Unlike
	// a dynamic config, an announcement expires by itself if the roll is interrupted.
	RollSoftware = "highwater-roll"
	// RollingSoftware tells every broker, again and again, that a roll is running.
	RollingSoftware = "highwater-rolling"
	// BackupLogger is the logger with which IncrementalAlterConfigs asks for a metadata backup.
	BackupLogger = "highwater.metadata.backup"
	// MirrorHeader is the key of the record header with our additions to MirrorMaker's records.
	MirrorHeader = "highwater"
	// LocalClient begins the id of a client that wants to see a standby itself, and not be sent to
	// the primary.
	LocalClient = "highwater-local"
	// ConsoleClient is the client id of the console, which is such a client too.
	ConsoleClient = "highwater-console"
)

// IsLocalClient reports whether a client reads a cluster whatever its role in a pair.
func IsLocalClient(id string) bool { return strings.HasPrefix(id, LocalClient) || id == ConsoleClient }

// NewComparingFetch returns a consumer's Fetch with which an unclean election compares the ends of
// logs. It asks for one byte, and has no session. A standby answers it for itself.
func NewComparingFetch() *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.SessionEpoch, req.MaxBytes = -1, -1, 1
	return req
}

// IsComparingFetch reports whether a request has the form of NewComparingFetch.
func IsComparingFetch(req *kmsg.FetchRequest) bool {
	return req.MaxBytes == 1 && req.MaxWaitMillis == 0 && req.SessionEpoch == -1
}

// RepairReplicaID is Kafka's replica id for debugging. A fetch with it gets CORRUPT_MESSAGE where a
// consumer would be asked to wait for a repair.
const RepairReplicaID = -2

var fields []Field

func field(in string, tag uint32) Field {
	fields = append(fields, Field{in, tag})
	return Field{in, tag}
}

// CallField declares the field of a row in package calls.
func CallField(in string, tag uint32) Field { return Field{in, tag} }

// Facts returns the fields that this package declares.
func Facts() []Field { return slices.Clone(fields) }

// ErrUnsupported indicates that a node has ignored one of our own requests.
var ErrUnsupported = errors.New("it runs Kafka or an older release")

// String returns the field's place and tag.
func (f Field) String() string { return fmt.Sprintf("%s | %d", f.in, f.tag) }

// Tag returns the field's tag, for the codecs of Produce and Fetch.
func (f Field) Tag() uint32 { return f.tag }

// Set adds the field to a structure's tags, unless value is nil.
func (f Field) Set(tags *kmsg.Tags, value []byte) {
	if value != nil {
		tags.Set(f.tag, value)
	}
}

// Get returns the field's value, or nil.
func (f Field) Get(tags *kmsg.Tags) (value []byte) {
	tags.Each(func(tag uint32, b []byte) {
		if tag == f.tag {
			value = b
		}
	})
	return value
}

// SetIf adds the field as one byte, if on is true.
func (f Field) SetIf(tags *kmsg.Tags, on bool) {
	if on {
		f.Set(tags, []byte{1})
	}
}

// IsSet reports whether the field is present.
func (f Field) IsSet(tags *kmsg.Tags) bool { return f.Get(tags) != nil }

// SetJSON is Set for a struct of plain values.
func (f Field) SetJSON(tags *kmsg.Tags, v any) {
	b, _ := json.Marshal(v) // never fails for such types
	f.Set(tags, b)
}

// GetJSON decodes the field into v. It returns false if the field is absent or malformed.
func (f Field) GetJSON(tags *kmsg.Tags, v any) bool {
	b := f.Get(tags)
	return b != nil && json.Unmarshal(b, v) == nil
}

// incompletePrefix begins the IDs of IncompleteDir. No random UUID has its version.
const incompletePrefix = "lacks\x00\x00\x00"

// IncompleteDir returns the directory that a broker reports for a replica that is known to lack
// records. Kafka treats it like any directory that is offline. end is the log end offset that the
// replica once had, or 0 if it has not lost its end.
func IncompleteDir(end kafka.Offset) (id kafka.DirectoryID) {
	copy(id[:], incompletePrefix)
	binary.BigEndian.PutUint64(id[8:], uint64(end))
	return id
}

// RankedDir is the IncompleteDir of a replica whose partition no longer waits for a better copy.
var RankedDir = IncompleteDir(kafka.NoOffset)

// IncompleteEnd returns the argument of IncompleteDir. ok is false for any other ID.
func IncompleteEnd(id kafka.DirectoryID) (end kafka.Offset, ok bool) {
	if string(id[:8]) != incompletePrefix {
		return 0, false
	}
	return kafka.Offset(binary.BigEndian.Uint64(id[8:])), true
}

// UnreachedVoter is an entry of UnreachedVoters: an address of a voter that isn't known to work.
type UnreachedVoter struct {
	ID      kafka.BrokerID `json:"id"`
	Host    string         `json:"host"`
	Port    uint16         `json:"port"`
	Pending bool           `json:"pending,omitempty"` // the leader is still trying it
}

func (v UnreachedVoter) String() string { return fmt.Sprintf("%d at %s:%d", v.ID, v.Host, v.Port) }
