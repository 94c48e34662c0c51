package maintain

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

const aboutStandby = `Keeps a second cluster with the same topics, offsets, groups and transactions, and moves clients to it. This is a preview.

  highwater standby follow  --bootstrap-server WEST --source EAST   an empty cluster becomes the standby
  highwater standby status  --bootstrap-server WEST                 role, lag, and what a promotion would lose
  highwater standby switch  --bootstrap-server WEST                 planned: west leads, and east follows
  highwater standby promote --bootstrap-server WEST                 east is gone: go on, with a receipt
  highwater standby rejoin  --bootstrap-server EAST                 east is back, and becomes the standby
  highwater standby detach  --bootstrap-server WEST                 two ordinary clusters again

Each acts on the cluster of --bootstrap-server, shows its plan, and asks. It can be repeated after an interruption.
The user needs Alter on the cluster, or Describe for status. The exit status is 1 for a refusal or a problem, and 2 for an error.
`

// standbyPatience is how long the tool waits for an order to take effect. The value is a guess.
const standbyPatience = time.Minute

// fillPatience is how long it waits for a complete copy, so that a switch can follow a small one.
const fillPatience = 5 * time.Second

// RunStandby implements highwater standby.
func RunStandby(e *tool.Env) int { return runMaintenance(e, standbyCommand) }

type standbyTool struct {
	*maintenance
	order standby.Order
	seed  int // the bootstrap server that has answered last
}

func standbyCommand(m *maintenance) error {
	t := &standbyTool{maintenance: m}
	m.Is(tool.Advises)
	m.slowAnswers = true
	return m.Dispatch(aboutStandby,
		tool.Command{Name: standby.Follow, Summary: "make an empty cluster the standby", Run: t.followCommand},
		tool.Command{Name: "status", Summary: "show the role and the lag", Run: t.statusCommand},
		tool.Command{Name: standby.Switch, Summary: "swap the roles of two running clusters", Run: t.switchCommand},
		tool.Command{Name: standby.Promote, Summary: "go on without a lost primary", Run: t.cutCommand},
		tool.Command{Name: standby.Rejoin, Summary: "make the old primary the standby", Run: t.rejoinCommand},
		tool.Command{Name: standby.Detach, Summary: "make two ordinary clusters again", Run: t.cutCommand})
}

const aboutSource = "Brokers of the other cluster, as this one's brokers reach them."

func (t *standbyTool) followCommand() error {
	source := t.Value("source", "host:port,…", "REQUIRED: "+aboutSource)
	address := t.Value("address", "host:port,…", "This cluster's brokers, as the source reaches them. The default is the listener with the name of the source's.")
	polls := t.Flag("poll-offsets", "Copy only the groups' offsets, because Kafka hides its internal topics.")
	if err := t.parseOrder(); err != nil {
		return err
	}
	o := &t.order
	o.PollOffsets = t.Has(polls)
	if err := cmp.Or(t.addresses(source, "--source", &o.SourceAddresses), t.addresses(address, "--address", &o.OwnAddresses)); err != nil {
		return err
	}
	if o.SourceAddresses == nil {
		return errors.New("name the cluster to copy with --source")
	}
	return t.connected(t.change)
}

func (t *standbyTool) statusCommand() error {
	t.Is(tool.Reads)
	if err := t.parse(); err != nil {
		return err
	}
	return t.connected(t.status)
}

func (t *standbyTool) switchCommand() error {
	if err := t.parseOrder(); err != nil {
		return err
	}
	return t.connected(t.change)
}

// cutCommand implements promote and detach.
func (t *standbyTool) cutCommand() error {
	leaveOut := t.Value("leave-out", "TOPIC[-N],…", "Topics or partitions that must not hold the cut back. Their transactions may then be torn.")
	if err := t.parseOrder(); err != nil {
		return err
	}
	names, err := t.Get(leaveOut)
	if err != nil {
		return err
	}
	t.order.LeaveOut = strings.Fields(strings.ReplaceAll(names, ",", " "))
	return t.connected(t.change)
}

func (t *standbyTool) rejoinCommand() error {
	source := t.Value("source", "host:port,…", aboutSource)
	if err := t.parseOrder(); err != nil {
		return err
	}
	if err := t.addresses(source, "--source", &t.order.SourceAddresses); err != nil {
		return err
	}
	return t.connected(t.change)
}

func (t *standbyTool) parse() error {
	err := t.parseArgs(standbyHelps[t.Command].about)
	if err == nil && len(t.Rest) > 0 {
		return fmt.Errorf("unexpected argument %q; --help lists the options", t.Rest[0])
	}
	return err
}

// parseOrder is parse for the commands that change the cluster.
func (t *standbyTool) parseOrder() error {
	t.addChangeOptions(standbyHelps[t.Command].force)
	err := t.parse()
	t.order = standby.Order{Verb: t.Command, Force: t.Has(t.force)}
	return err
}

func (t *standbyTool) connected(run func() error) error {
	if err := t.connect(); err != nil {
		return err
	}
	if err := t.checkOneCluster(); err != nil {
		return err
	}
	return run()
}

func (t *standbyTool) addresses(o *tool.Option, name string, to *[]string) error {
	text, err := t.Get(o)
	if err == nil && t.Has(o) {
		*to, err = clientconf.Addresses(name, strings.Fields(strings.ReplaceAll(text, ",", " ")))
	}
	return err
}

