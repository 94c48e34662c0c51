package sim

// This file has the producers, the administrator and the cleaner of TestStandby.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
)

// The topics. The script writes to the table, which is compacted, and producers to the stream.
const (
	stream = "stream"
	table  = "table"
)

// send appends a batch with acks=all.
func (m *pairing) send(p *raftNode, r *replica.Replica, batch []byte, origin record.Origin) (storage.Appended, error) {
	ack := newAck()
	a, err := m.appendTo(r, batch, origin, ack)
	coordinates, _ := r.LeadsSince()
	require(!coordinates || p.broker.replicas.Serving(), "broker %d may load a coordinator", p.id)
	if err != nil {
		return a, err
	}
	// A deposed leader that has missed the freeze can append, but never commit.
	term, newest := p.agent().State().Term, m.term
	_, epoch := r.Leads()
	for range 40 {
		if settled, err := ack.Result(); settled {
			if err == nil && !a.Duplicate {
				m.checkWrite(p, term, newest, epoch)
			}
			return a, err
		}
		m.sleep(50 * time.Millisecond)
	}
	return a, errTimeout
}

func (m *pairing) checkWrite(p *raftNode, term, newest int64, epoch kafka.LeaderEpoch) {
	term = max(term, 1)
	require(term >= newest || m.split, "two primaries: broker %d writes in term %d, after a write in %d", p.id, term, newest)
	m.term, m.epochs[term] = max(m.term, term), max(m.epochs[term], epoch)
	require(term == 1 || epoch > m.epochs[term-1], "term %d writes in epoch %d, but the one before reached %d", term, epoch, m.epochs[term-1])
}

// producerID returns the first ID of a new block.
func (m *pairing) producerID(s *side) (id kafka.ProducerID) {
	m.await("a producer ID", func() string {
		b := s.image().Broker(s.anyBroker().id)
		resp := s.decide(&kmsg.AllocateProducerIDsRequest{BrokerID: int32(b.ID), BrokerEpoch: int64(b.Epoch)}).(*kmsg.AllocateProducerIDsResponse)
		id = resp.ProducerIDStart
		return unless(resp.ErrorCode == 0, resp.ErrorCode)
	})
	require(!m.producers[id], "producer ID %d is handed out twice", id)
	m.producers[id] = true
	return id
}

func (m *pairing) newValue() string {
	m.values++
	return fmt.Sprintf("<value %d>", m.values)
}

// produce is an idempotent producer. It tries any broker of either cluster, but like a client it
// never returns to an older leader epoch.
func (m *pairing) produce(partition int32) {
	id, sequence, value := kafka.NoProducerID, int32(0), m.newValue()
	newest, unclean := kafka.NoLeaderEpoch, 0
	m.begin(m.forever(150*time.Millisecond, func() {
		s := m.sides[m.rand.IntN(2)]
		p := s.anyBroker()
		r := p.replicaOf(stream, partition)
		if r == nil || !p.serves() || m.quiet {
			return
		}
		leads, epoch := r.Leads()
		serving := p.broker.replicas.Serving()
		if !leads || (serving && epoch < newest) || (!serving && id < 0) {
			return
		}
		if id < 0 {
			id, sequence, unclean = m.producerID(s), 0, m.unclean
			return
		}
		if serving {
			newest = epoch
		}
		a, err := m.send(p, r, batchOf(recordtest.Sequenced(id, sequence), m.Now, []byte(value), []byte(value)), record.Client)
		if errors.Is(err, kerr.OutOfOrderSequenceNumber) {
			require(unclean != m.unclean, "producer %d can't go on: %v", id, err)
			id, value = kafka.NoProducerID, m.newValue()
		}
		if err != nil {
			return
		}
		m.Log("broker %d acknowledges %s at %d/%d, duplicate %v", p.id, value, partition, a.FirstOffset, a.Duplicate)
		m.acknowledged = append(m.acknowledged, value)
		if _, now := r.Leads(); !a.Duplicate && now == epoch && p.replicaOf(stream, partition) == r && m.oneIn(10) {
			_, err := m.send(p, r, batchOf(recordtest.Sequenced(id, sequence+2), m.Now, []byte("gap"), nil), record.Client)
			require(err != nil, "producer %d has left a gap", id)
		}
		sequence, value = sequence+1, m.newValue()
		if m.oneIn(20) {
			id = kafka.NoProducerID
		}
	}))
}

