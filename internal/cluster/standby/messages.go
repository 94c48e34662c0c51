package standby

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata/kept"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/record/cut"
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
	// Pair and Term are the sender's, so a cluster learns of a promotion from either direction.
	Pair    kafka.UUID
	Term    int64
	Digest  string         `json:",omitempty"` // of the catalog that the sender has
	Details bool           `json:",omitempty"` // list the saved tails and the receipt too
	Kept    bool           `json:",omitempty"` // with AskBroker: report the kept topics too
	Order   Order          `json:",omitzero"`
	Client  *ClientRequest `json:",omitempty"`
	Logs    *ReadLogs      `json:",omitempty"`
	Restore RestoreQuery   `json:",omitzero"`
}

// ReadLogs asks a leader for one of the two methods of cut.Copy, or for the groups that a cut
// moves.
type ReadLogs struct {
	Review   bool
	Cut      *cut.Cut     `json:",omitempty"` // asks for those groups
	Question cut.Question // without Review, only its window
	Of       []LogToRead
	Limit    time.Duration
}

// LogToRead names a log, which must still have a leader epoch.
type LogToRead struct {
	kafka.TopicIDPartition
	Epoch kafka.LeaderEpoch
	Index int // in the question
}

// LogReading is the answer about one LogToRead.
type LogReading struct {
	Ends    cut.Ends    `json:",omitzero"`
	Verdict cut.Verdict `json:",omitzero"`
	Moved   cut.Moved   `json:",omitzero"`
	Error   string      `json:",omitempty"`
}

// ClientRequest is a question about leaders or coordinators that a signpost passes on.
type ClientRequest struct {
	Listener, Principal, ClientID string
	Remote                        string
	Token                         bool
	Key, Version                  int16
	Body                          []byte
}

// Answer is the response to a Query.
type Answer struct {
	Error   string `json:",omitempty"`
	Denied  bool   `json:",omitempty"`
	Cluster string
	State   pair.State
	Serving bool  // this broker serves clients
	Seen    int64 // the highest term that it has heard of
	Now     int64 `json:",omitempty"` // its clock
	// Listener is the one that the query came in by, and Brokers have their addresses on it.
	Listener string
	Brokers  []describe.Broker
	// Unreached says why this broker can't reach its peer.
	Unreached string `json:",omitempty"`

	// Digest identifies the catalog, which is left out if the sender has it. It was read between
	// the metadata offsets Oldest and Newest.
	Digest         string            `json:",omitempty"`
	Catalog        *describe.Catalog `json:",omitempty"`
	Oldest, Newest kafka.Offset
	Processes      []Process
	Followed       pair.Mark `json:",omitzero"` // the newest point that it has seen of its source
	Course         Course    `json:"-"`         // set by a standby that receives this

	Reports  []Report
	Tails    []Tail       `json:",omitempty"`
	Problems []string     `json:",omitempty"`
	Receipt  []pair.Fork  `json:",omitempty"`
	Cut      *cut.Kept    `json:",omitempty"` // of the promotion that Receipt is about
	Kept     *kept.Report `json:",omitempty"`
	Status   *Status      `json:",omitempty"`
	Plan     *Plan        `json:",omitempty"`
	Response []byte       `json:",omitempty"` // to a ClientRequest

	Restore RestoreAnswer `json:",omitzero"`

	Readings []LogReading `json:",omitempty"`
	Listed   int64        `json:",omitempty"` // as in a View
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
	Epoch    kafka.LeaderEpoch // of the leader; -1 if none has reported
	Start    kafka.Offset      `json:",omitempty"` // of the log
	Producer kafka.ProducerID  `json:",omitempty"` // the highest in the log, during a promotion
	// Level means that the whole ISR has exactly the leader's log, and that the leader had the
	// state that the asking broker has. Settled means that the log is committed too, by enough
	// replicas.
	Level       bool           `json:",omitempty"`
	Settled     bool           `json:",omitempty"`
	BelowMinISR bool           `json:",omitempty"`
	OnlySource  bool           `json:",omitempty"` // only a new copy from the source can repair it
	Whole       bool           `json:",omitempty"` // all replicas are in the ISR
	Compacted   bool           `json:",omitempty"` // so a replica that misses a rewind may lack keys
	Resigned    bool           `json:",omitempty"` // it has truncated its log, and needs a new epoch
	Rewound     bool           `json:",omitempty"` // it has nothing beyond its entry in pair.Rewinds
	Outdated    bool           `json:",omitempty"` // the source may have removed tombstones that it lacks
	StartsLater bool           `json:",omitempty"` // than the source's log
	Shrunk      bool           `json:",omitempty"` // it ends below Had, or its entry in Reached
	Throttled   bool           `json:",omitempty"` // by a quota of the source, in the last minute
	Truncated   int64          `json:",omitempty"` // when it last followed a source that had lost records
	Problem     string         `json:",omitempty"`
	Claim       Claim          `json:",omitzero"`
	Cut         bool           `json:",omitempty"` // the log obeys the promotion's cut
	Retrying    bool           `json:",omitempty"` // the cut has failed, but not yet for CutLimit
	Leader      kafka.BrokerID `json:"-"`          // set by the broker that receives this
	// Unfilled means that the leader hasn't yet caught up with the source, and committed that.
	// Begun means that it has begun with an empty log too.
	Unfilled, Begun bool `json:",omitempty"`
	// Had is an end that the leader's log is known to have lost, or 0.
	Had kafka.Offset `json:",omitempty"`
	// Deletions has those that the log holds back.
	Deletions []pair.Deletion `json:",omitempty"`
	// Forked is the fork of the last promotion, while the primary's log still shows it.
	Forked *pair.Fork `json:",omitempty"`
}

