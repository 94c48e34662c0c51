package migrate

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/transport/peer"
	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

const aboutRollback = `Takes the next step back to ZooKeeper, and says which broker to restart with which settings. Repeat it until it ends with status 0.

  highwater migrate rollback controller.properties

Leave the controllers running until it says otherwise: the active one brings ZooKeeper up to date before it hands the cluster over.
There is no way back once the migration is done.
Exit status: 0 if a broker is the controller and all brokers follow it, 1 if you have to do something first, 2 for an error.
`

// rollback is one run of the command. It keeps nothing between runs, so it may be interrupted at
// any point.
type rollback struct {
	*command
	yes, stopped, force *tool.Option
	deadline            time.Time
	addresses           []peer.Endpoint // of the controllers
}

// outcome is the result of rollback. As an error, it says what the operator has to do first.
type outcome struct {
	RolledBack bool      `json:"rolledBack"`
	Text       string    `json:"text"`
	Details    []string  `json:"details,omitempty"`
	Restarts   []restart `json:"restarts,omitempty"` // in order
	Next       string    `json:"next"`
}

func (o *outcome) Error() string { return o.Text }

// restart is a change of a broker's file.
type restart struct {
	Broker kafka.BrokerID `json:"broker"`
	Remove []string       `json:"remove"`
	Set    []string       `json:"set,omitempty"`
}

const again = "Then run this command again."

func rollBack(c *command) (err error) {
	r := &rollback{command: c}
	r.yes = c.Flag("yes", "Don't ask before changing ZooKeeper.")
	r.stopped = c.Flag("controllers-stopped", "All controllers are stopped, and stay so. The tool then removes their claim from ZooKeeper itself.")
	r.force = c.Flag("force", "Go on although ZooKeeper lacks changes, or brokers are missing. Those changes are lost.")
	timeout := c.Value("timeout", "duration", "How long to wait for the controllers and the brokers. (default: 1m)")
	c.addCommandConfig()
	if err := c.parse(aboutRollback); err != nil {
		return err
	}
	if r.deadline, err = c.deadline(timeout, time.Minute); err != nil {
		return err
	}
	if err := c.load(); err != nil {
		return err
	}
	o, err := r.run()
	if err != nil && !errors.As(err, &o) {
		return err
	}
	c.say("%s", o.Text)
	for _, line := range o.Details {
		c.say("  %s", line)
	}
	for _, b := range o.Restarts {
		c.say("Restart broker %d:", b.Broker)
		for _, key := range b.Remove {
			c.say("  remove %s", key)
		}
		for _, line := range b.Set {
			c.say("  set    %s", line)
		}
	}
	c.say("Next: %s", o.Next)
	return c.conclude(o, o.RolledBack)
}

var tooLate = &outcome{Text: "There is no way back: the migration is done, and ZooKeeper is no longer kept up to date.", Next: "Nothing. The cluster stays with KRaft."}

func (r *rollback) run() (*outcome, error) {
	// An active controller knows more than the local log, so only the other way needs that.
	image, unreadable := r.localImage()
	if image != nil && image.ZkMigration() == metadata.PostMigration {
		return nil, tooLate
	}
	if err := r.openControllers(); err != nil {
		return nil, err
	}
	r.addresses = r.quorumAddresses()
	q := r.askControllers(&r.addresses)
	if q.status().Step == migration.Done {
		return nil, tooLate
	}
	if err := errors.Join(r.openZooKeeper(), r.openBrokers()); err != nil {
		return nil, err
	}
	control, err := r.readControl()
	running := slices.ContainsFunc(q, func(a answer) bool { return !a.unreachable() })
	switch {
	case err != nil:
	case r.Has(r.stopped) && unreadable != nil && !r.Has(r.force):
		err = fmt.Errorf("%w; use another controller's directory, or --force to go on without a comparison", unreadable)
	case r.Has(r.stopped):
		err = r.releaseAlone(q, control, image)
	case q.best() != nil:
		err = r.askForRelease(q.best(), control)
	case running || !released(control):
		err = &outcome{Text: "No active controller answers.", Details: q.lines(),
			Next: "Start a majority of the controllers, and run this command again. If that is impossible, stop them all and add --controllers-stopped."}
	}
	if err != nil {
		return nil, err
	}
	return r.awaitBrokers()
}