// pipeline starts a producer. Its result goes on after a promotion that has lost batch 1, while
// batches 3 and 4 overtake batch 2.
func (m *pairing) pipeline(a *side) (resume func(*side)) {
	id := m.producerID(a)
	batch := func(sequence int32) []byte {
		return batchOf(recordtest.Sequenced(id, sequence), m.Now, []byte(fmt.Sprint("pipelined", id)), []byte("x"))
	}
	if !m.oneIn(3) { // or the copy doesn't know the producer
		m.put(a, table, 0, batch(0))
	}
	return func(b *side) {
		m.calm()
		m.settle(false)
		m.until("disks that take writes", func() bool {
			return !slices.ContainsFunc(b.brokers, func(n *raftNode) bool { return n.filled || !n.serves() || n.broker.dir().Space().Full() })
		})
		r := b.leaderOf(table, 0)
		leader, _ := r.LeaderAndEpoch()
		var taken []int32
		for _, sequence := range []int32{3, 4, 2, 3, 4, 6, 6} {
			end := r.Log().EndOffset()
			_, _ = m.send(b.c.node(leader), r, batch(sequence), record.Client)
			if r.Log().EndOffset() > end {
				taken = append(taken, sequence)
			}
		}
		require(slices.Equal(taken, []int32{2, 3, 4}), "the log has taken the batches %v", taken)
	}
}

// put repeats a write of the script until it is acknowledged.
func (m *pairing) put(s *side, topic string, n int32, batch []byte) {
	m.await("a write to "+topic, func() string {
		r := s.leaderOf(topic, n)
		if r == nil {
			return "no leader"
		}
		id, _ := r.LeaderAndEpoch()
		_, err := m.send(s.c.node(id), r, batch, record.Coordinator)
		return unless(err == nil, err)
	})
}

func (m *pairing) set(s *side, key string, value []byte) {
	m.put(s, table, 0, batchOf(recordtest.Plain(), m.Now, []byte(key), value))
}

func (m *pairing) putValue(s *side, topic string, n int32) {
	value := m.newValue()
	m.put(s, topic, n, batchOf(recordtest.Plain(), m.Now, []byte(value), []byte(value)))
	m.acknowledged = append(m.acknowledged, value)
}

func (s *side) createTopic(name string, partitions int32) bool {
	return s.image().Topic(name) == nil && s.create(name, partitions, s.brokers...) != nil
}

// grow adds partitions. The controller refuses that while too few brokers take new replicas.
func (s *side) grow(partitions int) {
	req := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: stream, Count: int32(partitions)}}}
	s.await("more partitions", func() string {
		code := s.decide(req).(*kmsg.CreatePartitionsResponse).Topics[0].ErrorCode
		return unless(code != kerr.InvalidReplicationFactor.Code, kerr.ForCode(code))
	})
}

// administer changes the metadata of any cluster that lets it.
func (m *pairing) administer() {
	s, n := m.sides[m.rand.IntN(2)], fmt.Sprint(100+m.rand.IntN(3))
	if m.quiet || s.state.Role == pair.None {
		return
	}
	switch remove := m.oneIn(3); m.rand.IntN(5) {
	case 0:
		if !s.createTopic("extra", 1) && remove {
			s.decide(&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("extra")}}})
		}
	case 1:
		req := topicConfigRequest(stream, "retention.ms", n)
		if remove {
			req.Resources[0].Configs[0].Op = kmsg.IncrementalAlterConfigOpDelete
		}
		s.decide(req)
	case 2:
		s.decide(&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &n}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: float64(1 + m.rand.IntN(3)), Remove: remove}},
		}}})
	case 3:
		s.decide(&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: n, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:x", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
		}}})
	case 4:
		s.decide(&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{
			ResourceType: kmsg.ACLResourceTypeAny, ResourceName: &n, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
		}}})
	}
}

const deleteRetention = 3 * time.Second

// clean compacts the table on all replicas.
func (s *side) clean() { s.cleanExcept(nil) }

func (s *side) cleanExcept(spared *raftNode) {
	for _, p := range s.brokers {
		if p == spared {
			continue
		}
		r := p.replicaOf(table, 0)
		_, err := r.Log().Seal(s.Now)
		must(err)
		dirty, err := r.Log().CleanRange(s.Now)
		must(err)
		if dirty.CleanableBytes > 0 {
			_, err = s.c.data.cleaner().Clean(r.Log(), dirty, s.Now)
			must(cmp.Or(err, r.Log().Dir().Checkpoints().WriteCleanedOffsets()))
		}
	}
}
