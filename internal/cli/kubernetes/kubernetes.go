package kubernetes

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/transport/kube"
)

const about = `Does the work of the Helm chart inside its pods. It is not meant to be called by hand.

  highwater kubernetes prepare    configures a pod's node, and formats an empty volume
  highwater kubernetes check      refuses an upgrade that would lose data
  highwater kubernetes finish     completes growth, and restarts outdated pods when that is safe
`

var aboutCommands = map[string]string{
	"prepare": `Configures a pod's node, and formats its volume if that is empty. The Helm chart runs it before each start of a node.

  highwater kubernetes prepare
`,
	"check": `Refuses an upgrade of the Helm release that would lose data. The chart runs it in a job, before it changes anything.

  highwater kubernetes check
`,
	"finish": `Completes the growth of a cluster, and restarts outdated pods when that is safe. The Helm chart runs it in a job.

  highwater kubernetes finish
`,
}

// Cluster is a connection to the running nodes.
type Cluster interface {
	// View returns a view that all brokers agree on. Its live voters have proven to be alive.
	View() (*safety.Cluster, *client.QuorumState, error)
	// LossLinesOf describes the unacknowledged losses that some live brokers report in that view.
	LossLinesOf(ids ...kafka.BrokerID) []string
	ID() (string, error)
	// Move returns when the partitions have their new replicas and their preferred leaders. It
	// then removes the throttles of moves.
	Move(moves []safety.Move) error
	// SetMinISR sets min.insync.replicas of a topic, or the cluster's default for the topic "".
	SetMinISR(topic string, n int) error
	Cordon(ids []kafka.BrokerID, on bool) error
	AddVoter(observer client.QuorumReplica, listener, host string, port uint16) error
	RemoveVoter(voter client.QuorumReplica) error
	// Controllers returns the registered controllers, whether they vote or not.
	Controllers() ([]kafka.BrokerID, error)
	UnregisterBroker(id kafka.BrokerID) error
	UnregisterController(id kafka.BrokerID) error
	// AnnounceRestart and GiveLeadersBack surround a restart, as in highwater roll.
	AnnounceRestart(id kafka.BrokerID)
	GiveLeadersBack(id kafka.BrokerID) error
	Close()
}

// Tool is highwater kubernetes. Its fields are the other tools that it builds on.
type Tool struct {
	Storage func(*tool.Env) int // kafka-storage
	// Connect gets the properties of an admin client, and a limit for moves in bytes per second.
	Connect func(e *tool.Env, props []client.Property, throttle int64) (Cluster, error)
}

// command is what the three commands share.
type command struct {
	Tool
	*tool.Env
	release
	goal goal // zero in prepare
	api  *kube.Client
	root string // "/" except in tests

	getenv func(string) string
	sleep  func(context.Context, time.Duration) error
	// listens reports whether something accepts connections at an address.
	listens   func(address string) bool
	presented func(ctx context.Context, address string) ([]*x509.Certificate, error)
}

// Run returns 0 for success, and 1 for a refusal or an error. After a signal it returns another
// status, so that Kubernetes starts the job's pod again.
func (t Tool) Run(e *tool.Env) int {
	line := tool.NewCommandLine(e)
	run := func() error {
		if err := line.ParseOrHelp(aboutCommands[line.Command]); err != nil {
			return err
		}
		if len(line.Rest) > 0 {
			return fmt.Errorf("unexpected argument %q", line.Rest[0])
		}
		e.Stoppable()
		c := &command{Tool: t, Env: e, root: "/", getenv: os.Getenv, sleep: client.Sleep, listens: listens, presented: presented}
		return c.run(line.Command)
	}
	err := line.Dispatch(about,
		tool.Command{Name: "prepare", Summary: "configure a pod's node", Run: run},
		tool.Command{Name: "check", Summary: "refuse an upgrade that would lose data", Run: run},
		tool.Command{Name: "finish", Summary: "complete growth, and restart outdated pods", Run: run})
	if status, ok := errors.AsType[tool.Exit](err); ok {
		return int(status)
	} else if err != nil && e.Context.Err() != nil {
		e.Errorf("Interrupted: %v", err)
		return int(e.Stopped())
	} else if err != nil {
		e.Errorf("highwater kubernetes: %v", err)
		return 1
	}
	return 0
}

func (c *command) run(name string) (err error) {
	if err := decode(releaseVariable, c.getenv(releaseVariable), &c.release); err != nil {
		return err
	}
	if c.api, err = kube.New(c.getenv, c.path(kube.AccountDir), c.Namespace); err != nil {
		return err
	}
	defer c.api.Close()
	if name == "prepare" {
		return c.prepare()
	}
	if err := decode(goalVariable, c.getenv(goalVariable), &c.goal); err != nil {
		return err
	}
	if name == "check" {
		return c.check()
	}
	if err := c.checkValues(); err != nil {
		return err
	}
	return c.finish()
}

func (c *command) path(names ...string) string { return filepath.Join(c.root, filepath.Join(names...)) }

// say prints a line at once, because somebody may be following the pod's log.
func (c *command) say(format string, args ...any) {
	c.Printf(format+"\n", args...)
	c.Flush()
}

// refusal is an error that waiting doesn't cure.
type refusal struct{ error }

func refuse(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

// errProgress means that a step has changed something, and must look at the cluster again.
var errProgress = errors.New("the last step is not confirmed yet")

// retry repeats step until it succeeds or refuses. Any other error says what it is waiting for. A
// timeout of 0 means none.
func (c *command) retry(timeout time.Duration, step func() error) error {
	if timeout > 0 {
		outer := c.Context
		ctx, cancel := context.WithTimeout(outer, timeout)
		c.Context = ctx
		defer func() { cancel(); c.Context = outer }()
	}
	for reason := "no answer"; ; {
		err := step()
		if _, final := errors.AsType[refusal](err); final || err == nil {
			return err
		}
		if err != errProgress && err.Error() != reason && c.Context.Err() == nil {
			reason = err.Error()
			c.say("Waiting: %s", reason)
		}
		if c.sleep(c.Context, time.Second) != nil {
			return fmt.Errorf("gave up: %s", reason)
		}
	}
}

// withCluster calls work with a new connection and a view. A connection is not kept, because pods
// change their addresses.
func (c *command) withCluster(brokers int, work func(*view) error) error {
	s, err := c.readSecrets()
	if err != nil {
		return refusal{err}
	}
	v := &view{}
	if v.conn, err = c.Connect(c.Env, propertyList(c.clientProperties(s, brokers)), c.goal.Throttle); err != nil {
		return err
	}
	defer v.conn.Close()
	if v.Cluster, v.quorum, err = v.conn.View(); err != nil {
		return err
	}
	return work(v)
}

// view is the cluster at one moment.
type view struct {
	*safety.Cluster
	quorum *client.QuorumState
	conn   Cluster
}

// objection returns the first reason against a step, or nil if it is safe.
func objection(step string, v safety.Verdict) error {
	if v.Safe {
		return nil
	}
	more := ""
	if len(v.Reasons) > 1 {
		more = fmt.Sprintf(" (and %s)", tool.Many(len(v.Reasons)-1, "more reason"))
	}
	return fmt.Errorf("it is not safe to %s: %s%s", step, v.Reasons[0].Text, more)
}