// released reports whether ZooKeeper has no trace of the migration.
func released(control zktree.Control) bool {
	return !control.Controller.KRaft() && !control.Migration.Exists
}

// askForRelease makes the active controller give the cluster back.
func (r *rollback) askForRelease(active *answer, control zktree.Control) error {
	s := active.status
	switch id := active.response.ClusterID; {
	case s.Step == migration.None || s.Step == migration.Waiting || s.Step == migration.Copying:
		return &outcome{Text: fmt.Sprintf("The controllers have no copy of ZooKeeper yet (step %s), and would go on with the migration.", s.Step),
			Next: "Stop all controllers. Then run this command again with --controllers-stopped."}
	case id != "" && id != control.ClusterID:
		return fmt.Errorf("the controllers belong to the cluster %s, but ZooKeeper has the cluster %s; correct zookeeper.connect in %s", id, control.ClusterID, r.path)
	case released(control):
		// Somebody may have deleted the claim by hand.
		left := slices.DeleteFunc(slices.Clone(s.KRaftBrokers), func(id kafka.BrokerID) bool { return control.Runs(id) || slices.Contains(s.Fenced, id) })
		if len(left) == 0 || r.Has(r.force) {
			return nil
		}
		return &outcome{Text: "ZooKeeper has the cluster back, but some brokers are still in KRaft mode: " + named(left) + ".",
			Next: "Restart them with their files from before the migration. " + again + " If one is down for good, --force leaves it out."}
	case slices.ContainsFunc(s.Waiting, func(w migration.Wait) bool {
		return w.Reason == migration.ForController || w.Reason == migration.ForOtherQuorum
	}):
		return &outcome{Text: "The active controller cannot hand the cluster over.", Details: texts(s.Waiting), Next: "Fix that. " + again}
	}
	// A broker that is down can just as well start in plain ZooKeeper mode afterwards.
	inKRaft := slices.DeleteFunc(slices.Clone(s.KRaftBrokers), func(id kafka.BrokerID) bool { return r.Has(r.force) && slices.Contains(s.Fenced, id) })
	if len(inKRaft) > 0 && s.Step != migration.RolledBack {
		return r.toMigrationMode(inKRaft, s.MetadataVersion, "Restart these brokers one at a time, and wait until each is in sync. "+again+
			" If one is down for good, --force leaves it out.")
	}
	if !control.Migration.Rollback {
		if err := r.confirm(fmt.Sprintf("Controller %d will refuse further changes, bring ZooKeeper up to date, and hand the cluster %s over to a broker.",
			s.Controller, control.ClusterID)); err != nil {
			return err
		}
	}
	for {
		epochBefore := control.Epoch
		var err error
		if control, err = r.readControl(); err != nil || released(control) {
			return err
		}
		pause := pollInterval
		// A read is no snapshot. It may have the epoch of a new claim, and /controller from before.
		if !control.Migration.Rollback && control.Epoch == epochBefore {
			// The controller sets /migration after each change, so a conflict is normal.
			if err := r.request(control); errors.Is(err, znode.ErrConflict) {
				pause /= 50
			} else if err != nil {
				return err
			}
		}
		if !time.Now().Before(r.deadline) {
			s := r.askControllers(&r.addresses).status()
			return &outcome{Text: fmt.Sprintf("The controllers have not handed the cluster over yet (step %s).", s.Step), Details: texts(s.Waiting),
				Next: "Fix what they wait for. " + again + " If that is impossible, stop them all and add --controllers-stopped."}
		}
		if err := r.sleep(pause); err != nil {
			return err
		}
	}
}

// request writes the request for the way back, unless a controller must first check its claim.
func (r *rollback) request(control zktree.Control) error {
	ops := control.RequestRollback()
	if ops == nil {
		return nil
	}
	return r.zk.Commit(r.Env.Context, ops)
}