// Tail is a file with records that a broker has saved before it truncated them.
type Tail struct {
	Broker      kafka.BrokerID
	Partition   string
	First, Last kafka.Offset
	Path        string
	Cut         bool `json:",omitempty"` // the last promotion's cut has saved it
}

// Command is a change for the active controller. It travels in an AlterPartition request.
type Command struct {
	// State replaces the one with the same Version. If it is nil, the command only reads.
	State   *pair.State
	Why     string // for the log
	Release bool   // sets State.Released
	// OnlyThrough keeps the state's version. Otherwise a slow order would always find it changed.
	OnlyThrough bool `json:",omitempty"`
	// Step, unless it is 0, begins a term of this cluster. All partitions get a leader epoch that
	// is so far above any in this cluster, and above State.Epoch.
	Step kafka.LeaderEpoch
	// Renew gives all partitions their next leader epoch, and Resigned only these.
	Renew    bool
	Resigned []Report
	// These replace their lists, unless they are nil.
	Receipt, Rewinds, Reached []pair.Fork
	Catalog                   *describe.Catalog // to be copied
	Cut                       *Cutting          `json:",omitempty"`
	Deletions                 []pair.Held       `json:",omitzero"`
	KeptCuts                  []cut.Kept        `json:",omitzero"`
	Incomplete                *Incomplete       `json:",omitempty"`
	// Revivals has the plans for the kept topics in Catalog.
	Revivals []Revival `json:",omitempty"`
	// Factor, unless it is 0, is the number of replicas of the topics that Catalog creates.
	Factor int `json:",omitempty"`
	// Restore comes alone, and has a command of a restore.
	Restore *Command `json:",omitempty"`
}

// Lists returns the argument of pair.State.WriteValues.
func (c *Command) Lists() map[pair.List]any {
	lists := pair.Values(map[pair.List][]pair.Fork{pair.Receipt: c.Receipt, pair.Rewinds: c.Rewinds, Reached: c.Reached})
	if c.Cut != nil {
		lists[pair.Cut] = c.Cut
	} else if c.State.Role == pair.Standby {
		lists[pair.Cut] = nil
	}
	setList(lists, pair.Deletions, c.Deletions)
	setList(lists, pair.KeptCuts, c.KeptCuts)
	hasCopies := c.State.Role == pair.Standby || c.State.Role == pair.Promoting
	if !hasCopies || c.Incomplete != nil && c.Incomplete.empty() {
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

// ErrUnsupported indicates that a node has ignored a Query or a Command.
var ErrUnsupported = errors.New("it doesn't run Highwater")

// Alive is the error of a broker that runs, so its cluster may take writes.
type Alive struct{ Err error }

func (a Alive) Error() string { return a.Err.Error() }
func (a Alive) Unwrap() error { return a.Err }

// MayRun reports whether an error is no sign of a lost cluster.
func MayRun(err error) bool {
	return errors.Is(err, describe.ErrDenied) || errors.Is(err, ErrUnsupported) || errors.As(err, new(Alive))
}

// Request returns the request that carries the query.
func (q Query) Request() kmsg.Request {
	req := kmsg.NewPtrDescribeClusterRequest()
	extension.StandbyQuery.SetJSON(&req.UnknownTags, q)
	extension.RestoreBatches.Set(&req.UnknownTags, q.Restore.Appends)
	return req
}

// AnswerOf returns the answer in the response to a Query.
func AnswerOf(resp kmsg.Response, err error) (*Answer, error) {
	a := new(Answer)
	switch {
	case err != nil:
		return nil, err
	case !extension.StandbyQuery.GetJSON(&resp.(*kmsg.DescribeClusterResponse).UnknownTags, a):
		return nil, ErrUnsupported
	case a.Denied:
		return nil, fmt.Errorf("%w: %s", describe.ErrDenied, a.Error)
	case a.Error != "":
		return nil, Alive{errors.New(a.Error)}
	}
	return a, nil
}

// Outcome is the response to a Command.
type Outcome struct {
	State pair.State
	Error string
	// Sender is set in the outcome of a Command.Restore.
	Sender *Login `json:",omitempty"`
}

// ErrChanged refuses a Command that was decided on an older state.
var ErrChanged = errors.New("the state of the pair has just changed")
