package standby

import (
	"errors"
	"time"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

// The JSON forms of the types in this file are part of the protocol. Times are in milliseconds.

// Kind says what a Query asks for.
type Kind string

// The kinds of queries.
const (
	AskStatus   Kind = "status" // needs DESCRIBE on the cluster
	AskOrder    Kind = "order"  // needs ALTER; all others need CLUSTER_ACTION
	AskState    Kind = "state"
	AskCurrent  Kind = "current" // the state, as the active controller has it
	AskCatalog  Kind = "catalog"
	AskReceipt  Kind = "receipt"  // with the catalog
	AskBroker   Kind = "broker"   // the reports of this broker
	AskCluster  Kind = "cluster"  // those of all brokers
	AskPair     Kind = "pair"     // become the sender's primary
	AskReach    Kind = "reach"    // only try the sender's addresses
	AskSignpost Kind = "signpost" // answer a client's request
	AskLogs     Kind = "logs"     // read this broker's logs for a cut
)

// Query is a question to a broker. It travels in a DescribeCluster request.
type Query struct {
	Kind Kind
	// PairID and Term are the sender's, so a cluster learns of a promotion from either direction.
	// The receiver ignores the term of another pair.
	PairID kafka.UUID `json:"Pair"`
	Term   int64
	// CatalogDigest identifies the catalog that the sender has. The answer leaves an equal one out.
	CatalogDigest string `json:"Digest,omitempty"`
	// WithDetails asks for the saved tails and the receipt too.
	WithDetails bool `json:"Details,omitempty"`
	// WithKeptTopics asks for Answer.KeptTopics, with AskBroker.
	WithKeptTopics bool `json:"Kept,omitempty"`
	// Order goes with AskOrder, AskPair and AskReach.
	Order Order `json:",omitzero"`
	// Client goes with AskSignpost.
	Client *ClientRequest `json:",omitempty"`
	// Logs goes with AskLogs.
	Logs *ReadLogs `json:",omitempty"`
	// Restore goes with the kinds for which OfRestore is true.
	Restore RestoreQuery `json:",omitzero"`
}

// ReadLogs asks a leader for one of the two methods of cut.Copy, or for the groups that a cut
// moves.
type ReadLogs struct {
	// Review chooses cut.Copy.Review instead of cut.Copy.Survey.
	Review bool
	// Cut, if it isn't nil, asks for the groups that it moves instead.
	Cut *cut.Cut `json:",omitempty"`
	// Question has only its window, unless Review is set.
	Question cut.Question
	// Logs are answered by Answer.Readings, in the same order.
	Logs []LogToRead `json:"Of"`
	// Timeout is for all logs together. Those that aren't read by then get an error.
	Timeout time.Duration `json:"Limit"`
}

// LogToRead names a log, which must still have a leader epoch.
type LogToRead struct {
	kafka.TopicIDPartition
	// LeaderEpoch is that of the log's Report. In any other the broker refuses, because the log may
	// have changed.
	LeaderEpoch kafka.LeaderEpoch `json:"Epoch"`
	// Index is the log's place in Question.Logs.
	Index int
}

// LogReading is the answer about one LogToRead.
type LogReading struct {
	// Ends answers a survey.
	Ends cut.Ends `json:",omitzero"`
	// Verdict answers a review.
	Verdict cut.Verdict `json:",omitzero"`
	// Moved answers ReadLogs.Cut.
	Moved cut.Moved `json:",omitzero"`
	// Error says why the log wasn't read. After a survey or a review, the cut then leaves it out.
	Error string `json:",omitempty"`
	Code  Code   `json:",omitempty"`
}

// ClientRequest is a question about leaders or coordinators that a signpost passes on.
type ClientRequest struct {
	// Listener, Principal, ClientID, RemoteAddress and UsedToken describe the client's connection.
	// The primary answers as if the client had asked it on the listener of that name.
	Listener      string
	Principal     string
	ClientID      string
	RemoteAddress string `json:"Remote"`
	UsedToken     bool   `json:"Token"` // the client has logged in with a delegation token
	APIKey        int16  `json:"Key"`
	APIVersion    int16  `json:"Version"`
	Body          []byte // the encoded request, without its header
}

// Answer is the response to a Query.
type Answer struct {
	// Error says why the query has failed. The caller then gets an error instead of the answer.
	Error string `json:",omitempty"`
	Code  Code   `json:",omitempty"`
	// Denied marks an Error as a missing permission.
	Denied    bool   `json:",omitempty"`
	ClusterID string `json:"Cluster"`
	// State is the answering cluster's. With AskBroker its Version is -1 if the replicas obey
	// another one, and the asking broker then doesn't trust that their logs are final.
	State pair.State
	// Serving means that this broker serves clients. That confirms the term to a broker of the same
	// cluster that has just started.
	Serving bool
	// HighestTerm is the highest that this broker has heard of. It spreads the news of a promotion
	// to the brokers that wait.
	HighestTerm int64 `json:"Seen"`
	// Now is this broker's clock. A standby measures its ClockSkew with it.
	Now int64 `json:",omitempty"`
	// Listener is the one that the query came in by.
	Listener string
	// Brokers have their addresses on that listener. A standby fetches from these.
	Brokers []describe.Broker
	// PeerError says why this broker can't reach its peer, or is empty. The peer's status shows it.
	PeerError string `json:"Unreached,omitempty"`

	// CatalogDigest identifies the catalog, also if that is left out.
	CatalogDigest string `json:"Digest,omitempty"`
	// Catalog is the metadata to copy. It is nil if the query didn't ask for it, or had its digest.
	Catalog *describe.Catalog `json:",omitempty"`
	// MinMetadataOffset and MaxMetadataOffset are the offsets between which the catalog was read.
	// They only differ for Kafka, where that takes several requests. A standby ignores a catalog
	// that may be older than State.CopiedMetadataOffset.
	MinMetadataOffset kafka.Offset `json:"Oldest"`
	MaxMetadataOffset kafka.Offset `json:"Newest"`
	// Registrations has those of all brokers, for LineageOf.
	Registrations []Registration `json:"Processes"`
	// SourceCheckpoint is the newest point of its source's metadata that this broker knows. A
	// primary that waits doesn't take the answer as a confirmation if its own metadata lacks that
	// point.
	SourceCheckpoint pair.MetadataCheckpoint `json:"Followed,omitzero"`
	// Lineage is set by a standby that receives this. It copies only with SameHistory.
	Lineage Lineage `json:"-"`

	// Reports has the partitions that this broker leads with AskBroker, and otherwise all or none.
	Reports []Report
	// SavedTails answers Query.WithDetails.
	SavedTails []SavedTail `json:"Tails,omitempty"`
	// Problems has sentences about single brokers, for Status.Problems.
	Problems []string `json:",omitempty"`
	// Receipt answers AskReceipt. It says where the former primary must truncate.
	Receipt []pair.Fork `json:",omitempty"`
	// Cut is that of the promotion that Receipt is about. The former primary stores it for its kept
	// topics.
	Cut *cut.Kept `json:",omitempty"`
	// KeptTopics has the deleted topics whose logs the brokers still keep.
	KeptTopics *undelete.Report `json:"Kept,omitempty"`
	// Status answers AskStatus.
	Status *Status `json:",omitempty"`
	// Plan answers AskOrder and RestoreStep.
	Plan *Plan `json:",omitempty"`
	// Response is the encoded response to a ClientRequest.
	Response []byte `json:",omitempty"`

	Restore RestoreAnswer `json:",omitzero"`

	// Readings answers AskLogs.
	Readings []LogReading `json:",omitempty"`
	// AllPartitionsAt is as in a View.
	AllPartitionsAt int64 `json:"Listed,omitempty"`
}

// Addresses returns those of the cluster's first brokers, which is enough to find the others.
func (a *Answer) Addresses() (all []string) {
	for _, b := range a.Brokers[:min(len(a.Brokers), 10)] {
		all = append(all, b.Address)
	}
	return all
}

// Report is what the leader says about a partition. Its Fork is where a promotion would fork it,
// or has.
type Report struct {
	pair.Fork
	// LeaderEpoch is -1 if no leader has reported. Then EndOffset is pair.UnknownEnd, a switch is
	// refused, and a cut leaves the partition out.
	LeaderEpoch    kafka.LeaderEpoch `json:"Epoch"`
	LogStartOffset kafka.Offset      `json:"Start,omitempty"`
	// MaxProducerID is the highest in the log, during a promotion from Kafka. Kafka doesn't say
	// which IDs it has handed out, so the new primary begins above these.
	MaxProducerID kafka.ProducerID `json:"Producer,omitempty"`
	// ISRCaughtUp means that the whole ISR has exactly the leader's log, so no clean election can
	// shorten it. It is only set if the leader had the state that the asking broker has. A switch
	// and a cut wait for it.
	ISRCaughtUp bool `json:"Level,omitempty"`
	// FullyCommitted adds to ISRCaughtUp that the high watermark is at the log's end, and that the
	// ISR has min.insync.replicas. A switch, a rewind and the receipt wait for it.
	FullyCommitted bool `json:"Settled,omitempty"`
	// BelowMinISR blocks a switch if it is about the standby. A frozen primary's log counts as
	// final with it, because it will never be FullyCommitted.
	BelowMinISR bool `json:",omitempty"`
	// NeedsNewCopy means that only a new copy from the source can repair the damage. The partition
	// is emptied once all its replicas are online.
	NeedsNewCopy bool `json:"OnlySource,omitempty"`
	// FullISR means that all replicas are in the ISR. A rewind that must reach each waits for it.
	FullISR bool `json:"Whole,omitempty"`
	// Compacted makes a rewind wait for FullISR, because a replica that misses it may lack keys.
	Compacted bool `json:",omitempty"`
	// Resigned means that the leader has stepped down to truncate its log. It leads again when
	// Command.Resigned has given it a new epoch.
	Resigned bool `json:",omitempty"`
	// Rewound means that the log has nothing beyond its entry in pair.Rewinds. The entry is removed
	// once the other replicas have followed.
	Rewound bool `json:",omitempty"`
	// MayLackTombstones means that the source may have removed tombstones before they were copied.
	// Deleted keys would return, so the partition is emptied and copied again once it has FullISR.
	MayLackTombstones bool `json:"Outdated,omitempty"`
	// StartsLater means that the log starts above the source's. A switch would delete the older
	// records there too, so it needs --force.
	StartsLater bool `json:",omitempty"`
	// LostRecords means that the log ends below LostEndOffset or its entry in ReachedEnds, although
	// the source isn't known to have lost records. It blocks a switch, and a cut leaves the
	// partition out.
	LostRecords bool `json:"Shrunk,omitempty"`
	// Throttled means that a quota of the source has slowed the copy in the last minute. The status
	// has a note then.
	Throttled bool `json:",omitempty"`
	// TruncatedAt is when the leader last truncated the log because the source had lost records, or
	// 0. The status warns of that for an hour.
	TruncatedAt int64 `json:"Truncated,omitempty"`
	// Problem says why the partition isn't copied or cut, or is empty. It blocks a switch.
	Problem string `json:",omitempty"`
	// Claim is set on a standby, and until a promotion's cut is applied.
	Claim Claim `json:",omitzero"`
	// CutApplied means that the leader's log obeys the promotion's cut. The promotion waits for it.
	CutApplied bool `json:"Cut,omitempty"`
	// CutRetrying means that the cut has failed here, but not yet for CutLimit. The promotion
	// doesn't give the partition up meanwhile.
	CutRetrying bool `json:"Retrying,omitempty"`
	// Leader is set by the broker that receives this, which asks it to read the log for a cut.
	Leader kafka.BrokerID `json:"-"`
	// CatchingUp means that this leader hasn't yet committed all that the source had when it first
	// asked. A copy stays in IncompleteList meanwhile.
	CatchingUp bool `json:"Unfilled,omitempty"`
	// BeganEmpty adds to CatchingUp that the leader has begun with an empty log. That makes the
	// copy Incomplete.
	BeganEmpty bool `json:"Begun,omitempty"`
	// LostEndOffset is an end that the leader's log has had and is known to have lost, or 0.
	LostEndOffset kafka.Offset `json:"Had,omitempty"`
	// Deletions has those that the log holds back. They replace its entry in pair.Deletions.
	Deletions []pair.Deletion `json:",omitempty"`
	// ForkInLog is the fork of the last promotion, while the primary's leader epochs still show it.
	// A rejoin uses it where the receipt isn't certain.
	ForkInLog *pair.Fork `json:"Forked,omitempty"`
}

// SavedTail is a file with records that a broker has saved before it truncated them.
type SavedTail struct {
	Broker      kafka.BrokerID
	Partition   string       // such as "orders-0"
	FirstOffset kafka.Offset `json:"First"`
	LastOffset  kafka.Offset `json:"Last"`
	Path        string       // on that broker
	// SavedByCut means that the last promotion's cut has saved it. The status lists it with the
	// receipt.
	SavedByCut bool `json:"Cut,omitempty"`
}

// Command is a change for the active controller. It travels in an AlterPartition request.
type Command struct {
	// State replaces the one with the same Version. If it is nil, the command only reads.
	State *pair.State
	// Reason goes into the controller's log. A routine command has none, and isn't logged.
	Reason string `json:"Why"`
	// ConfirmPrimary sets State.ConfirmedOffset, so the brokers that run now serve without asking
	// the peer.
	ConfirmPrimary bool `json:"Release"`
	// OnlyProgress stores the state without raising its version. Otherwise a slow order would
	// always find it changed. The controller drops such a command if it would lower EarliestCut,
	// because it is late then.
	OnlyProgress bool `json:"OnlyThrough,omitempty"`
	// EpochStep, unless it is 0, begins a term of this cluster. All partitions get one leader epoch
	// that is so far above any in this cluster, and above State.FirstLeaderEpoch. It becomes the
	// new value of that field.
	EpochStep kafka.LeaderEpoch `json:"Step"`
	// BumpEpochs gives each partition that has a leader its next leader epoch.
	BumpEpochs bool `json:"Renew"`
	// Resigned does that only for these partitions, if they are still in the reported epoch.
	Resigned []Report
	// Receipt, Rewinds and ReachedEnds replace their lists. nil keeps a list, and an empty slice
	// deletes it.
	Receipt     []pair.Fork
	Rewinds     []pair.Fork
	ReachedEnds []pair.Fork `json:"Reached"`
	// Catalog is the metadata to copy. The controller applies its Diff.
	Catalog *describe.Catalog
	// Cut replaces the list pair.Cut. nil keeps it, except on a standby.
	Cut *CutState `json:",omitempty"`
	// Deletions, KeptCuts and Incomplete replace their lists too, unless they are nil.
	Deletions  []pair.PartitionDeletions `json:",omitzero"`
	KeptCuts   []cut.Kept                `json:",omitzero"`
	Incomplete *Incomplete               `json:",omitempty"`
	// Revivals has the plans for the kept topics in Catalog.
	Revivals []Revival `json:",omitempty"`
	// ReplicationFactor is for the topics that Catalog creates. 0 means the source's or this
	// cluster's default, whichever is higher. The number of brokers limits both.
	ReplicationFactor int `json:"Factor,omitempty"`
	// Restore comes alone, and has a command of a restore. The controller runs that one, and sets
	// Outcome.Sender.
	Restore *Command `json:",omitempty"`
}

// Lists returns the argument of pair.State.WriteValues.
func (c *Command) Lists() map[pair.List]any {
	lists := pair.Values(map[pair.List][]pair.Fork{pair.Receipt: c.Receipt, pair.Rewinds: c.Rewinds, ReachedEnds: c.ReachedEnds})
	if c.Cut != nil {
		lists[pair.Cut] = c.Cut
	} else if c.State.Role == pair.Standby {
		lists[pair.Cut] = nil
	}
	setList(lists, pair.Deletions, c.Deletions)
	setList(lists, pair.KeptCuts, c.KeptCuts)
	hasCopies := c.State.Role == pair.Standby || c.State.Role == pair.Promoting
	if !hasCopies || (c.Incomplete != nil && c.Incomplete.empty()) {
		lists[IncompleteList] = nil
	} else if c.Incomplete != nil {
		lists[IncompleteList] = c.Incomplete
	}
	return lists
}

// setList leaves a list as it is if its elements are nil, and deletes it if there are none.
func setList[T any](lists map[pair.List]any, l pair.List, elements []T) {
	if len(elements) > 0 {
		lists[l] = elements
	} else if elements != nil {
		lists[l] = nil
	}
}

// AliveError is the error of a broker that runs, so its cluster may take writes.
type AliveError struct{ Err error }

func (a AliveError) Error() string { return a.Err.Error() }
func (a AliveError) Unwrap() error { return a.Err }

// MayRun reports whether an error is no sign of a lost cluster.
func MayRun(err error) bool {
	return errors.Is(err, describe.ErrDenied) || errors.Is(err, extension.ErrUnsupported) || errors.As(err, new(AliveError))
}

// Outcome is the response to a Command.
type Outcome struct {
	// State is the one after the command, or the current one if that has failed or only reads.
	State pair.State
	// Error is empty on success. After ErrChanged, brokers decide again.
	Error string
	Code  Code `json:",omitempty"`
	// Sender is set in the outcome of a Command.Restore. It tells a broker its principal at the
	// controller, which the restored ACLs must not lock out.
	Sender *Login `json:",omitempty"`
}

// ErrChanged refuses a Command that was decided on an older state.
var ErrChanged = errors.New("the state of the pair has just changed")
