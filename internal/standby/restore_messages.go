package standby

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// The JSON forms of the types in this file are part of the protocol.

// The queries of highwater backup restore. They need ALTER on the cluster.
const (
	RestoreState  Kind = "restore-state"  // the current state, and the brokers that run
	RestoreStep   Kind = "restore-step"   // plan or carry out a RestoreOrder
	RestoreEnds   Kind = "restore-ends"   // the logs that this broker leads
	RestoreAppend Kind = "restore-append" // append batches to them
	RestoreLag    Kind = "restore-lag"    // whether their ISRs have everything
)

// The queries that brokers send each other for a restore.
const (
	RestoreSurvey Kind = "restore-survey" // this broker's settings and logins
	RestoreLogin  Kind = "restore-login"  // the sender's login
	RestoreSync   Kind = "restore-sync"   // sync all replicas, and describe them
)

// OfRestore reports whether a query belongs to a restore.
func (k Kind) OfRestore() bool { return strings.HasPrefix(string(k), "restore-") }

// RestoreQuery is the part of a Query for a restore.
type RestoreQuery struct {
	// TargetClusterID names the cluster that the query is for, and any other refuses it. It is
	// empty if the sender doesn't know it yet.
	TargetClusterID string `json:"Target"`
	// PointID names the point that must be being restored, if the query is about logs.
	PointID string `json:"Point"`
	// Order goes with RestoreStep.
	Order *RestoreOrder `json:",omitempty"`
	// Appends has encoded Appends for RestoreAppend. It travels in its own tagged field.
	Appends []byte `json:"-"`
	// Sender is set by the broker that receives this.
	Sender Login `json:"-"`
}

// RestoreOrder describes a point, and asks for a step towards it.
type RestoreOrder struct {
	Verb  string       // PlanRestore, PrepareRestore or FinishRestore
	Point pair.Restore // becomes pair.State.Restore
	// StateVersion is that of the state for which the plan was shown. Only that state begins a
	// restore.
	StateVersion int64 `json:"Version"`
	// Catalog is the point's metadata. Its NextProducer is above all producer IDs of the point.
	Catalog describe.Catalog
	// Excluded has the topics that Catalog leaves out. An earlier order may have created them, so
	// the last step removes them.
	Excluded []kafka.TopicID `json:",omitempty"`
	// HadNoAuthorizer means that the original is known to have had none, so this cluster can't
	// allow more than it did.
	HadNoAuthorizer bool `json:"WasOpen"`
	// AllowWiderAccess accepts the plan's Risks.
	AllowWiderAccess bool
	// ReplicationFactor is as in a Command.
	ReplicationFactor int `json:"Factor,omitempty"`
	// WantedOffsets has those that each log must have. FinishRestore waits until each ISR has
	// exactly these.
	WantedOffsets []Extent `json:"Goals,omitempty"`
}

// The verbs of a RestoreOrder.
const (
	PlanRestore    = "plan"
	PrepareRestore = "prepare"
	FinishRestore  = "finish"
)

// RestoreAnswer is the part of an Answer for a restore.
type RestoreAnswer struct {
	// Empty means that the cluster has no topics.
	Empty bool `json:",omitempty"`
	// HoldsDeletions means that retention and compaction are off, until the operator confirms the
	// configs.
	HoldsDeletions bool `json:"Holds,omitempty"`
	// Waiting says why a step isn't complete yet. The sender should repeat it.
	Waiting string `json:",omitempty"`
	// Replicas answers RestoreEnds and RestoreSync.
	Replicas []ReplicaLog `json:",omitempty"`
	// Survey answers RestoreSurvey.
	Survey Survey `json:",omitzero"`
	// Sender answers RestoreLogin.
	Sender Login `json:",omitzero"`
}

// ErrCannotRestore ends the text of each error about a node that runs Kafka. Release 0.6.0 looks
// for it there.
var ErrCannotRestore = errors.New("doesn't run a release of Highwater that can restore a cluster")

// ForRestore explains the outcome of a restore's query to a node that doesn't know it.
func ForRestore(a *Answer, err error) (*Answer, error) {
	if errors.Is(err, extension.ErrUnsupported) {
		return nil, fmt.Errorf("it %w", ErrCannotRestore)
	}
	return a, err
}

// Extent has the log start offset and the log end offset of a partition.
type Extent struct {
	kafka.TopicIDPartition
	LogStartOffset kafka.Offset `json:"Start"`
	EndOffset      kafka.Offset `json:"End"`
}

// Admits reports whether a log with these offsets can get the extent's start without being emptied.
func (e Extent) Admits(start, end kafka.Offset) bool {
	return start <= e.LogStartOffset && e.LogStartOffset <= end
}

// ReplicaLog describes the log of one replica.
type ReplicaLog struct {
	Extent
	// Damaged means that it has records that can't be read. In the ISR, that keeps the restore from
	// finishing.
	Damaged bool `json:",omitempty"`
	// LeaderEpoch, LastEpoch and FullyCommitted are as in a Report. Only a leader sets them.
	LeaderEpoch    kafka.LeaderEpoch `json:"Epoch"`
	LastEpoch      kafka.LeaderEpoch
	FullyCommitted bool `json:"Settled,omitempty"`
}

// Login is a client as an authorizer sees it.
type Login struct {
	Principal string
	Host      netip.Addr
}

// Survey has what the plan of a restore must know about each broker.
type Survey struct {
	Broker kafka.BrokerID
	// Defaults has its values of describe.ComparedKeys and defaultCompactionLag. Where the defaults
	// for logs differ from the original's, the restore overrides them.
	Defaults map[string]string
	// SuperUsers need no ACLs on this broker.
	SuperUsers []string
	// Logins has its own, at brokers and at controllers. The restored ACLs must not lock these out.
	// It is empty without an authorizer.
	Logins []Login
}

// Append asks the leader of a log that ends at EndOffset to append Batches, and to start at
// LogStartOffset.
type Append struct {
	Extent
	Batches []byte
}

// AppendOverhead is the size of an encoded Append without batches.
const AppendOverhead = 16 + 4 + 8 + 8 + 4

// AppendTo adds a to the value of RestoreQuery.Appends.
func (a *Append) AppendTo(b []byte) []byte {
	b = append(b, a.TopicID[:]...)
	b = binary.BigEndian.AppendUint32(b, uint32(a.Partition))
	b = binary.BigEndian.AppendUint64(b, uint64(a.EndOffset))
	b = binary.BigEndian.AppendUint64(b, uint64(a.LogStartOffset))
	b = binary.BigEndian.AppendUint32(b, uint32(len(a.Batches)))
	return append(b, a.Batches...)
}

var errMalformedAppend = errors.New("the batches of the restore are malformed")

// NextAppend decodes the first Append in b. Its batches are a part of b.
func NextAppend(b []byte) (a Append, rest []byte, _ error) {
	if len(b) < AppendOverhead {
		return a, nil, errMalformedAppend
	}
	a.TopicID = kafka.TopicID(b[:16])
	a.Partition = int32(binary.BigEndian.Uint32(b[16:]))
	a.EndOffset = kafka.Offset(binary.BigEndian.Uint64(b[20:]))
	a.LogStartOffset = kafka.Offset(binary.BigEndian.Uint64(b[28:]))
	size, rest := int64(binary.BigEndian.Uint32(b[36:])), b[AppendOverhead:]
	if size > int64(len(rest)) || a.Partition < 0 || a.LogStartOffset < 0 {
		return a, nil, errMalformedAppend
	}
	a.Batches = rest[:size]
	return a, rest[size:], nil
}