// checkOneCluster refuses the list that clients use, because it has both clusters.
func (t *standbyTool) checkOneCluster() error {
	seeds := t.Admin.BootstrapNodes()
	ids := make([]string, len(seeds))
	var all sync.WaitGroup
	for i, seed := range seeds {
		all.Go(func() {
			if r, err := t.AskWithin(seed, kmsg.NewPtrDescribeClusterRequest(), t.probeLimit); err == nil {
				ids[i] = r.(*kmsg.DescribeClusterResponse).ClusterID
			}
		})
	}
	all.Wait()
	t.seed = max(0, slices.IndexFunc(ids, func(id string) bool { return id != "" }))
	if slices.ContainsFunc(ids, func(id string) bool { return id != "" && id != ids[t.seed] }) {
		return errors.New("--bootstrap-server names two clusters; name only the one that the command is for")
	}
	return nil
}

// ask asks one broker, and repeats a query that has met a change of the state.
func (t *standbyTool) ask(q standby.Query) (a *standby.Answer, _ error) {
	failed := t.poll(func(waited time.Duration) (_ bool, err error) {
		a, err = calls.Standby.Answer(t.AskOnce(t.Admin.BootstrapNodes()[t.seed], calls.Standby.Request(q)))
		switch {
		case errors.Is(err, extension.ErrUnsupported):
			return false, fmt.Errorf("the broker of --bootstrap-server: %w", err)
		case errors.Is(err, standby.ErrChanged) && waited < standbyPatience:
			return false, nil
		}
		return true, err
	})
	return a, failed
}

// send sends the order, and ends the command if it is refused.
func (t *standbyTool) send() (*standby.Answer, error) {
	a, err := t.ask(standby.Query{Kind: standby.AskOrder, Order: t.order})
	if err != nil {
		return nil, err
	}
	p := a.Plan
	if p.Obstacles != nil {
		t.section("It is not possible to "+t.order.Verb+":", p.Obstacles)
		return nil, tool.Exit(1)
	}
	refused := p.Risks != nil && !t.order.Force
	if !t.order.Confirmed || refused {
		t.section("Plan for cluster "+a.ClusterID+":", p.Steps)
		for i, note := range p.Notes {
			p.Notes[i] = tool.Printable(note) // clients choose the groups' names
		}
		t.section("Notes:", p.Notes)
		t.section("It is not safe to "+t.order.Verb+":", p.Risks)
	}
	if refused {
		t.Env.Println("Refused. Remove the cause, or accept the consequences with --force.")
		return nil, tool.Exit(1)
	}
	return a, nil
}

func (t *standbyTool) change() error {
	a, err := t.send()
	if err != nil {
		return err
	}
	promoted := a.State.Promotion.Time
	if a.Plan.Steps == nil {
		t.Env.Println("The cluster has that role already, or is on its way there.")
		if t.Has(t.dryRun) {
			return t.confirm()
		}
	} else if err := t.confirm(); err != nil {
		return err
	} else {
		t.resume = "highwater standby status shows the role. The command can be repeated."
		t.order.Confirmed, t.order.Role, t.order.Term = true, a.State.Role, a.State.Term
		if a, err = t.send(); err != nil {
			return err
		}
	}
	ordered, done, explained := a.State.Version, false, false
	err = t.poll(func(waited time.Duration) (_ bool, err error) {
		if a, err = t.ask(standby.Query{Kind: standby.AskStatus}); err != nil {
			return false, err
		}
		current := a.State.Version >= ordered
		done = current && t.done(a)
		givenUp := current && t.order.Verb == standby.Switch && a.State.Role == pair.Standby && a.State.SwitchAttempt == 0
		if !done && !explained && waited > fillPatience && a.Status.Problems != nil {
			explained = true
			t.section("Still waiting:", a.Status.Problems)
		}
		fills := a.Status.CopyIncomplete && waited < fillPatience
		tooLong := waited > standbyPatience && !a.State.CutPending() // that takes as long as the logs need
		return (done && !fills) || givenUp || tooLong, nil
	})
	if err != nil {
		return err
	}
	details := t.order.Verb != standby.Switch && t.order.Verb != standby.Follow // details list every directory
	if a, err = t.ask(standby.Query{Kind: standby.AskStatus, WithDetails: details}); err != nil {
		return err
	}
	t.Env.Println(a.Status.Summary())
	if a.Status.CopyIncomplete {
		t.Env.Println(a.Status.Loss())
	}
	if !done {
		t.section("Problems:", a.Status.Problems)
		t.Env.Printf("The %s has not succeeded in time.\n", t.order.Verb)
		return tool.Exit(1)
	}
	switch t.order.Verb {
	case standby.Promote:
		t.printReceipt(a)
	case standby.Detach:
		if a.State.Promotion.Time != promoted {
			t.printCut(a)
		}
	case standby.Rejoin:
		t.printTails(a)
	}
	return nil
}

func (t *standbyTool) done(a *standby.Answer) bool {
	switch t.order.Verb {
	case standby.Follow, standby.Rejoin:
		return a.State.Role == pair.Standby && a.State.CopiedMetadataOffset > 0 && a.Status.Rewinding == 0
	case standby.Detach:
		return a.State.Role == pair.None
	}
	return a.Serving && a.State.Role.Serves()
}
