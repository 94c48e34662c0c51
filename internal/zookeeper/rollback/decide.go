package rollback

import (
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// Facts is what the command knows before it decides.
type Facts struct {
	Options
	Control     zktree.Control
	Controllers []Controller
	Active      *migration.Status // of the active controller, or nil
	ClusterID   string            // as that one reports it, or ""
	Image       *metadata.Image   // of the local metadata log, or nil
	Unreadable  error             // why that log can't be read
}

// Options come from the command line and from the controller's file.
type Options struct {
	Stopped    bool // the operator says that all controllers are stopped
	Force      bool
	Unattended bool // nobody will read a question

	Path       string // of the file
	LogDir     string
	Connect    string // zookeeper.connect
	Authorizes bool
	QuorumKey  string // the key that names the controllers
}

// Controller is the result of asking at one address.
type Controller struct {
	Presence Presence
	Line     string // for the operator
}

// Presence says how sure it is that a controller runs.
type Presence int8

// The presences, in ascending order.
const (
	Refuses Presence = iota // only this shows that it is stopped
	Unreachable
	Accepts // a connection, but has sent no response
	Responds
)

// Probe gathers the facts that take time, and that only the way with stopped controllers needs.
type Probe interface {
	// Later reads again, once an active controller would have set /migration.
	Later() (zktree.Control, error)
	// CheckLocalCluster returns an error if LogDir is formatted for another cluster.
	CheckLocalCluster(zktree.Control) error
	Contents(patterns []string) (*zktree.Contents, *zktree.Passwords, error)
}

// Step is what to do before the wait for the brokers. The zero value does nothing.
type Step struct {
	Note   string   // also comes with a refusal
	Silent []string // the lines under SilentHeading
	Change string   // the operator must confirm it, unless it is ""

	Request bool       // commit the result of Request, until the cluster is Released
	Release []znode.Op // commit these; after a conflict, the outcome is Conflict
}

// SilentHeading warns of controllers that are not known to be stopped.
const SilentHeading = "Controllers may still run behind these addresses, and have changes that ZooKeeper lacks:"

// Done reports whether the migration is past its last step. It needs neither Control nor ZooKeeper,
// which may be gone by then.
func (f *Facts) Done() bool {
	inLog := f.Image != nil && f.Image.ZkMigration() == metadata.PostMigration
	return inLog || (f.Active != nil && f.Active.Step == migration.Done)
}

// Decide returns the next step. A refusal is an *Outcome.
func (f *Facts) Decide(probe Probe) (Step, error) {
	switch running := f.lines(Accepts, Responds) != nil; {
	case f.Done():
		return Step{}, TooLate
	case f.Stopped && f.Unreadable != nil && !f.Force:
		// An active controller knows more than the local log, so only this way needs that.
		return Step{}, fmt.Errorf("%w; use another controller's directory, or --force to go on without a comparison", f.Unreadable)
	case f.Stopped:
		return f.releaseAlone(probe)
	case f.Active != nil:
		return f.askForRelease()
	case running || !Released(f.Control):
		return Step{}, &Outcome{Text: "No active controller answers.", Details: f.lines(Refuses, Responds), Controllers: Start,
			Next: "Start a majority of the controllers, and run this command again. If that is impossible, stop them all and add --controllers-stopped."}
	}
	return Step{}, nil
}

// lines describes the controllers within a range of presences.
func (f *Facts) lines(least, most Presence) (lines []string) {
	for _, c := range f.Controllers {
		if least <= c.Presence && c.Presence <= most {
			lines = append(lines, c.Line)
		}
	}
	return lines
}

// Released reports whether ZooKeeper has no trace of the migration.
func Released(control zktree.Control) bool {
	return !control.Controller.KRaft() && !control.Migration.Exists
}

// askForRelease asks the active controller to give the cluster back.
func (f *Facts) askForRelease() (step Step, _ error) {
	s, control := f.Active, f.Control
	switch id := f.ClusterID; {
	case s.Step == migration.None || s.Step == migration.Waiting || s.Step == migration.Copying:
		return step, &Outcome{Text: fmt.Sprintf("The controllers have no copy of ZooKeeper yet (step %s), and would go on with the migration.", s.Step),
			Next: "Stop all controllers. Then run this command again with --controllers-stopped.", Controllers: Stop}
	case id != "" && id != control.ClusterID:
		return step, fmt.Errorf("the controllers belong to the cluster %s, but ZooKeeper has the cluster %s; correct zookeeper.connect in %s", id, control.ClusterID, f.Path)
	case Released(control):
		// Somebody may have deleted the claim by hand.
		left := slices.DeleteFunc(slices.Clone(s.KRaftBrokers), func(id kafka.BrokerID) bool { return control.Runs(id) || slices.Contains(s.Fenced, id) })
		if len(left) == 0 || f.Force {
			return step, nil
		}
		return step, &Outcome{Text: "ZooKeeper has the cluster back, but some brokers are still in KRaft mode: " + named(left) + ".",
			Next: "Restart them with their files from before the migration. " + again + " If one is down for good, --force leaves it out."}
	case slices.ContainsFunc(s.Waiting, func(w migration.Wait) bool {
		return w.Reason == migration.ForController || w.Reason == migration.ForOtherQuorum
	}):
		return step, &Outcome{Text: "The active controller cannot hand the cluster over.", Details: Texts(s.Waiting), Next: "Fix that. " + again}
	}
	// A broker that is down can just as well start in plain ZooKeeper mode afterwards.
	inKRaft := slices.DeleteFunc(slices.Clone(s.KRaftBrokers), func(id kafka.BrokerID) bool { return f.Force && slices.Contains(s.Fenced, id) })
	if len(inKRaft) > 0 && s.Step != migration.RolledBack {
		return step, f.toMigrationMode(inKRaft, s.MetadataVersion, "Restart these brokers one at a time, and wait until each is in sync. "+again+
			" If one is down for good, --force leaves it out.")
	}
	step.Request = true
	if !control.Migration.Rollback {
		step.Change = fmt.Sprintf("Controller %d will refuse further changes, bring ZooKeeper up to date, and hand the cluster %s over to a broker.",
			s.Controller, control.ClusterID)
	}
	return step, nil
}

// Request returns the transaction that asks for the way back, or nil if it is not due. It takes two
// consecutive reads, because a read is no snapshot: it may have the epoch of a new claim, and
// /controller from before.
func Request(before, now zktree.Control) []znode.Op {
	if now.Migration.Rollback || now.Epoch != before.Epoch {
		return nil
	}
	return now.RequestRollback()
}

// NotHandedOver is the outcome if the time is up before the controllers have obeyed a Request.
func NotHandedOver(s migration.Status) *Outcome {
	return &Outcome{Text: fmt.Sprintf("The controllers have not handed the cluster over yet (step %s).", s.Step), Details: Texts(s.Waiting),
		Next: "Fix what they wait for. " + again + " If that is impossible, stop them all and add --controllers-stopped."}
}

// toMigrationMode returns the step back for brokers in KRaft mode.
func (f *Facts) toMigrationMode(brokers []kafka.BrokerID, version, next string) *Outcome {
	o := &Outcome{Text: "Brokers in KRaft mode go back to migration mode first: " + named(brokers) + ".", Next: next,
		Details: []string{"Each also needs the zookeeper and password.encoder settings that it had before. It keeps its settings for the controllers."}}
	for _, id := range brokers {
		set := []string{fmt.Sprint("broker.id=", id), MigrationKey + "=true", "zookeeper.connect=" + f.Connect, "inter.broker.protocol.version=" + version}
		if f.Authorizes {
			set = append(set, "authorizer.class.name="+ACLAuthorizer)
		}
		o.Restarts = append(o.Restarts, Restart{Broker: id, Remove: []string{"process.roles", "node.id"}, Set: set})
	}
	return o
}
