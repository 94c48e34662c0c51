package migrate

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/transport/peer"
	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/rollback"
)

const aboutStatus = `Shows how far the migration is, what it waits for, and what to do next.

  highwater migrate status controller.properties --watch
  highwater migrate status --bootstrap-controller HOST:PORT --until dual-write

The steps are none, waiting, copying, syncing, dual-write and done, and on the way back rolling-back and rolled-back.
Without an active controller the step is unknown.
Exit status: 0 if the migration waits for nothing, or has reached the step of --until. 1 if not. 2 for an error.
`

// Only the tool has this step and this reason: no controller is active.
const (
	unknown   migration.Step   = "unknown"
	forQuorum migration.Reason = "quorum"
)

func showStatus(c *command) error {
	bootstrap := c.Value("bootstrap-controller", "host:port,…", "The controllers to ask. (default: those in FILE)")
	c.addCommandConfig()
	watch := c.Flag("watch", "Print every change, until the migration is done.")
	until := c.Value("until", "step", "Wait for this step, or a later one in the same direction.")
	timeout := c.Value("timeout", "duration", "How long to watch or wait. (default: 5m with --until, otherwise no limit)")
	if err := c.parse(aboutStatus); err != nil {
		return err
	}
	text, err := c.Get(until)
	goal, limit := migration.Step(text), 5*time.Minute
	switch {
	case err != nil:
		return err
	case !c.Has(until):
		goal, limit = migration.Done, 100*365*24*time.Hour
	case !slices.Contains(migration.Steps, goal):
		return fmt.Errorf("--until needs one of the steps %v, not %q", migration.Steps, goal)
	}
	deadline, err := c.deadline(timeout, limit)
	if err != nil {
		return err
	}
	addresses, err := c.statusAddresses(bootstrap)
	if err != nil {
		return err
	}
	if err := c.openControllers(); err != nil {
		return err
	}
	var shown migration.Status
	for {
		s := c.askControllers(&addresses).status()
		last := (!c.Has(watch) && !c.Has(until)) || reached(s.Step, goal) || s.Step == migration.Done || !time.Now().Before(deadline)
		shown.Lag = s.Lag // it changes all the time
		if (last || c.Has(watch)) && !reflect.DeepEqual(s, shown) {
			if c.Has(watch) {
				c.say("--- %s", time.Now().Format(time.TimeOnly))
			}
			if err := c.printStatus(s); err != nil {
				return err
			}
			shown = s
		}
		switch {
		case !last:
		case c.Has(until) && !reached(s.Step, goal):
			c.Env.Errorf("The migration has not reached the step %s.", goal)
			return tool.Exit(1)
		case !c.Has(until) && len(s.Waiting) > 0:
			return tool.Exit(1)
		default:
			return nil
		}
		if err := c.sleep(pollInterval); err != nil {
			return err
		}
	}
}

// statusAddresses loads the file, if there is one, and returns the controllers to ask first.
func (c *command) statusAddresses(bootstrap *tool.Option) (addresses []peer.Endpoint, err error) {
	if len(c.Rest) > 0 {
		if err := c.load(); err != nil {
			return nil, err
		}
	}
	list, err := c.Get(bootstrap)
	switch {
	case err != nil:
		return nil, err
	case !c.Has(bootstrap) && c.file == nil:
		return nil, errors.New("name a controller's properties file, or use --bootstrap-controller")
	case !c.Has(bootstrap):
		return c.quorumAddresses(), nil
	}
	for text := range strings.SplitSeq(list, ",") {
		e, err := parseAddress(strings.TrimSpace(text))
		if err != nil {
			return nil, fmt.Errorf("--bootstrap-controller: %w", err)
		}
		addresses = append(addresses, e)
	}
	return addresses, nil
}

// reached also accepts a later step, because a short one can pass between two looks.
func reached(step, goal migration.Step) bool {
	for _, way := range [][]migration.Step{
		{migration.Waiting, migration.Copying, migration.Syncing, migration.DualWrite, migration.Done},
		{migration.RollingBack, migration.RolledBack},
	} {
		if i := slices.Index(way, goal); i >= 0 {
			return slices.Contains(way[i:], step)
		}
	}
	return step == goal
}

// status returns the best answer's Status, or one that says which controllers answer.
func (q quorum) status() migration.Status {
	if a := q.best(); a != nil {
		return a.status
	}
	none := []kafka.BrokerID{}
	s := migration.Status{Step: unknown, Controller: kafka.NoBroker, ZkBrokers: none, KRaftBrokers: none, Fenced: none,
		Next: "Wait for the election. It needs a majority of the controllers to run, and to reach each other."}
	if !slices.ContainsFunc(q, func(a answer) bool { return a.err == nil }) {
		s.Next = "Start the controllers, or correct their addresses and the security settings."
	}
	for _, a := range q {
		w := migration.Wait{Reason: forQuorum, Node: kafka.NoBroker, Text: a.String()}
		if a.err == nil {
			w.Node, w.Text = a.status.Controller, fmt.Sprintf("Controller %d at %v answers, but is not active.", a.status.Controller, a.from)
		}
		s.Waiting = append(s.Waiting, w)
	}
	return s
}

func (c *command) printStatus(s migration.Status) error {
	if s.Step == unknown {
		c.say("Step: unknown, because no active controller answers")
	} else {
		c.say("Step: %s (controller %d, metadata.version %s)", s.Step, s.Controller, s.MetadataVersion)
	}
	brokers := func(label string, ids []kafka.BrokerID) {
		if len(ids) > 0 {
			c.say("%s: %s", label, tool.JoinInts(ids, ", "))
		}
	}
	brokers("Brokers in migration mode", s.ZkBrokers)
	brokers("Brokers in KRaft mode", s.KRaftBrokers)
	brokers("Fenced brokers", s.Fenced)
	if s.Lag > 0 {
		c.say("ZooKeeper is %s behind.", tool.Many(int(s.Lag), "record"))
	}
	c.sayList("Waiting for:", rollback.Texts(s.Waiting))
	c.say("Next: %s", s.Next)
	return c.emit(s)
}