// toMigrationMode returns the step back for brokers in KRaft mode.
func (r *rollback) toMigrationMode(brokers []kafka.BrokerID, version, next string) *outcome {
	o := &outcome{Text: "Brokers in KRaft mode go back to migration mode first: " + named(brokers) + ".", Next: next,
		Details: []string{"Each also needs the zookeeper and password.encoder settings that it had before. It keeps its settings for the controllers."}}
	connect, _ := r.file.Static("zookeeper.connect")
	for _, id := range brokers {
		set := []string{fmt.Sprint("broker.id=", id), migrationKey + "=true", "zookeeper.connect=" + connect, "inter.broker.protocol.version=" + version}
		if r.file.AuthorizerClassName() != "" {
			set = append(set, "authorizer.class.name="+aclAuthorizer)
		}
		o.Restarts = append(o.Restarts, restart{Broker: id, Remove: []string{"process.roles", "node.id"}, Set: set})
	}
	return o
}

// releaseAlone removes the claim of controllers that are stopped.
func (r *rollback) releaseAlone(q quorum, control zktree.Control, image *metadata.Image) error {
	const stopThem = "Stop all controllers, or run this command without --controllers-stopped."
	silent := slices.DeleteFunc(slices.Clone(q), func(a answer) bool { return !a.unreachable() || errors.Is(a.err, syscall.ECONNREFUSED) })
	// --force gets past a proxy that accepts connections for a stopped controller.
	q = slices.DeleteFunc(q, func(a answer) bool { return a.unreachable() || (a.response == nil && r.Has(r.force)) })
	if len(q) > 0 {
		return &outcome{Text: "Not all controllers are stopped: these addresses accept connections.", Details: q.lines(), Next: stopThem}
	}
	if released(control) {
		return nil
	}
	if control.Controller.KRaft() {
		// An active controller sets /migration every second, also one that the file doesn't name.
		if err := r.sleep(3 * time.Second); err != nil {
			return err
		}
		if now, err := r.readControl(); err != nil {
			return err
		} else if now.Migration != control.Migration {
			return &outcome{Text: fmt.Sprintf("Controller %d still writes to ZooKeeper.", now.Controller.ID), Next: stopThem}
		}
		if err := r.checkNothingIsLost(control, image); err != nil {
			return err
		}
	}
	// Only a refused connection shows that a controller is stopped. The operator may know more.
	if len(silent) > 0 && control.Controller.KRaft() && !r.Has(r.force) {
		const unknown = "Controllers may still run behind these addresses, and have changes that ZooKeeper lacks:"
		if r.Has(r.yes) || r.Has(r.json) {
			return &outcome{Text: unknown, Details: silent.lines(), Next: "Make sure that they are stopped. Then run this command without --yes and --json, and answer its question."}
		}
		r.sayList(unknown, silent.lines())
	}
	nodes := zktree.MigrationPath
	if control.Controller.KRaft() {
		nodes = zktree.ControllerPath + " and " + nodes
	}
	if err := r.confirm(fmt.Sprintf("This deletes %s in the cluster %s. The controllers must not start again with their directories.", nodes, control.ClusterID)); err != nil {
		return err
	}
	err := r.zk.Commit(r.Env.Context, control.Release())
	if errors.Is(err, znode.ErrConflict) {
		return &outcome{Text: "Nothing was deleted.", Details: []string{err.Error()}, Next: "Make sure that all controllers are stopped. " + again}
	}
	return err
}

// checkNothingIsLost refuses if ZooKeeper lacks changes, or if its controller would lack brokers.
func (r *rollback) checkNothingIsLost(control zktree.Control, image *metadata.Image) error {
	if err := r.checkLocalCluster(control); err != nil || r.Has(r.force) {
		return err
	}
	const startThem = "Start the controllers, and run this command without --controllers-stopped."
	if image == nil || image.ZkMigration() != metadata.Migrating {
		if !control.Migration.Copied() {
			return nil
		}
		contents, _, err := r.readContents(zktree.AssignmentPatterns)
		if err != nil {
			return err
		}
		if missing := slices.DeleteFunc(slices.Sorted(maps.Keys(contents.Replicas())), control.Runs); len(missing) > 0 {
			return &outcome{Text: fmt.Sprintf("ZooKeeper has no session of %s: down, or in KRaft mode. The migration may even be done, and %s has no log that could tell.",
				named(missing), r.file.MetadataLogDir), Next: "Run this command on the machine of a controller. If all their logs are lost, use --force."}
		}
		r.say("%s has no copy of ZooKeeper, so the two sides cannot be compared.", r.file.MetadataLogDir)
		return nil
	}
	if inKRaft := absentBrokers(image, control); len(inKRaft) > 0 {
		return r.toMigrationMode(inKRaft, image.MetadataVersion().String(), "Start the controllers, restart these brokers one at a time, and run this command "+
			"without --controllers-stopped. If the controllers are lost, stop these brokers, use --force, and start them in plain ZooKeeper mode.")
	}
	lines, err := r.differences(image)
	if err != nil || len(lines) == 0 {
		return err
	}
	o := &outcome{Text: "ZooKeeper differs from the metadata log in " + r.file.MetadataLogDir + ":", Details: lines,
		Next: startThem + " They then bring ZooKeeper up to date. --force goes on with what ZooKeeper has."}
	if why := whyDifferent(image, control); why != "" {
		o.Details = append(o.Details, why)
	}
	return o
}

