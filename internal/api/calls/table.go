package calls

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/insight/charts"
	"github.com/highwater/highwater/internal/insight/isrchanges"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/log/loss"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/topicrules"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/standby"
	"github.com/highwater/highwater/internal/zookeeper/migration"
)

// The permissions of the table.
var (
	describes     = Permission{Operation: kmsg.ACLOperationDescribe}
	alter         = Permission{Operation: kmsg.ACLOperationAlter}
	clusterAction = Permission{Operation: kmsg.ACLOperationClusterAction}
	filtered      = Permission{Operation: kmsg.ACLOperationDescribe, Filtered: true}
)

// The limits of queries, in bytes.
const (
	smallQuery = 4 << 10   // leaves space for the fields of later releases
	namesQuery = 256 << 10 // a few names of the largest size fit, even if JSON escapes them
)

// Calls that read a node's knowledge.
var (
	// Refusals is highwater clients --refused. It shares its tag with Clients.
	Refusals = add(Call[activity.Query, activity.RefusalReports]{
		Row:     Row{Name: "Refusals", carrier: describeCluster, tag: 18620, Broker: filtered, Controller: clusterAction, MaxQuery: namesQuery},
		selects: func(q activity.Query) bool { return q.Refused },
		failure: func(a activity.RefusalReports) error { return unsupportedIf(len(a.Nodes) == 0) },
	})
	Clients = add(Call[activity.Query, activity.Report]{
		Row: Row{Name: "Clients", carrier: describeCluster, tag: 18620, Broker: describes, MaxQuery: namesQuery},
	})
	// History has the answer nil from a broker without a console.
	History = add(Call[charts.Query, *charts.Report]{
		Row:   Row{Name: "History", carrier: describeCluster, tag: 18660, Broker: filtered, MaxQuery: 64 << 10},
		valid: func(q charts.Query) bool { return q.Valid() },
	})
	// Timeline has the node's own report first.
	Timeline = add(Call[timeline.Query, []timeline.Report]{
		Row:     Row{Name: "Timeline", carrier: describeCluster, tag: 18640, Broker: filtered, Controller: clusterAction, MaxQuery: smallQuery},
		failure: func(a []timeline.Report) error { return unsupportedIf(len(a) == 0) },
	})
	// RefusedStores has paths in its answer, so it needs the same permission as DescribeLogDirs.
	RefusedStores = add(Call[extension.StoresQuery, []extension.RefusedStore]{
		Row: Row{Name: "RefusedStores", carrier: describeCluster, tag: 18690, Broker: describes, Controller: clusterAction, MaxQuery: smallQuery},
	})
	// ISRChanges and MigrationStatus come with the carrier's usual response, which lists the nodes.
	ISRChanges = add(Call[isrchanges.Query, isrchanges.Page]{
		Row: Row{Name: "ISRChanges", carrier: describeCluster, tag: 18650, Broker: filtered, MaxQuery: smallQuery},
	})
	MigrationStatus = add(Call[None, migration.Status]{
		Row: Row{Name: "MigrationStatus", carrier: describeControllers, tag: 18519, Controller: alter},
	})
	GroupLag = add(Call[lag.Query, lag.Report]{
		Row: Row{Name: "GroupLag", carrier: listGroups, tag: 18630, Broker: filtered, MaxQuery: 128 << 10},
	})
	LagFacts = add(Call[*lag.Question, *lag.Answer]{
		Row:     Row{Name: "LagFacts", carrier: listGroups, tag: 18631, Broker: clusterAction.quietly(), MaxQuery: lag.MaxQuestionBytes},
		valid:   func(q *lag.Question) bool { return q != nil },
		failure: func(a *lag.Answer) error { return unsupportedIf(a == nil) },
	})
)

