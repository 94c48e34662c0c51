//go:build integration

package chaos

import "testing"

// TestDrainTakesOverReplacement drains a lost broker whose replacement would take hours.
func TestDrainTakesOverReplacement(t *testing.T) {
	t.Parallel()
	l := layout{members: append(ourMembers(3, broker), ourMembers(1, controller)...)}
	m := l.startServing(t)
	const set = "configs --alter --entity-type brokers --entity-default --add-config highwater.replace.lost.brokers."
	m.assign("large", 1, 1, 2)
	m.fill("large", 8000)
	m.awaitTool(set+"bytes.per.second=1024", 0)
	m.awaitTool(set+"after.ms=500", 0)
	m.Stop(m.Nodes[1])
	m.awaitTool("doctor --watch 1ms", 1, "Lost brokers that are being replaced: 2")
	m.operate("drain 2 --yes").await("Reassigned 1 partition")
}
