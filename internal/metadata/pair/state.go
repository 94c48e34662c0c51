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
	// Version counts the changes, but not those of Through alone.
	// Each change names the version that it was decided on.
	Version int64 `json:"Version"`
	Role    Role  `json:"Role"`
	// Term belongs to the newest primary that this cluster knows. The two clusters own the terms in
	// turn, so they never lead in the same one.
	Term int64 `json:"Term"`
	Link

	// Epoch is the lowest leader epoch of the term's own records.
	Epoch kafka.LeaderEpoch `json:"Epoch"`
	// FirstProducer is the lowest producer ID that brokers may hand out.
	FirstProducer kafka.ProducerID `json:"FirstProducer"`
	Promotion     Promotion        `json:"Promotion"`
	// Released is an offset of the metadata. A primary's broker that has registered before it
	// doesn't wait for the peer.
	Released kafka.Offset `json:"Released"`

	// Switch numbers the attempts at a planned switch. On the standby it is the running one or 0,
	// and on the primary the last one that it froze for.
	Switch    int64 `json:"Switch"`
	Ready     bool  `json:"Ready"`     // the standby has everything that the frozen primary has
	Detaching bool  `json:"Detaching"` // the promotion ends in an ordinary cluster
	// ReadyEnds is the sum of the logs' ends when Ready was last set, or 0 if 0.4.0 has stored it.
	ReadyEnds int64 `json:"ReadyEnds,omitempty"`

	// Synced is the source's metadata offset at the last change that was copied, or 0 before the
	// first. Older metadata is ignored.
	Synced kafka.Offset `json:"Synced"`
	// Source is a recent point of the source's metadata. Halted means that the source has left that
	// history, so nothing is copied until a person decides.
	Source Mark `json:"Source,omitzero"`
	Halted bool `json:"Halted,omitempty"`
	// Defaults has the source's values of describe.ComparedKeys, for the time when it is gone.
	Defaults map[string]string `json:"Defaults,omitempty"`
	// Complete is a time at which all copies were complete, or at which they began.
	Complete int64 `json:"Complete"`
	// Doubted is when the standby took a source from which its logs may have forked, without a
	// receipt that says where. The doubt ends when Complete passes it.
	Doubted int64 `json:"Doubted,omitempty"`
	// Filling means that the copy has not been complete since it began, or since a part of it was
	// truncated. It may then lack records of any age.
	Filling bool    `json:"Filling,omitempty"`
	Through Through `json:"Through,omitzero"`
	// OwnACLs are those that a new standby had and its source lacked. Its nodes may need them.
	OwnACLs []kafka.UUID `json:"OwnACLs,omitempty"`

	Restore Restore `json:"Restore,omitzero"`

	// StoresLists is always written as true, and only the last release reads it. Without it, that
	// release stores no incomplete copies or deletions, and revives no kept topic.
	StoresLists bool `json:"StoresLists,omitempty"`
	// Lists locates the lists that are not empty. Only Write sets it.
	Lists map[List]Pieces `json:"Lists,omitempty"`
}

// Cutting reports whether a promotion has yet to apply its cut. Until then no leader appends.
func (s *State) Cutting() bool { return s.Role == Promoting && s.Promotion.Cutting }

// Restore describes the last restore from a backup. It is zero if there was none. A standby takes
// only Finished from its source.
type Restore struct {
	Point   string `json:"Point"`   // its ID
	Cluster string `json:"Cluster"` // that the point was taken from
	// Finished is when the cluster began to serve, or 0.
	Finished int64 `json:"Finished,omitempty"`
}

// PromotedByRestore reports whether Promotion and the Receipt are from the end of a restore.
func (s *State) PromotedByRestore() bool {
	return s.Restore.Finished != 0 && s.Restore.Finished == s.Promotion.Time
}

