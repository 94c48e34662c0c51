package maintain

import (
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

const aboutBalance = `Spreads each partition over the racks, and evens out the brokers' replicas, bytes and leaders.

  highwater balance --bootstrap-server HOST:PORT [--throttle BYTES]

It shows its plan and asks before it changes anything. You can interrupt it and repeat it.
`

// RunBalance implements highwater balance.
func RunBalance(e *tool.Env) int { return runMaintenance(e, balanceCommand) }

func balanceCommand(base *maintenance) error {
	base.Is(tool.NeedsNoArgs)
	leadersOnly := base.Flag("leaders-only", "Even out only the leaders. This copies no data.")
	ignoreRacks := base.Flag("disable-rack-aware", "Ignore the brokers' racks.")
	m, err := newMover(base, aboutBalance)
	if err != nil {
		return err
	}
	if len(m.Rest) > 0 {
		return fmt.Errorf("unexpected argument %q; the command balances the whole cluster", m.Rest[0])
	}
	if err := m.connect(); err != nil {
		return err
	}
	v, err := m.steadyView()
	if err != nil {
		return err
	}
	moves, err := balancePlan(v, m.Has(leadersOnly), m.Has(ignoreRacks))
	if err != nil {
		return err
	}
	if err := m.printPlan(v, moves); err != nil {
		return err
	}
	if slices.ContainsFunc(v.Brokers, func(b safety.Broker) bool { return !b.Live || b.Cordoned }) {
		m.Env.Println("Brokers that are down or cordoned get nothing, and their partitions stay where they are. See `highwater help drain`.")
	}
	all := func(safety.Partition, kafka.BrokerID) bool { return true }
	n := len(v.awaitingElection(all))
	m.report.Elections = &n
	if n > 0 {
		m.Env.Printf("The preferred leader will be elected in %s.\n", tool.Many(n, "partition"))
	} else if len(moves) == 0 && len(m.throttledTopics(v)) == 0 {
		m.change.State = nothingToDo
		m.Env.Println("There is nothing to do.")
		return nil
	}
	if err := m.permit("balance the cluster", safety.Reassign(&v.Cluster, moves)); err != nil {
		return err
	}
	if err := m.confirm(); err != nil {
		return err
	}
	if err := m.carryOut(v, moves); err != nil {
		return err
	}
	if v, err = m.electPreferred(0, all); err != nil {
		return err
	}
	return m.removeThrottle(v)
}

// balancePlan returns the ongoing moves, which an interrupted run may have left, and the new ones.
func balancePlan(v *clusterView, leadersOnly, ignoreRacks bool) (moves []safety.Move, err error) {
	open, partitions := v.Layout()
	var rackless []kafka.BrokerID
	for i, b := range open {
		open[i].LeaderRank = v.LeaderRacks[b.ID]
		if ignoreRacks || b.Rack == "" {
			open[i].Rack, rackless = "", append(rackless, b.ID)
		}
	}
	planner := balance.Even
	if leadersOnly {
		planner = balance.Leaders
	} else if len(rackless) > 0 && len(rackless) < len(open) {
		return nil, fmt.Errorf("only some brokers have a rack; set broker.rack on %s, or use --disable-rack-aware", namedNodes("broker", rackless))
	}
	more, planned := planner(open, partitions), map[kafka.TopicPartition]bool{}
	for _, move := range more {
		planned[move.Partition] = true
	}
	for _, p := range v.Partitions {
		if p.Moving() && !planned[p.ID] {
			moves = append(moves, safety.Move{Partition: p.ID, Replicas: p.Target()})
		}
	}
	return append(moves, more...), nil
}
