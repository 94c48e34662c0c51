package maintain

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

const aboutBalance = `Spreads each partition over the racks, and evens out the brokers' disks, traffic, replicas and leaders.
With --replication-factor, it changes the number of replicas of some topics instead.

  highwater balance --bootstrap-server HOST:PORT [--throttle BYTES]
  highwater balance --bootstrap-server HOST:PORT --topic TOPIC --replication-factor N

It shows its plan and asks before it changes anything. You can interrupt it and repeat it.
If the copies stand still, it says what doctor finds on their brokers. The exit status is 1 for a refusal, and 2 for an error.
`

// balancer implements highwater balance.
type balancer struct {
	*mover
	leadersOnly, ignoreRacks bool
	topics                   []string       // none means all
	factor                   int            // 0 keeps the numbers of replicas
	factors                  map[string]int // by topic; overrides factor
}

// RunBalance implements highwater balance.
func RunBalance(e *tool.Env) int { return runMaintenance(e, balanceCommand) }

func balanceCommand(base *maintenance) error {
	b, err := newBalancer(base)
	if err != nil {
		return err
	}
	if err := b.connect(); err != nil {
		return err
	}
	v, err := b.steadyView()
	if err != nil {
		return err
	}
	moves, err := b.plan(v)
	if err != nil {
		return err
	}
	dirs, err := b.planDirs(v, moves)
	if err != nil {
		return err
	}
	if err := b.printBalance(v, moves, dirs); err != nil {
		return err
	}
	if len(moves)+len(dirs)+*b.report.Elections+len(b.throttledTopics(v)) == 0 {
		b.change.State = nothingToDo
		b.Env.Println("There is nothing to do.")
		return nil
	}
	if err := b.permit("balance the cluster", safety.Reassign(&v.Cluster, moves)); err != nil {
		return err
	}
	if err := b.confirm(); err != nil {
		return err
	}
	return b.carryOutAll(v, moves, dirs)
}

func newBalancer(base *maintenance) (b *balancer, err error) {
	base.Is(tool.NeedsNoArgs)
	leadersOnly := base.Flag("leaders-only", "Even out only the leaders. This copies no data.")
	ignoreRacks := base.Flag("disable-rack-aware", "Ignore the brokers' racks.")
	topic := base.Value("topic", "topic", "Change only the partitions of this topic. The others still count for their brokers. Can be repeated.").Is(tool.Topic)
	factor := base.Value("replication-factor", "replicas", "Give each partition of these topics so many replicas, and change nothing else.")
	base.addOutageOption()
	b = &balancer{}
	if b.mover, err = newMover(base, aboutBalance); err != nil {
		return nil, err
	}
	b.leadersOnly, b.ignoreRacks, b.topics = b.Has(leadersOnly), b.Has(ignoreRacks), b.All(topic)
	b.factor, b.resizes, err = b.Int(factor)
	switch {
	case len(b.Rest) > 0:
		return nil, fmt.Errorf("unexpected argument %q; to balance one topic, use --topic", b.Rest[0])
	case err != nil || (b.resizes && b.factor < 1):
		return nil, errors.New("--replication-factor needs one positive number, such as 3")
	case b.resizes && len(b.topics) == 0:
		return nil, errors.New("--replication-factor needs --topic")
	case b.Has(b.acceptOutage) && !b.resizes:
		return nil, errors.New("--accept-outage needs --replication-factor; without that, balance skips the moves that would cause one")
	case b.resizes && b.leadersOnly:
		return nil, errors.New("--replication-factor changes replicas, so leave out --leaders-only")
	}
	return b, nil
}

func (b *balancer) wants(p kafka.TopicPartition) bool {
	return len(b.topics) == 0 || slices.Contains(b.topics, p.Topic)
}

func (b *balancer) elects(p safety.Partition, to kafka.BrokerID) bool {
	return b.wants(p.ID) && !slices.Contains(b.excluded, to) && !slices.Contains(b.excluded, p.Leader)
}

// plan returns the ongoing moves, which an interrupted run may have left, and the new ones.
func (b *balancer) plan(v *clusterView) (moves []safety.Move, err error) {
	c, err := b.layout(v)
	if err != nil {
		return nil, err
	}
	var more []safety.Move
	if b.resizes {
		more, err = b.resize(c)
	} else {
		more = b.even(v, c)
	}
	planned := map[kafka.TopicPartition]bool{}
	for _, move := range more {
		planned[move.Partition] = true
	}
	for _, p := range v.Partitions {
		if p.Moving() && !planned[p.ID] && b.wants(p.ID) {
			moves = append(moves, safety.Move{Partition: p.ID, Replicas: p.Target()})
		}
	}
	return append(moves, more...), err
}

