package sim

// This file has the producer and the group of TestUndelete.

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
)

// use writes to the topic, while leaders change and followers fall behind.
func (m *undeletion) use() {
	for range 5 + m.rand.IntN(15) {
		p, n := m.state(), m.anyBroker()
		switch do := m.rand.IntN(10); {
		case do < 3:
			m.produce(recordtest.Plain())
		case do < 6 && m.open == "":
			m.beginTransaction()
		case do < 5:
			m.endTransaction()
		case do == 6 && p.InISR(n.id):
			m.prefer(m.name, n)
		case do == 7 && n.id != p.Leader && m.oneIn(2):
			m.stop(n)
		case do == 7 && n.id != p.Leader:
			m.expel(n)
		case do == 8 && !p.InISR(n.id):
			m.rejoin(n)
		case do == 9 && m.open == "":
			m.replicate()
			r := m.leader()
			_, err := r.DeleteRecords(m.Now, min(r.Log().LogStartOffset()+1, r.HighWatermark()), newAck())
			must(err)
			m.replicate()
			m.replaceForgottenProducer()
		}
	}
	m.position++
	m.commit(m.position)
}

// replaceForgottenProducer starts a new producer if all records of the old one are deleted. A
// replica that copies the rest would know only its marker, and refuse its next sequence number,
// like Kafka.
func (m *undeletion) replaceForgottenProducer() {
	if !slices.ContainsFunc(m.acknowledged, func(r fatedRecord) bool { return r.producer == m.producer }) {
		m.producer, m.sequence = m.producer+1, 0
	}
}

func (m *undeletion) produce(o record.BatchOptions) string {
	value := fmt.Sprint(m.rand.Uint64())
	_, err := m.appendTo(m.leader(), batchOf(o, m.Now, []byte{}, []byte(value)), record.Client, nil)
	must(err)
	return value
}

// beginTransaction writes one record. As with old clients, the epoch stays the same.
func (m *undeletion) beginTransaction() {
	o := recordtest.Sequenced(m.producer, m.sequence)
	o.Transactional = true
	m.open = m.produce(o)
	m.sequence++
	m.replicate()
}

// chooseOutcome returns whether the open transaction commits.
func (m *undeletion) chooseOutcome() (commit bool) {
	commit = m.oneIn(2)
	m.committed[m.open], m.open = commit, ""
	return commit
}

func (m *undeletion) endTransaction() {
	kind := record.Abort
	if m.chooseOutcome() {
		kind = record.Commit
	}
	m.appendMarker(m.producer, kind)
	m.replicate()
}

func (m *undeletion) appendMarker(producer kafka.ProducerID, kind record.ControlType) {
	marker := record.Marker{Type: kind, CoordinatorEpoch: scriptedCoordinatorEpoch}
	_, err := m.appendTo(m.leader(), record.MarkerBatch(0, kafka.NoLeaderEpoch, m.Now.UnixMilli(), producer, 0, marker), record.Coordinator, nil)
	must(err)
}

// abortHanging does what an operator does after an unclean election, if no coordinator knows the
// outcomes.
func (m *undeletion) abortHanging() {
	for _, r := range fatesIn(m.leader().Log()) {
		if r.fate == "open" && r.value != m.open {
			m.appendMarker(r.producer, record.Abort)
		}
	}
}

func (m *undeletion) holdFollowers() {
	for _, n := range m.brokers {
		n.holdFetches(m.name, true)
	}
}

// replicate lets the ISR catch up, which commits the leader's whole log.
func (m *undeletion) replicate() {
	m.await("the followers", func() string {
		leader := m.leader()
		log := leader.Log()
		done := leader.HighWatermark() == log.EndOffset()
		for _, id := range m.state().ISR {
			m.c.node(id).holdFetches(m.name, false)
			r := m.c.node(id).replicaOf(m.name, 0)
			done = done && r != nil && r.Log().EndOffset() == log.EndOffset() && r.Log().LogStartOffset() >= log.LogStartOffset()
		}
		return unless(done, m.state(), leader.HighWatermark(), log.EndOffset())
	})
	m.holdFollowers()
	m.acknowledged = fatesIn(m.leader().Log())
}

// rejoin lets a broker catch up with whatever log it has.
func (m *undeletion) rejoin(n *raftNode) {
	n.holdFetches(m.name, false)
	m.boot(n)
	m.until("a larger ISR", func() bool { return slices.Contains(m.state().ISR, n.id) })
	m.replicate()
	for _, l := range n.broker.dir().Logs() {
		require(l.TopicID() != m.id || l.Partition().Topic == m.name, "broker %d still has %v", n.id, l.Partition())
	}
	for _, e := range fatesIn(n.replicaOf(m.name, 0).Log()) {
		require(slices.Contains(m.acknowledged, e), "broker %d has %v, and its leader %v", n.id, e, m.acknowledged)
	}
}

func fatesIn(l *storage.Log) []fatedRecord {
	return slices.DeleteFunc(fatesOf(batchesOf(l, 0)), func(r fatedRecord) bool { return r.offset < l.LogStartOffset() })
}

// informGroups brings the coordinator up to date. It may be started again instead.
func (m *undeletion) informGroups() {
	if m.oneIn(6) {
		m.stop(m.groups)
	}
	m.run(m.groups)
	m.sleep(time.Millisecond) // its shards load
	// OffsetFetch shows only what is committed, and that waits for a sync.
	m.until("the coordinator's commits", func() bool {
		return !slices.ContainsFunc(m.groups.broker.all(), func(r *replica.Replica) bool {
			return r.Partition().Topic == kafka.ConsumerOffsetsTopic && r.Log().MustSync()
		})
	})
}

func (m *undeletion) askGroups(req kmsg.Request) kmsg.Response {
	m.informGroups()
	resp, err := m.requestOnce(m.groups.visitor(), atMost{req, 9}, patience)
	must(err)
	return resp
}

func (m *undeletion) commit(offset int64) {
	resp := m.askGroups(&kmsg.OffsetCommitRequest{Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
		Topic: m.name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: storedCounter(offset)}},
	}}})
	must(kerr.ForCode(resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode))
}

// commits returns the group's offsets by topic.
func (m *undeletion) commits() map[string]int64 {
	req := &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberEpoch: -1}}}
	g, all := m.askGroups(req).(*kmsg.OffsetFetchResponse).Groups[0], map[string]int64{}
	must(kerr.ForCode(g.ErrorCode))
	for _, t := range g.Topics {
		require(kafka.CheckTopicName(t.Topic) == "", "OffsetFetch lists %s", t.Topic)
		all[t.Topic] = counterOf(t.Partitions[0].Offset)
	}
	return all
}
