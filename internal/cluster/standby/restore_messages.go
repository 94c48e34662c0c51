package standby

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/describe"
	"github.com/highwater/highwater/internal/kafka"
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
	Target  string        // the cluster that the query is for, or "" if the sender doesn't know it yet
	Point   string        // that must be being restored, if the query is about logs
	Order   *RestoreOrder `json:",omitempty"`
	Appends []byte        `json:"-"` // travels in its own tagged field
	Sender  Login         `json:"-"` // set by the broker that receives this
}

// RestoreOrder describes a point, and asks for a step towards it.
type RestoreOrder struct {
	Verb  string
	Point pair.Restore
	// Version is that of the state for which the plan was shown. Only that state begins a restore.
	Version int64
	// Catalog has a NextProducer above all producer IDs of the point.
	Catalog describe.Catalog
	// Excluded has the topics that Catalog leaves out. An earlier order may have created them.
	Excluded []kafka.TopicID `json:",omitempty"`
	// WasOpen means that the source is known to have had no authorizer.
	WasOpen          bool
	AllowWiderAccess bool
	Factor           int `json:",omitempty"` // as in a Command
	// Goals has the offsets that each log must have. Only FinishRestore needs them.
	Goals []Extent `json:",omitempty"`
}

// The verbs of a RestoreOrder.
const (
	PlanRestore    = "plan"
	PrepareRestore = "prepare"
	FinishRestore  = "finish"
)

// RestoreAnswer is the part of an Answer for a restore.
type RestoreAnswer struct {
	Empty bool `json:",omitempty"` // the cluster has no topics
	Holds bool `json:",omitempty"` // it holds deletions
	// Waiting says why a step isn't complete yet. The sender should repeat it.
	Waiting  string       `json:",omitempty"`
	Replicas []ReplicaLog `json:",omitempty"`
	Survey   Survey       `json:",omitzero"`
	Sender   Login        `json:",omitzero"`
}

// ErrCannotRestore ends the text of each error about a node that runs Kafka.
var ErrCannotRestore = errors.New("doesn't run a release of Highwater that can restore a cluster")

// RestoreAnswerOf is AnswerOf for the queries of a restore.
func RestoreAnswerOf(resp kmsg.Response, err error) (*Answer, error) {
	a, err := AnswerOf(resp, err)
	if errors.Is(err, ErrUnsupported) {
		return nil, fmt.Errorf("it %w", ErrCannotRestore)
	}
	return a, err
}

// Extent has the log start offset and the log end offset of a partition.
type Extent struct {
	kafka.TopicIDPartition
	Start, End kafka.Offset
}

// Admits reports whether a log with these offsets can get the extent's start without being emptied.
func (e Extent) Admits(start, end kafka.Offset) bool { return start <= e.Start && e.Start <= end }

// ReplicaLog describes the log of one replica.
type ReplicaLog struct {
	Extent
	Damaged bool `json:",omitempty"`
	// Only a leader sets these. They are as in a Report.
	Epoch, LastEpoch kafka.LeaderEpoch
	Settled          bool `json:",omitempty"`
}

// Login is a client as an authorizer sees it.
type Login struct {
	Principal string
	Host      netip.Addr
}

// Survey has what the plan of a restore must know about each broker.
type Survey struct {
	Broker     kafka.BrokerID
	Defaults   map[string]string // of ComparedKeys and defaultCompactionLag
	SuperUsers []string
	Logins     []Login // its own, at brokers and at controllers
}

// Append asks the leader of a log that ends at End to append Batches, and to start at Start.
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
	b = binary.BigEndian.AppendUint64(b, uint64(a.End))
	b = binary.BigEndian.AppendUint64(b, uint64(a.Start))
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
	a.End = kafka.Offset(binary.BigEndian.Uint64(b[20:]))
	a.Start = kafka.Offset(binary.BigEndian.Uint64(b[28:]))
	size, rest := int64(binary.BigEndian.Uint32(b[36:])), b[AppendOverhead:]
	if size > int64(len(rest)) || a.Partition < 0 || a.Start < 0 {
		return a, nil, errMalformedAppend
	}
	a.Batches = rest[:size]
	return a, rest[size:], nil
}