// Calls about a broker's replicas and directories.
var (
	// SkipLost has the query's partition in its response.
	SkipLost = add(Call[repair.Skip, Code]{
		Row: Row{Name: "SkipLost", carrier: alterLogDirs, tag: 18519, Broker: alter, MaxQuery: namesQuery},
		subject: func(q repair.Skip) kafka.TopicPartition {
			return kafka.TopicPartition{Topic: q.Topic, Partition: q.Partition}
		},
	})
	// ReviveDir leaves the failure of an attempt in its answer.
	ReviveDir = add(Call[repair.Revive, repair.Revival]{
		Row:     Row{Name: "ReviveDir", carrier: alterLogDirs, tag: 18583, Broker: alter, MaxQuery: namesQuery},
		refusal: func(err error) repair.Revival { return repair.Revival{Error: textOf(err)} },
		failure: func(a repair.Revival) error { return denialIf(a.Error == deniedText) },
	})
	// KeptTopics is quiet, because the console asks for every user.
	KeptTopics = add(Call[undelete.Query, undelete.Report]{
		Row:     Row{Name: "KeptTopics", carrier: alterLogDirs, tag: 18584, Broker: alter.quietly(), MaxQuery: namesQuery},
		refusal: func(err error) undelete.Report { return undelete.Report{Denied: errors.Is(err, ErrDenied)} },
		failure: func(a undelete.Report) error { return denialIf(a.Denied) },
	})
	// AcceptLoss answers with the losses that took effect.
	AcceptLoss = add(Call[[]repair.AcceptedLoss, []repair.AcceptedLoss]{
		Row:     Row{Name: "AcceptLoss", carrier: alterLogDirs, tag: 18585, Broker: alter, MaxQuery: repair.MaxAcceptedLossBytes},
		refusal: func(error) []repair.AcceptedLoss { return nil },
	})
	ResumeTiered = add(Call[tieredmsg.Resume, tieredmsg.Resumption]{
		Row:     Row{Name: "ResumeTiered", carrier: alterLogDirs, tag: 18586, Broker: alter, MaxQuery: smallQuery},
		refusal: func(err error) tieredmsg.Resumption { return tieredmsg.Resumption{Error: textOf(err)} },
		failure: func(a tieredmsg.Resumption) error { return errorOf(a.Error) },
	})
	SkipRemote = add(Call[tieredmsg.Skip, tieredmsg.Loss]{
		Row:     Row{Name: "SkipRemote", carrier: alterLogDirs, tag: 18587, Broker: alter},
		refusal: func(err error) tieredmsg.Loss { return tieredmsg.Loss{Error: textOf(err)} },
		failure: func(a tieredmsg.Loss) error { return errorOf(a.Error) },
	})
	AcknowledgeLoss = add(Call[loss.Acknowledgement, loss.Acknowledgement]{
		Row:     Row{Name: "AcknowledgeLoss", carrier: alterLogDirs, tag: 18670, Broker: alter, MaxQuery: loss.MaxAcknowledgementBytes},
		refusal: func(err error) loss.Acknowledgement { return loss.Acknowledgement{Error: textOf(err)} },
		failure: func(a loss.Acknowledgement) error { return errorOf(a.Error) },
	})
)

// Calls that the active controller decides. They need the permission of their carrier. Any broker
// forwards the first three.
var (
	TopicRules = add(Call[None, topicrules.Rules]{
		Row: Row{Name: "TopicRules", carrier: listReassignments, tag: 18519, Controller: describes},
	})
	Undelete = add(Call[undelete.Command, Done]{
		Row: Row{Name: "Undelete", carrier: alterReassignments, tag: 18584, Controller: alter},
	})
	AdoptTiered = add(Call[safeguard.Adoption, Done]{
		Row: Row{Name: "AdoptTiered", carrier: alterReassignments, tag: 18587, Controller: alter},
	})
	// KeptOutcome seems to succeed on Kafka, which saves nothing; see undelete.Topic.Unmixed.
	KeptOutcome = add(Call[undelete.Ending, Code]{
		Row: Row{Name: "KeptOutcome", carrier: alterPartition, tag: 18584, Controller: clusterAction},
	})
	// StandbyCommand leaves the failure of a command in its answer, beside the current state.
	StandbyCommand = add(Call[standby.Command, standby.Outcome]{
		Row: Row{Name: "StandbyCommand", carrier: alterPartition, tag: 18610, Controller: clusterAction},
	})
)

// Standby has all queries about a pair of clusters or a restore. Some kinds need less than its
// row says; see standbyNeeds.
var Standby = add(Call[standby.Query, *standby.Answer]{
	Row:     Row{Name: "Standby", carrier: describeCluster, tag: 18610, Broker: clusterAction, MaxQuery: maxLogsQuery},
	needs:   standbyNeeds,
	valid:   func(q standby.Query) bool { return len(q.Order.SourceAddresses)+len(q.Order.OwnAddresses) <= 100 },
	payload: &payload[standby.Query]{extension.RestoreBatches, func(q *standby.Query) *[]byte { return &q.Restore.Appends }},
	refusal: standbyRefusal,
	failure: standbyFailure,
})

// All has the calls of the table.
var All []Any

// Any is a Call of any types.
type Any interface{ Describe() *Row }

func add[Q, A any](c Call[Q, A]) *Call[Q, A] {
	c.Field = extension.CallField(c.carrier.name, c.tag)
	All = append(All, &c)
	return &c
}
