package migration

import (
	"fmt"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// Step says how far a migration has come.
type Step string

// The steps.
const (
	None        Step = "none"    // the cluster has never used ZooKeeper
	Waiting     Step = "waiting" // before the copy; ZooKeeper is in charge
	Copying     Step = "copying"
	Syncing     Step = "syncing" // after the copy, while ZooKeeper may be behind the log
	DualWrite   Step = "dual-write"
	RollingBack Step = "rolling-back"
	RolledBack  Step = "rolled-back" // ZooKeeper is in charge again, and the log is outdated
	Done        Step = "done"
)

// Steps lists all steps.
var Steps = []Step{None, Waiting, Copying, Syncing, DualWrite, RollingBack, RolledBack, Done}

// Reason is the kind of a Wait. It is a label in the metrics.
type Reason string

// The reasons.
const (
	ForZooKeeper    Reason = "zookeeper"          // it is out of reach, or refuses
	ForZnode        Reason = "znode"              // a node can't be copied or written
	ForOtherQuorum  Reason = "other-controller"   // it has claimed the cluster
	ForController   Reason = "controller-setting" // a voter lacks the migration's setting
	ForRegistration Reason = "broker-setting"     // a broker runs, but is not registered
	ForBroker       Reason = "broker-down"
	ForAnswer       Reason = "broker-requests" // a broker doesn't accept the controller's requests
	ForMode         Reason = "broker-mode"     // a broker must be restarted in the other mode
	Outdated        Reason = "outdated"        // ZooKeeper has changes that the log lacks
)

// Wait is something that the migration waits for.
type Wait struct {
	Reason Reason         `json:"reason"`
	Node   kafka.BrokerID `json:"node"` // -1 if it concerns no node
	Text   string         `json:"text"`
}

func waitFor(reason Reason, node kafka.BrokerID, format string, args ...any) Wait {
	return Wait{reason, node, fmt.Sprintf(format, args...)}
}

// Status is one controller's view of the migration.
type Status struct {
	Step       Step           `json:"step"`
	Controller kafka.BrokerID `json:"controller"` // the one that answers
	// Active is set for the active controller. A standby knows only what the log says.
	Active          bool   `json:"active"`
	MetadataVersion string `json:"metadataVersion"`
	// The registered brokers of each mode. Fenced has those of both that don't serve.
	ZkBrokers    []kafka.BrokerID `json:"zkBrokers"`
	KRaftBrokers []kafka.BrokerID `json:"kraftBrokers"`
	Fenced       []kafka.BrokerID `json:"fenced"`
	// Lag is the number of committed records that ZooKeeper may lack.
	Lag     int64  `json:"lag"`
	Waiting []Wait `json:"waiting"`
	Next    string `json:"next"` // what the operator does now
}

const flag = "zookeeper.metadata.migration.enable=true"

// Describe returns the Status of a controller without a Driver: a standby, or one that lacks the
// setting.
func Describe(image *metadata.Image, id kafka.BrokerID, active bool) Status {
	s := describe(image, id)
	s.Active = active
	if active && (s.Step == Waiting || s.Step == Syncing) {
		s.Waiting = append(s.Waiting, waitFor(ForController, id, "The active controller %d lacks %s, so it serves neither ZooKeeper nor the brokers "+
			"in ZooKeeper mode. If the cluster has gone back to ZooKeeper, stop the controllers and empty their directories. Otherwise restart it with "+
			"that setting. It completes the migration by itself once all registered brokers are in KRaft mode; remove one that is gone for good "+
			"with kafka-cluster unregister.", id, flag))
	}
	return s.withNext()
}

func describe(image *metadata.Image, id kafka.BrokerID) Status {
	steps := map[metadata.ZkMigration]Step{metadata.NoMigration: None, metadata.PreMigration: Waiting, metadata.Migrating: Syncing, metadata.PostMigration: Done}
	s := Status{Step: steps[image.ZkMigration()], Controller: id, Waiting: []Wait{},
		ZkBrokers: []kafka.BrokerID{}, KRaftBrokers: []kafka.BrokerID{}, Fenced: []kafka.BrokerID{}}
	if v := image.MetadataVersion(); v != 0 {
		s.MetadataVersion = v.String()
	}
	for b := range image.Brokers() {
		if b.MigratingZk {
			s.ZkBrokers = append(s.ZkBrokers, b.ID)
		} else {
			s.KRaftBrokers = append(s.KRaftBrokers, b.ID)
		}
		if b.Fenced {
			s.Fenced = append(s.Fenced, b.ID)
		}
	}
	return s
}

func (s Status) withNext() Status {
	switch {
	case s.Step == None:
		s.Next = "Nothing: this quorum was not formatted and first started with " + flag + "."
	case s.Step == Done:
		s.Next = "Nothing: the migration is complete, and there is no way back. Remove the zookeeper settings from all controllers, and stop ZooKeeper."
	case s.Step == RolledBack:
		s.Next = "Run highwater migrate rollback. It lists the brokers to restart. Then stop the controllers, and empty their directories."
	case len(s.Waiting) > 0:
		s.Next = "Fix what the migration waits for, one node at a time. It goes on by itself."
	case s.Step != DualWrite:
		s.Next = "Wait."
	case len(s.ZkBrokers) > 0:
		s.Next = fmt.Sprintf("Run highwater migrate verify. Then restart the brokers %s in KRaft mode, one at a time: set process.roles=broker, rename broker.id to node.id, and remove "+
			"inter.broker.protocol.version, password.encoder.* and the zookeeper settings. Replace AclAuthorizer with org.apache.kafka.metadata.authorizer.StandardAuthorizer.",
			strings.ReplaceAll(strings.Trim(fmt.Sprint(s.ZkBrokers), "[]"), " ", ", "))
	default:
		s.Next = "Run highwater migrate verify. Then restart the controllers without the zookeeper settings and password.encoder.*, one at a time. That ends the way back."
	}
	return s
}
