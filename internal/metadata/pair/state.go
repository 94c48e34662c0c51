package pair

import (
	"encoding/json"
	"maps"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// Resource has the state as its configs. Kafka keeps the unknown configs of a broker. No broker has
// this ID, so no client can change them.
var Resource = metadata.Resource{Type: metadata.ResourceBroker, Name: "-2"}

// Prefix begins all keys.
const Prefix = "highwater.standby."

const stateKey = Prefix + "state"

// Role is a cluster's part in a pair.
type Role string

// The roles.
const (
	None      Role = "" // an ordinary cluster
	Primary   Role = "primary"
	Frozen    Role = "frozen" // a primary that takes no writes, during a planned switch
	Standby   Role = "standby"
	Promoting Role = "promoting" // it has stopped copying, and ends the source's transactions
	Fenced    Role = "fenced"    // a former primary, which may have records that the new one lacks
	Restoring Role = "restoring" // it has no peer, and highwater backup restore fills it
	Unknown   Role = "unknown"   // this release can't read the state, so it serves nobody
)

// Serves reports whether a cluster in this role may serve clients.
func (r Role) Serves() bool { return r == None || r == Primary }

// State is a cluster's side of a pair. It outlasts a detach. Times are in milliseconds.
type State struct {
	// Version counts the changes, but not those of Progress alone. The controller refuses a change
	// that was decided on another version. It is 0 in a cluster that was never in a pair or
	// restored.
	Version int64 `json:"Version"`
	// Role decides whether brokers serve clients, copy the source, or do neither.
	Role Role `json:"Role"`
	// Term numbers the primaries, and is that of the newest one that this cluster knows. The two
	// clusters own the terms in turn, so they never lead in the same one. A primary that hears of a
	// higher term stops serving, and becomes Fenced.
	Term int64 `json:"Term"`
	Link

	// FirstLeaderEpoch is the lowest leader epoch of the term's own records. A change of roles
	// raises all partitions to it, far above the other cluster's epochs. So an epoch and an offset
	// name the same record in both clusters. It is 0 before the first change.
	FirstLeaderEpoch kafka.LeaderEpoch `json:"Epoch"`
	// FirstProducerID is the lowest that brokers may hand out. The controller skips the IDs below
	// it. Each term has its own range, so two primaries never hand out the same one.
	FirstProducerID kafka.ProducerID `json:"FirstProducer"`
	Promotion       Promotion        `json:"Promotion"`
	// ConfirmedOffset is the metadata offset at which this cluster was last made the primary, or
	// told to serve. A broker that has registered before it serves at once. A later one waits until
	// the peer or a serving broker confirms the term, because the peer may have been promoted
	// meanwhile.
	ConfirmedOffset kafka.Offset `json:"Released"`

	// SwitchAttempt numbers the attempts at a planned switch. On the standby it is the running one,
	// or 0. On the primary it is the last one that it froze for, and it only freezes again for a
	// higher one.
	SwitchAttempt int64 `json:"Switch"`
	// SwitchReady means that the standby has everything that the frozen primary has. The primary
	// hands over when it sees this for the attempt that it froze for.
	SwitchReady bool `json:"Ready"`
	// Detaching makes the running promotion end in the role None. The term stays, so the peer isn't
	// fenced.
	Detaching bool `json:"Detaching"`
	// ReadyEndOffsetSum is the sum of the log end offsets when SwitchReady was last set. If the sum
	// has changed since, a log has lost its end, and the standby copies that again before it takes
	// over. 0 skips that check.
	ReadyEndOffsetSum int64 `json:"ReadyEnds,omitempty"`

	// CopiedMetadataOffset is the source's metadata offset at the last change that was copied.
	// Older metadata is ignored, because it would undo changes. It is 0 until the standby has
	// copied from this source. A topic that it deletes in that time may be the only copy, and is
	// kept for good.
	CopiedMetadataOffset kafka.Offset `json:"Synced"`
	// SourceCheckpoint is a recent point of the source's metadata. The standby compares each answer
	// with it, to notice a source that was started from older files.
	SourceCheckpoint MetadataCheckpoint `json:"Source,omitzero"`
	// SourceDiverged means that the source's metadata has diverged from that checkpoint. The
	// standby may have the last copy of some records, so it copies nothing until a person promotes
	// it or repeats follow with --force.
	SourceDiverged bool `json:"Halted,omitempty"`
	// SourceDefaults has the source's values of describe.ComparedKeys. A standby compacts a topic
	// only if the source would too. A promotion compares them with its own when the source is gone.
	SourceDefaults map[string]string `json:"Defaults,omitempty"`
	// CaughtUpAt is a time at which all copies had caught up with the source, or at which they
	// began, by this cluster's clock. It is renewed about once a minute. The lag of a partition
	// counts from it until its leader knows a later time.
	CaughtUpAt int64 `json:"Complete"`
	// MayHaveDivergedAt is when the standby took a source from which its logs may have diverged,
	// without a receipt that says where. Until CaughtUpAt reaches it, a replica that can't compare
	// its old records with the source's saves them to a file before it drops them. 0 means never.
	MayHaveDivergedAt int64 `json:"Doubted,omitempty"`
	// CopyIncomplete means that the copy has not caught up since it began, or since a part of it
	// was truncated. It may then lack records of any age. So Progress proves nothing, a promotion
	// needs --force, and its receipt warns. A promotion also sets it if the cluster was fenced, or
	// its logs are damaged.
	CopyIncomplete bool `json:"Filling,omitempty"`
	// Progress tells a promotion where it can cut, even if the leaders have restarted.
	Progress CopyProgress `json:"Through,omitzero"`
	// OwnACLs has the IDs of those that a new standby had and its source lacked. Its nodes may need
	// them, so the copy of the ACLs doesn't remove them.
	OwnACLs []kafka.UUID `json:"OwnACLs,omitempty"`

	Restore Restore `json:"Restore,omitzero"`

	// StoresLists is always written as true, and only the last release reads it. Without it, that
	// release stores no incomplete copies or deletions, and revives no kept topic.
	StoresLists bool `json:"StoresLists,omitempty"`
	// Lists locates the lists that are not empty. Only Write sets it.
	Lists map[List]Pieces `json:"Lists,omitempty"`
}

// CutPending reports whether a promotion has yet to apply its cut. Until then no leader appends.
func (s *State) CutPending() bool { return s.Role == Promoting && s.Promotion.CutPending }

// Restore describes the last restore from a backup. It is zero if there was none. A standby takes
// only FinishedAt from its source.
type Restore struct {
	// PointID names the backup's point. A restore that has begun refuses any other.
	PointID string `json:"Point"`
	// SourceClusterID names the cluster that the point was taken from.
	SourceClusterID string `json:"Cluster"`
	// FinishedAt is when the cluster began to serve, or 0. The retention of the groups' offsets
	// begins again then. Once it is set, tiered storage tells this cluster's segments from the
	// original's, which have the same topic IDs.
	FinishedAt int64 `json:"Finished,omitempty"`
}

// PromotedByRestore reports whether Promotion and the Receipt are from the end of a restore.
func (s *State) PromotedByRestore() bool {
	return s.Restore.FinishedAt != 0 && s.Restore.FinishedAt == s.Promotion.Time
}

// CopyProgress has times up to which a standby's copies are complete and committed, by the source's
// clocks. It is zero in a state that 0.4.0 has stored.
type CopyProgress struct {
	// SupportsCut is written as true, and only the last release reads it. Without it, that release
	// promotes without a cut.
	SupportsCut bool `json:"Tracked"`
	// AllCompleteUntil is a time up to which every partition has all that the source had committed.
	// A leader that knows no later time reports this one to the cut. 0 means that some partition
	// has no such time.
	AllCompleteUntil int64 `json:"All"`
	// TxnStateCompleteUntil is the same for __transaction_state alone. No cut keeps a transaction
	// that was decided after that topic's copy ends, so a slow ordinary topic must not lower this
	// time.
	TxnStateCompleteUntil int64 `json:"Decisions"`
	// OthersCompleteUntil is the same for all partitions but StuckPartitions, so that a few stuck
	// ones don't make all others look old. Both are zero unless some are stuck and their names fit.
	OthersCompleteUntil int64 `json:"Most,omitempty"`
	// StuckPartitions has names such as " orders-0 ", each with a blank on both sides. It is a
	// string so that the struct can be compared with ==.
	StuckPartitions string `json:"Behind,omitempty"`
	// LocalCaughtUpAt is like State.CaughtUpAt, also by this cluster's clock, but as recent as the
	// times above. No entry of a receipt gets an earlier time.
	LocalCaughtUpAt int64 `json:"Local,omitempty"`
	// EarliestCut is the earliest time that a cut can safely go back to. Leaders follow the
	// source's log start, and cleaners compact, only up to it. A partition whose copy is older is
	// left out of the cut. It only falls if a clock was set back.
	EarliestCut int64 `json:"Kept"`
	// RecordsRemovedAt is when records were last deleted or compacted in spite of EarliestCut: by
	// the source before they were copied, or here because a disk was full. A cut before that time
	// warns that applications may miss them. 0 means never.
	RecordsRemovedAt int64 `json:"Thinned,omitempty"`
	// EqualEndsAttempt is the last State.SwitchAttempt in which all logs have ended where the
	// frozen primary's do. No cut can be earlier then. So during that attempt leaders follow the
	// source's log start at once, which State.SwitchReady needs.
	EqualEndsAttempt int64 `json:"Equal,omitempty"`
	// HasOwnLogs is set in the promotion of a former primary that has copied nothing since. Its
	// logs are the originals, so the cut takes them all as complete, and ignores the times above.
	HasOwnLogs bool `json:"Own,omitempty"`
	// MarkerTime is the highest answer of the source's brokers. Only with MarkerTimeOfDecision can
	// the cut match markers with decisions by their exact times.
	MarkerTime MarkerTime `json:"Stamping,omitempty"`
}

// MarkerTime says whether a broker of the source gives markers the time of their decision.
type MarkerTime int8

// The answers. They are stored as these numbers.
const (
	MarkerTimeUnknown    MarkerTime = 0 // it has not answered
	MarkerTimeOfDecision MarkerTime = 1 // Highwater
	MarkerTimeOfAppend   MarkerTime = 2 // Kafka
)

// MetadataCheckpoint is a point in the history of a cluster's metadata.
type MetadataCheckpoint struct {
	// SinceVersion is the State.Version with which the standby accepted a new history of its
	// source, or 0 for the first one. Brokers drop what they have learned under another value.
	SinceVersion int64 `json:"Since"`
	// Offset is a metadata offset that the source has reached. The standby doesn't copy from a
	// broker that shows a lower one.
	Offset kafka.Offset `json:"Offset"`
	// Incarnations has a checksum of the incarnation ID of each broker that was registered then.
	// Any other registration below Offset proves that the history has diverged.
	Incarnations []uint32 `json:"Processes"`
}

// Link describes the other cluster.
type Link struct {
	// PairID is random, and tells two pairings of the same clusters apart. A peer's role and term
	// only count if it has the same one.
	PairID kafka.UUID `json:"Pair"`
	// PeerClusterID must be in each answer. An address that leads to another cluster counts as
	// unreachable.
	PeerClusterID string `json:"Peer"`
	// BootstrapServers has the peer's addresses as the operator gave them.
	BootstrapServers []string `json:"Addresses"`
	// BrokerAddresses has those that the peer has last reported. Both lists are tried, so the link
	// outlives the first brokers.
	BrokerAddresses []string `json:"Brokers"`
	// PeerIsKafka means that the source knows nothing of the pair. It is read with Kafka's own
	// requests, and can't be frozen or fenced. So switch and rejoin are refused, and a promotion
	// detaches.
	PeerIsKafka bool `json:"Kafka"`
	// PollsOffsets means that the source hides its internal topics. The standby asks it for the
	// groups' offsets, and writes its own __consumer_offsets. A cut then can't prove transactions
	// whole.
	PollsOffsets bool `json:"Polls"`
	// ProducerIDBase is above all producer IDs from before the pairing. The terms' ranges count
	// from it.
	ProducerIDBase kafka.ProducerID `json:"ProducerBase"`
	// OwnUsers had SCRAM credentials on the new standby. Each cluster keeps its own for them, so
	// these are neither copied nor removed.
	OwnUsers []string `json:"OwnUsers,omitempty"`
}

// Promotion describes the last promotion that may have lost records. It is zero if there was none.
type Promotion struct {
	// Term is the one that the promotion began. While it is the current term, a former primary that
	// rejoins can take the forks from the receipt.
	Term int64 `json:"Term"`
	// Time is when the promotion was ordered, in milliseconds.
	Time int64 `json:"Time"`
	// FirstLeaderEpoch is above the epochs of all records from before the promotion, so leaders
	// find the fork in their logs by it. If it isn't 0, coordinators expect clients whose state was
	// lost.
	FirstLeaderEpoch kafka.LeaderEpoch `json:"Epoch"`
	// FirstProducerID is above the IDs of all producers from before the promotion. Those may have
	// lost their last batches, so leaders and coordinators let them recover. It is set when the
	// promotion ends.
	FirstProducerID kafka.ProducerID `json:"Producer"`
	// CutPending is set until the logs obey the cut. Use State.CutPending, which also checks the
	// role.
	CutPending bool `json:"Cutting,omitempty"`
	// CutEpoch is the lowest leader epoch of the batches that the cut has rewritten, and is below
	// FirstLeaderEpoch. It also identifies the files that the cut has saved. It is 0 until the logs
	// are cut.
	CutEpoch kafka.LeaderEpoch `json:"CutEpoch,omitempty"`
}

// FreeEpochs is how many leader epochs below Promotion.FirstLeaderEpoch no leader has had, after a
// cut. They are for the records of a rewrite that was given up.
const FreeEpochs = 100

// Text returns the encoded state, which is a cheap way to notice a change.
func Text(img *metadata.Image) string {
	text, _ := img.ConfigValue(Resource, stateKey)
	return text
}

// Of decodes the state. Don't call it for each partition.
func Of(img *metadata.Image) State {
	text := Text(img)
	if text == "" {
		return State{}
	}
	var s State
	if json.Unmarshal([]byte(text), &s) != nil {
		return State{Role: Unknown}
	}
	return s
}

// SameForLogs reports whether two states give the logs the same configuration.
func (s State) SameForLogs(o State) bool {
	return s.Role == o.Role && maps.Equal(s.SourceDefaults, o.SourceDefaults)
}

// Record returns the record that stores the state.
func (s State) Record() *schema.ConfigRecord {
	b, _ := json.Marshal(s) // never fails for plain values
	return set(stateKey, new(string(b)))
}

func set(key string, value *string) *schema.ConfigRecord {
	return &schema.ConfigRecord{ResourceType: int8(Resource.Type), ResourceName: Resource.Name, Name: key, Value: value}
}
