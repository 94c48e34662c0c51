package migrate

import (
	"errors"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/transport/peer"
	"github.com/highwater/highwater/internal/zookeeper/rollback"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

const aboutRollback = `Takes the next step back to ZooKeeper, and says which broker to restart with which settings. Repeat it until it ends with status 0.

  highwater migrate rollback controller.properties

Leave the controllers running until it says otherwise: the active one brings ZooKeeper up to date before it hands the cluster over.
There is no way back once the migration is done.
Exit status: 0 if a broker is the controller and all brokers follow it, 1 if you have to do something first, 2 for an error.
`

// reverter is one run of the command. It keeps nothing between runs, so it may be interrupted at
// any point.
type reverter struct {
	*command
	yes, stopped, force *tool.Option
	deadline            time.Time
	addresses           []peer.Endpoint // of the controllers
}

func rollBack(c *command) (err error) {
	r := &reverter{command: c}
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

func (r *reverter) run() (*rollback.Outcome, error) {
	f := &rollback.Facts{Options: r.options()}
	f.Image, f.Unreadable = r.localImage()
	if f.Done() {
		return nil, rollback.TooLate
	}
	if err := r.openControllers(); err != nil {
		return nil, err
	}
	r.gatherControllers(f)
	if f.Done() {
		return nil, rollback.TooLate
	}
	err := errors.Join(r.openZooKeeper(), r.openBrokers())
	if err != nil {
		return nil, err
	}
	if f.Control, err = r.readControl(); err != nil {
		return nil, err
	}
	step, err := f.Decide(r)
	if step.Note != "" {
		r.say("%s", step.Note)
	}
	if err == nil {
		err = r.take(step, f.Control)
	}
	if err != nil {
		return nil, err
	}
	return r.awaitBrokers(&f.Options)
}

func (r *reverter) options() rollback.Options {
	connect, _ := r.file.Static("zookeeper.connect")
	return rollback.Options{
		Stopped: r.Has(r.stopped), Force: r.Has(r.force), Unattended: r.Has(r.yes) || r.Has(r.json),
		Path: r.path, LogDir: r.file.MetadataLogDir, Connect: connect, Authorizes: r.file.AuthorizerClassName() != "", QuorumKey: r.quorumKey(),
	}
}

func (r *reverter) gatherControllers(f *rollback.Facts) {
	r.addresses = r.quorumAddresses()
	q := r.askControllers(&r.addresses)
	for _, a := range q {
		f.Controllers = append(f.Controllers, rollback.Controller{Presence: a.presence(), Line: a.String()})
	}
	if a := q.best(); a != nil {
		f.Active, f.ClusterID = &a.status, a.response.ClusterID
	}
}

func (a answer) presence() rollback.Presence {
	switch {
	case a.unreachable() && errors.Is(a.err, syscall.ECONNREFUSED):
		return rollback.Refuses
	case a.unreachable():
		return rollback.Unreachable
	case a.response == nil:
		return rollback.Accepts
	}
	return rollback.Responds
}

// Later implements rollback.Probe.
func (r *reverter) Later() (zktree.Control, error) {
	if err := r.sleep(3 * time.Second); err != nil {
		return zktree.Control{}, err
	}
	return r.readControl()
}

// CheckLocalCluster implements rollback.Probe.
func (r *reverter) CheckLocalCluster(control zktree.Control) error {
	return r.checkLocalCluster(control)
}

// Contents implements rollback.Probe.
func (r *reverter) Contents(patterns []string) (*zktree.Contents, *zktree.Passwords, error) {
	return r.readContents(patterns)
}

func (r *reverter) take(step rollback.Step, control zktree.Control) error {
	r.sayList(rollback.SilentHeading, step.Silent)
	if step.Change != "" {
		if err := r.confirm(step.Change); err != nil {
			return err
		}
	}
	if step.Request {
		return r.askForRelease(control)
	}
	if step.Release == nil {
		return nil
	}
	err := r.zk.Commit(r.Env.Context, step.Release)
	if errors.Is(err, znode.ErrConflict) {
		return rollback.Conflict(err)
	}
	return err
}

// askForRelease makes the active controller give the cluster back.
func (r *reverter) askForRelease(before zktree.Control) error {
	for {
		control, err := r.readControl()
		if err != nil || rollback.Released(control) {
			return err
		}
		pause := pollInterval
		if ops := rollback.Request(before, control); ops != nil {
			// The controller sets /migration after each change, so a conflict is normal.
			if err := r.zk.Commit(r.Env.Context, ops); errors.Is(err, znode.ErrConflict) {
				pause /= 50
			} else if err != nil {
				return err
			}
		}
		if !time.Now().Before(r.deadline) {
			return rollback.NotHandedOver(r.askControllers(&r.addresses).status())
		}
		if err := r.sleep(pause); err != nil {
			return err
		}
		before = control
	}
}

// confirm asks before a change. The time for the answer doesn't count for --timeout.
func (r *reverter) confirm(change string) error {
	r.say("%s", change)
	left := time.Until(r.deadline)
	if !r.Has(r.yes) && (r.Has(r.json) || !r.Env.Confirm()) {
		return &rollback.Outcome{Text: "Nothing was changed.", Next: "Run this command again, and answer yes or add --yes."}
	}
	r.deadline = time.Now().Add(left)
	return nil
}

// awaitBrokers waits until the brokers may be restarted.
func (r *reverter) awaitBrokers(options *rollback.Options) (*rollback.Outcome, error) {
	for first := true; ; first = false {
		control, err := r.readControl()
		if err != nil {
			return nil, err
		}
		o, waits := options.Finish(control, func() []rollback.BrokerState { return r.askBrokers(control) })
		if !waits || !time.Now().Before(r.deadline) {
			return o, nil
		}
		if first {
			r.say("Waiting until all brokers follow ZooKeeper's controller.")
		}
		if err := r.sleep(pollInterval); err != nil {
			return nil, err
		}
	}
}

func (r *reverter) askBrokers(control zktree.Control) []rollback.BrokerState {
	return askAll(control.Brokers, func(b zktree.Broker) (s rollback.BrokerState) {
		s.Migrates, s.Err = r.migrates(b)
		if s.Err == nil {
			s.Err = r.follows(b, control.Controller.ID)
		}
		return s
	})
}

// quorumKey returns the key with which the file names the controllers.
func (c *command) quorumKey() string {
	if len(c.file.Voters) > 0 {
		return "controller.quorum.voters"
	}
	return "controller.quorum.bootstrap.servers"
}