// layout returns the planner's input. Its partitions have the same order as the view's.
func (b *balancer) layout(v *clusterView) (*balance.Cluster, error) {
	if err := b.narrow(v); err != nil {
		return nil, err
	}
	if err := cmp.Or(checkTopicsExist("--topic", b.topics, v.View), b.checkAcceptedTopics(v)); err != nil {
		return nil, err
	}
	c := v.Layout()
	var rackless []kafka.BrokerID
	hasRacks := false
	for i := range c.Brokers {
		x := &c.Brokers[i]
		x.LeaderRank = v.LeaderRacks[x.ID]
		switch {
		case b.ignoreRacks:
			x.Rack = ""
		case x.State != balance.Open:
		case x.Rack == "":
			rackless = append(rackless, x.ID)
		default:
			hasRacks = true
		}
	}
	if hasRacks && len(rackless) > 0 && !b.leadersOnly {
		return nil, fmt.Errorf("only some brokers have a rack; set broker.rack on %s, or use --disable-rack-aware", namedNodes("broker", rackless))
	}
	for i := range c.Partitions {
		c.Partitions[i].Fixed = !b.wants(c.Partitions[i].ID)
	}
	return c, nil
}

func (b *balancer) resize(c *balance.Cluster) ([]safety.Move, error) {
	wanted := func(p balance.Partition) int {
		if p.Fixed {
			return len(p.Replicas)
		}
		return cmp.Or(b.factors[p.ID.Topic], b.factor, len(p.Replicas))
	}
	for _, p := range c.Partitions {
		most := len(p.Replicas)
		for _, x := range c.Brokers {
			if x.State == balance.Open && !slices.Contains(p.Replicas, x.ID) {
				most++
			}
		}
		if most < wanted(p) {
			return nil, fmt.Errorf("%s can have at most %s, because no other broker is live, uncordoned and included; add brokers, or choose a lower factor", p.ID, tool.Many(most, "replica"))
		}
	}
	return c.Resize(wanted), nil
}

// even plans again without the partitions whose moves would stop their writes, and notes them.
func (b *balancer) even(v *clusterView, c *balance.Cluster) []safety.Move {
	planner := c.Even
	if b.leadersOnly {
		planner = c.Leaders
	}
	for {
		moves, noWrites, harmed := planner(), map[string]bool{}, map[kafka.TopicPartition]bool{}
		if b.Has(b.force) || len(moves) == 0 {
			return moves
		}
		for _, r := range safety.Reassign(&v.Cluster, moves).Reasons {
			if r.Kind == safety.NoWrites {
				noWrites[r.Partition] = true
			}
		}
		for _, move := range moves { // a reason can also be about a move that has begun
			if noWrites[move.Partition.String()] {
				harmed[move.Partition] = true
			}
		}
		if len(harmed) == 0 {
			return moves
		}
		for i, p := range v.Partitions {
			// All that are as fragile stay too, or the next plan would only choose others of them.
			planned, fragile := &c.Partitions[i], v.CopyStopsWrites(p)
			if harmed[p.ID] {
				planned.Fixed = planned.Uncopied || !fragile
				b.report.Skipped = append(b.report.Skipped, p.ID.String())
			}
			planned.Uncopied = fragile
		}
		b.report.Skipped = slices.Compact(slices.Sorted(slices.Values(b.report.Skipped)))
	}
}

func (b *balancer) printBalance(v *clusterView, moves []safety.Move, dirs []dirMove) error {
	if err := b.printPlan(v, moves); err != nil {
		return err
	}
	b.printDirs(dirs)
	if slices.ContainsFunc(v.Brokers, func(x safety.Broker) bool { return !x.Live || x.Cordoned }) && !b.resizes {
		b.Env.Println("Brokers that are down or cordoned get nothing, and their partitions stay where they are. See `highwater help drain`.")
	}
	if len(b.report.Skipped) > 0 {
		b.Env.Printf("Skipped, because a move would stop their writes: %s. Give their topics as many replicas as min.insync.replicas, or lower that.\n", b.someOf(b.report.Skipped))
	}
	n := len(v.awaitingElection(b.elects))
	b.report.Elections = &n
	if n > 0 {
		b.Env.Printf("The preferred leader will be elected in %s.\n", tool.Many(n, "partition"))
	}
	return nil
}

func (b *balancer) carryOutAll(v *clusterView, moves []safety.Move, dirs []dirMove) (err error) {
	if err := b.carryOut(v, moves); err != nil {
		return err
	}
	if v, err = b.electPreferred(0, b.elects); err != nil {
		return err
	}
	if err := b.removeThrottle(v); err != nil {
		return err
	}
	if len(moves) > 0 { // only now is it known in which directories the new replicas are
		if dirs, err = b.planDirs(v, nil); err != nil {
			return err
		}
		b.printDirs(dirs)
	}
	return b.moveDirs(v, dirs)
}
