//go:build integration

package chaos

import (
	"fmt"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestLostBroker kills a broker under load. It returns during a slow replacement, which must be
// cancelled. It is then killed for good. A broker that a roll stops isn't lost.
func TestLostBroker(t *testing.T) {
	t.Parallel()
	l := layout{members: append(ourMembers(4, broker), ourMembers(1, controller)...), properties: []string{"min.insync.replicas=2"}}
	m := l.startServing(t)
	const set = "configs --alter --entity-type brokers --entity-default --add-config highwater.replace.lost.brokers."
	m.assign("large", 2, 1, 2, 3)
	m.fill("large", 8000)
	m.awaitTool(set+"bytes.per.second=1024", 0)
	m.awaitTool(set+"after.ms=500", 0)
	lost := m.Nodes[2]
	m.Kill(lost)
	m.awaitTool("doctor --watch 1s", 1, "Lost brokers that are being replaced: 3")
	m.Start(lost)
	m.awaitTool("topics --describe --topic large", 0, "Replicas: 1,2,3\t")

	m.awaitTool(set+"bytes.per.second=100000000", 0)
	running := m.load([]kind{fast})
	m.topics = append(m.topics, "large")
	m.Kill(lost)
	wait.For(t, "the replacement", func() error {
		v, err := m.describe()
		if err != nil {
			return err
		}
		for _, topic := range v.Topics {
			for _, p := range topic.Partitions {
				if slices.Contains(p.Replicas, 3) || len(p.ISR) != 3 {
					return fmt.Errorf("%s-%d has the replicas %v, and the ISR %v", *topic.Topic, p.Partition, p.Replicas, p.ISR)
				}
			}
		}
		return nil
	})
	running.progress("after the replacement")
	running.end()
	m.awaitTool("doctor --watch 1ms", 1, "down and have no replicas: 3")

	roll := m.operate("roll 2 --yes --restart", "true {id}")
	roll.await("Restarting node 2")
	m.Stop(m.Nodes[1])
	m.awaitTool("doctor --watch 1ms", 1, "A roll is running.")
	roll.interrupt()
}