// confirm asks before a change. The time for the answer doesn't count for --timeout.
func (r *rollback) confirm(change string) error {
	r.say("%s", change)
	left := time.Until(r.deadline)
	if !r.Has(r.yes) && (r.Has(r.json) || !r.Env.Confirm()) {
		return &outcome{Text: "Nothing was changed.", Next: "Run this command again, and answer yes or add --yes."}
	}
	r.deadline = time.Now().Add(left)
	return nil
}

// awaitBrokers waits until the brokers may be restarted. One that is stopped while it still follows
// KRaft waits five minutes for a controller to let it go.
func (r *rollback) awaitBrokers() (*outcome, error) {
	for first := true; ; first = false {
		control, err := r.readControl()
		if err != nil {
			return nil, err
		}
		o, waiting := r.lookAtBrokers(control)
		switch {
		case len(waiting) == 0:
			return o, nil
		case !released(control):
			return nil, &outcome{Text: "A KRaft controller has claimed the cluster again.", Next: "Run this command again."}
		case !time.Now().Before(r.deadline):
			return nil, &outcome{Text: "The cluster is back with ZooKeeper, but the brokers are not ready for their restarts.", Details: waiting,
				Next: "Start the brokers that are down or hang in their start, without " + migrationKey + " and the controller.* settings. Leave the others running. " + again}
		case first:
			r.say("Waiting until all brokers follow ZooKeeper's controller.")
		}
		if err := r.sleep(pollInterval); err != nil {
			return nil, err
		}
	}
}

// lookAtBrokers returns the last steps, or else what they wait for.
func (r *rollback) lookAtBrokers(control zktree.Control) (o *outcome, waiting []string) {
	holder := control.Controller.ID
	if !control.Controller.Exists || !released(control) || !control.Runs(holder) {
		return nil, []string{"No broker is the controller."}
	}
	type state struct {
		migrates bool
		err      error
	}
	o = &outcome{RolledBack: true, Text: fmt.Sprintf("ZooKeeper is in charge: broker %d is the controller, and all running brokers follow it.", holder),
		Next: "Stop the controllers, and empty their directories."}
	var last []restart // the controller, so that it moves only once
	for i, s := range askAll(control.Brokers, func(b zktree.Broker) (s state) {
		s.migrates, s.err = r.migrates(b)
		if s.err == nil {
			s.err = r.follows(b, holder)
		}
		return s
	}) {
		b := restart{Broker: control.Brokers[i].ID, Remove: []string{migrationKey, "controller.listener.names", r.quorumKey()}}
		switch {
		case s.err != nil:
			waiting = append(waiting, fmt.Sprintf("Broker %d: %v.", b.Broker, s.err))
		case s.migrates && b.Broker == holder:
			last = append(last, b)
		case s.migrates:
			o.Restarts = append(o.Restarts, b)
		}
	}
	o.Restarts = append(o.Restarts, last...)
	if len(o.Restarts) > 0 {
		o.Next = "Restart these brokers one at a time, and wait until each is in sync. Brokers that are down need the same change. " +
			"Last of all, stop the controllers and empty their directories."
	}
	return o, waiting
}

// quorumKey returns the key with which the file names the controllers.
func (c *command) quorumKey() string {
	if len(c.file.Voters) > 0 {
		return "controller.quorum.voters"
	}
	return "controller.quorum.bootstrap.servers"
}