// Through has times up to which a standby's copies are complete and committed, by the source's
// clocks. It is zero in a state that 0.4.0 has stored.
type Through struct {
	// Tracked is written as true, and only the last release reads it. Without it, that release
	// promotes without a cut.
	Tracked   bool  `json:"Tracked"`
	All       int64 `json:"All"`
	Decisions int64 `json:"Decisions"` // for __transaction_state
	// Most is for all partitions but those in Behind, which has names with a blank on each side.
	// Both are only set while some are stuck.
	Most   int64  `json:"Most,omitempty"`
	Behind string `json:"Behind,omitempty"`
	// Local is like State.Complete, but as recent as these times.
	Local int64 `json:"Local,omitempty"`
	// Kept is the earliest time of a cut. The standby may have deleted or compacted what an
	// earlier one would need.
	Kept int64 `json:"Kept"`
	// Thinned is when it has last lost such records all the same.
	Thinned int64 `json:"Thinned,omitempty"`
	// Equal is the last switch in which all logs have ended where the frozen primary's do. No cut
	// can be earlier then.
	Equal int64 `json:"Equal,omitempty"`
	// Own is set in the promotion of a former primary that has copied nothing since.
	Own bool `json:"Own,omitempty"`
	// Stamping is the highest answer of the source's brokers.
	Stamping Stamping `json:"Stamping,omitempty"`
}

// Stamping says whether a broker of the source gives markers the time of their decision.
type Stamping int8

// The answers. They are stored as these numbers.
const (
	MayStamp     Stamping = 0 // it has not answered
	Stamps       Stamping = 1
	DoesNotStamp Stamping = 2
)

// Mark is a point in the history of a cluster's metadata.
type Mark struct {
	Since     int64        `json:"Since"` // the state's Version when the standby began to follow this history
	Offset    kafka.Offset `json:"Offset"`
	Processes []uint32     `json:"Processes"` // of the brokers that were registered then
}

// Link describes the other cluster.
type Link struct {
	Pair      kafka.UUID `json:"Pair"`      // tells two pairings of the same clusters apart
	Peer      string     `json:"Peer"`      // its cluster ID
	Addresses []string   `json:"Addresses"` // as the operator gave them
	Brokers   []string   `json:"Brokers"`   // the addresses that it has last reported
	Kafka     bool       `json:"Kafka"`     // it knows nothing of the pair
	Polls     bool       `json:"Polls"`     // it hides its internal topics
	// ProducerBase is above all producer IDs from before the pairing.
	ProducerBase kafka.ProducerID `json:"ProducerBase"`
	// OwnUsers had SCRAM credentials on the new standby. Each cluster keeps its own for them.
	OwnUsers []string `json:"OwnUsers,omitempty"`
}

// Promotion describes the last promotion that may have lost records. It is zero if there was none.
type Promotion struct {
	Term int64 `json:"Term"`
	Time int64 `json:"Time"`
	// Records with a lower leader epoch, and producers with a lower ID, are from before it.
	Epoch    kafka.LeaderEpoch `json:"Epoch"`
	Producer kafka.ProducerID  `json:"Producer"`
	// Cutting is set until the logs obey the cut. The batches that it has rewritten have leader
	// epochs from CutEpoch on, and below Epoch.
	Cutting  bool              `json:"Cutting,omitempty"`
	CutEpoch kafka.LeaderEpoch `json:"CutEpoch,omitempty"`
}

// FreeEpochs is how many leader epochs below Promotion.Epoch no leader has had, after a cut.
// They are for the records of a rewrite that was given up.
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
	return s.Role == o.Role && maps.Equal(s.Defaults, o.Defaults)
}

// Record returns the record that stores the state.
func (s State) Record() *schema.ConfigRecord {
	b, _ := json.Marshal(s) // never fails for plain values
	return set(stateKey, new(string(b)))
}

func set(key string, value *string) *schema.ConfigRecord {
	return &schema.ConfigRecord{ResourceType: int8(Resource.Type), ResourceName: Resource.Name, Name: key, Value: value}
}
