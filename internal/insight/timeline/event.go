package timeline

import (
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Event is one change, or the same change of several partitions. Its texts may be users' text.
type Event struct {
	Time   time.Time `json:"time"`
	Action Action    `json:"action"`
	Kind   Kind      `json:"kind,omitempty"` // of Name; empty if the event is only about Partitions
	Name   string    `json:"name,omitempty"`
	Key    string    `json:"key,omitempty"` // what Old and New are values of
	Old    string    `json:"old,omitempty"`
	New    string    `json:"new,omitempty"`
	Detail string    `json:"detail,omitempty"`
	// Count is the number of partitions, and Partitions has the first few.
	Count      int         `json:"count,omitempty"`
	Partitions []Partition `json:"partitions,omitempty"`
	Author     Author      `json:"author,omitzero"`
	// ByCluster means that no user has asked for it; Author is then zero, or a broker. Without
	// both, the user is unknown: only the controller that wrote the change knows, while it runs.
	ByCluster bool `json:"byCluster,omitempty"`
	// LoggedBy is that controller, whose log has the user. It is nil if that isn't known either.
	LoggedBy *kafka.BrokerID `json:"loggedBy,omitempty"`
	// Origin is set if several nodes know the event.
	Origin Origin `json:"origin,omitzero"`
}

// Partition is the change of one partition.
type Partition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Old       string `json:"old,omitempty"`
	New       string `json:"new,omitempty"`
}

// Author is the client that asked for a change. It is zero if there is none, or it is unknown.
type Author struct {
	Principal string `json:"principal"`
	Address   string `json:"address"` // without a port, because an Envelope has none
	ClientID  string `json:"clientId"`
	API       string `json:"api"`
}

// Origin is a position in the metadata log. For an event, it is the start of its batch. The
// election of a controller has its epoch and kafka.NoOffset.
type Origin struct {
	Epoch  kafka.LeaderEpoch `json:"epoch"`
	Offset kafka.Offset      `json:"offset"`
}

func (o Origin) after(p Origin) bool {
	return o.Epoch > p.Epoch || (o.Epoch == p.Epoch && o.Offset > p.Offset)
}

// These stand for a value that is absent, and for one that must not be shown.
const (
	None   = "(none)"
	Hidden = "[hidden]"
)

// Kind is a kind of resource.
type Kind string

// The kinds.
const (
	Topic         Kind = "topic"
	Group         Kind = "group"
	Broker        Kind = "broker"
	Controller    Kind = "controller"
	Node          Kind = "node"
	Cluster       Kind = "cluster"
	ClientMetrics Kind = "clientMetrics"
	User          Kind = "user"
	Entity        Kind = "entity" // of a quota
	Token         Kind = "token"
	Feature       Kind = "feature"
	Producer      Kind = "producer"
)

// Action says what has happened. docs/reference/logs.md describes each.
type Action string

// The actions that come from the metadata log.
const (
	CreateTopic        Action = "create-topic"
	UndeleteTopic      Action = "undelete-topic"
	DeleteTopic        Action = "delete-topic"
	AddPartitions      Action = "add-partitions"
	AlterConfig        Action = "alter-config"
	CreateACL          Action = "create-acl"
	DeleteACL          Action = "delete-acl"
	AlterQuota         Action = "alter-quota"
	AlterCredential    Action = "alter-credential"
	AlterToken         Action = "alter-token"
	AlterFeature       Action = "alter-feature"
	Reassign           Action = "reassign"
	CancelReassignment Action = "cancel-reassignment"
	FinishReassignment Action = "finish-reassignment"
	ElectLeader        Action = "elect-leader"
	ElectUnclean       Action = "elect-unclean-leader"
	LoseLeader         Action = "lose-leader"
	Register           Action = "register"
	Unregister         Action = "unregister"
	Fence              Action = "fence"
	Unfence            Action = "unfence"
	ShutDown           Action = "shut-down"
	AlterLogDirs       Action = "alter-log-dirs"
)

// The actions that a node records itself.
const (
	ElectController  Action = "elect-controller"
	AddVoter         Action = "add-voter"
	RemoveVoter      Action = "remove-voter"
	PurgeTopic       Action = "purge-topic"
	AlterLogLevel    Action = "alter-log-level"
	MoveReplica      Action = "move-replica"
	DeleteRecords    Action = "delete-records"
	DeleteGroup      Action = "delete-group"
	DeleteOffsets    Action = "delete-offsets"
	ResetOffsets     Action = "reset-offsets"
	AbortTransaction Action = "abort-transaction"
	SkipLost         Action = "skip-lost"
	AcceptLoss       Action = "accept-loss"
	AcknowledgeLoss  Action = "acknowledge-loss"
	ReviveDir        Action = "revive-dir"
	ResumeTiered     Action = "resume-tiered"
	OrderStandby     Action = "order-standby"
	Restore          Action = "restore"
)

// Limits of an event. maxText is below the length that audit.Quoted keeps.
const (
	maxText       = 480
	maxPartitions = 10
)

// OfPartition returns the event for a change of one partition.
func OfPartition(a Action, topic string, partition int32, was, is string) Event {
	return Event{Action: a, Count: 1, Partitions: []Partition{{topic, partition, was, is}}}
}

// Of returns the event with a resource.
func (e Event) Of(kind Kind, name string) Event {
	e.Kind, e.Name = kind, name
	return e
}

// Bounded returns a copy with short texts. It shares no memory with a request or a record.
func (e Event) Bounded() Event {
	e.Partitions = slices.Clone(e.Partitions)
	e.eachText(func(s *string) {
		if len(*s) > maxText {
			*s = strings.ToValidUTF8((*s)[:maxText], "") + "…"
		} else {
			*s = strings.Clone(*s)
		}
	})
	return e
}

func (e *Event) eachText(f func(*string)) {
	for _, s := range [...]*string{&e.Name, &e.Key, &e.Old, &e.New, &e.Detail, &e.Author.Principal, &e.Author.Address, &e.Author.ClientID} {
		f(s)
	}
	for i := range e.Partitions {
		p := &e.Partitions[i]
		f(&p.Topic)
		f(&p.Old)
		f(&p.New)
	}
}

// sumWindow is the time within which changes of partitions count as one. It is a guess.
const sumWindow = 5 * time.Second

// Sum joins the events that only differ in their partitions, and are close in time. Nothing is
// joined across an event without partitions, because that one may be the cause of what follows.
func Sum(events []Event) (sums []Event) {
	type class struct {
		action    Action
		name      string
		author    Author
		byCluster bool
	}
	open, barrier := map[class]int{}, 0
	for _, e := range events {
		c := class{e.Action, e.Name, e.Author, e.ByCluster}
		switch i, ok := open[c]; {
		case e.Count == 0:
			sums = append(sums, e)
			barrier = len(sums)
		case ok && i >= barrier && e.Time.Sub(sums[i].Time) <= sumWindow:
			sums[i].add(e.Count, e.Partitions...)
		default:
			open[c] = len(sums)
			e.Partitions = slices.Clip(e.Partitions)
			sums = append(sums, e)
		}
	}
	return sums
}

func (e *Event) add(count int, partitions ...Partition) {
	e.Count += count
	free := max(maxPartitions-len(e.Partitions), 0)
	e.Partitions = append(e.Partitions, partitions[:min(free, len(partitions))]...)
}
