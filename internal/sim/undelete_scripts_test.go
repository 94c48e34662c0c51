package sim

import (
	"bytes"
	"testing"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record/recordtest"
)

// undeleteScripts reach what random rounds rarely do.
var undeleteScripts = map[string]simulation{
	"epoch-first": onKeptTopic((*undeletion).restoreShorterCopy),
	"earlier-txn": onKeptTopic((*undeletion).restoreEarlierTransaction),
	"unplanned":   onKeptTopic((*undeletion).restoreUnseenCopy),
	"renamed":     onKeptTopic((*undeletion).renameUnnoticed),
	"hidden":      onKeptTopic((*undeletion).hideStaleRecord),
}

func TestUndeleteScripts(t *testing.T) { sweepScripts(t, 1, undeleteScripts) }

func (m *undeletion) roles() (leader, follower *raftNode) {
	replicas := m.state().Replicas
	return m.c.node(replicas[0]), m.c.node(replicas[1])
}

// restoreShorterCopy leaves no complete copy. The longest one is that of a former leader.
func (m *undeletion) restoreShorterCopy() {
	_, next := m.roles()
	m.produce(recordtest.Plain())
	m.produce(recordtest.Plain())
	m.prefer(m.name, next)
	m.produce(recordtest.Plain())
	m.deleteUnnoticed()
	m.halt(m.brokers...)
	m.unharmed = nil
	m.restore(m.plan(m.brokers...))
}

// restoreEarlierTransaction uses a copy whose open transaction is not the one with the outcome.
func (m *undeletion) restoreEarlierTransaction() {
	_, stale := m.roles()
	m.beginTransaction()
	m.stop(stale)
	m.endTransaction()
	m.beginTransaction()
	m.deleteUnnoticed()
	m.endWithoutTopic()
	m.restore(m.plan(stale))
}

// restoreUnseenCopy lets the source's copy turn up after the plan.
func (m *undeletion) restoreUnseenCopy() {
	source, _ := m.roles()
	m.beginTransaction()
	m.deleteUnnoticed()
	m.endWithoutTopic()
	command := m.plan(source)
	command.Sources[0] = undelete.Source{Broker: source.id, LastEpoch: kafka.NoLeaderEpoch, Missing: true}
	m.safe = false
	m.restore(command)
}

// hideStaleRecord gives a follower a record below its log start, where the restored partition has
// one of an older epoch. A crash could bring it back.
func (m *undeletion) hideStaleRecord() {
	source, stale := m.roles()
	m.produce(recordtest.Plain())
	m.replicate()
	m.produce(recordtest.Plain())
	m.produce(recordtest.Plain())
	m.stop(source)
	hidden := m.produce(recordtest.Plain())
	m.replicate()
	_, err := m.leader().DeleteRecords(m.Now, replica.ToHighWatermark, newAck())
	must(err)
	m.deleteUnnoticed()
	m.update(stale)
	m.command(calls.Undelete.Request(m.plan(source)))
	m.awaitRecovery()
	m.rejoin(stale)
	for _, s := range m.c.data.segmentsOf(stale, stale.logIn(m.name, 0).Path()) {
		require(!bytes.Contains(s.data, []byte(hidden)), "%s has a record that the leader never had", s.name)
	}
}

// renameUnnoticed lets a broker see the deletion and the new name in one image.
func (m *undeletion) renameUnnoticed() {
	source, late := m.roles()
	m.deleteUnnoticed()
	command := m.plan(source)
	m.name, command.Name = "renamed", "renamed"
	m.command(calls.Undelete.Request(command))
	m.update(late)
	m.awaitRecovery()
	m.rejoin(late)
}
