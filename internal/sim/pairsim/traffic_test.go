package pairsim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
)

// The topics. The script writes to the table, which is compacted, and producers to the stream.
const (
	stream = "stream"
	table  = "table"
)

func batchOf(o record.BatchOptions, now time.Time, key string, value []byte) []byte {
	b := record.NewBuilder(o)
	b.Append(now.UnixMilli(), []byte(key), value)
	batch, err := b.Build()
	must(err)
	return batch
}

// send appends a batch with acks=all.
func (m *model) send(p *process, r *replica.Replica, batch []byte, origin record.Origin) (storage.Appended, error) {
	check := r.Log().Config().Validation(r.Partition(), origin, m.now)
	v, err := record.Validate(batch, &check)
	must(err)
	var acks replica.Acks
	acks.Reset(1, func() {})
	ack := acks.Add()
	a, err := r.Append(m.now, v, replica.AppendOptions{Acks: -1, Origin: origin, Since: kafka.NoLeaderEpoch}, ack)
	v.Release()
	coordinates, _ := r.LeadsSince()
	if require(!coordinates || p.set.Serving(), "broker %d may load a coordinator", p.id); err != nil {
		return a, err
	}
	// A deposed leader that has missed the freeze can append, but never commit.
	term, newest := p.agent.State().Term, m.term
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
	return a, errLost
}

func (m *model) checkWrite(p *process, term, newest int64, epoch kafka.LeaderEpoch) {
	term = max(term, 1)
	require(term >= newest || m.split, "two primaries: broker %d writes in term %d, after a write in %d", p.id, term, newest)
	m.term, m.epochs[term] = max(m.term, term), max(m.epochs[term], epoch)
	require(term == 1 || epoch > m.epochs[term-1], "term %d writes in epoch %d, but the one before reached %d", term, epoch, m.epochs[term-1])
}

func (m *model) producerID(p *process) kafka.ProducerID {
	resp := p.decide(&kmsg.AllocateProducerIDsRequest{BrokerID: int32(p.id), BrokerEpoch: int64(p.epoch)}).(*kmsg.AllocateProducerIDsResponse)
	must(kerr.ForCode(resp.ErrorCode))
	require(!m.producers[resp.ProducerIDStart], "producer ID %d is handed out twice", resp.ProducerIDStart)
	m.producers[resp.ProducerIDStart] = true
	return resp.ProducerIDStart
}

func (m *model) newValue() string {
	m.values++
	return fmt.Sprintf("<value %d>", m.values)
}

// produce is an idempotent producer. It tries any broker of either cluster, but like a client it
// never returns to an older leader epoch.
func (m *model) produce(partition int32) {
	id, sequence, value := kafka.NoProducerID, int32(0), m.newValue()
	newest, unclean := kafka.NoLeaderEpoch, 0
	m.repeat(nil, 60*time.Millisecond, func() {
		p := m.clusters[m.rng.IntN(2)].any()
		r, err := p.set.Lookup(stream, partition)
		if err != nil || p.dead || m.quiet {
			return
		}
		leads, epoch := r.Leads()
		if !leads || epoch < newest && p.set.Serving() || id < 0 && !p.set.Serving() {
			return
		}
		if id < 0 {
			id, sequence, unclean = m.producerID(p), 0, m.unclean
		}
		if p.set.Serving() {
			newest = epoch
		}
		a, err := m.send(p, r, batchOf(recordtest.Sequenced(id, sequence), m.now, value, []byte(value)), record.Client)
		if errors.Is(err, kerr.OutOfOrderSequenceNumber) {
			require(unclean != m.unclean, "producer %d can't go on: %v", id, err)
			id, value = kafka.NoProducerID, m.newValue()
		}
		if err != nil {
			return
		}
		m.logf("broker %d acknowledges %s at %d/%d, duplicate %v", p.id, value, partition, a.FirstOffset, a.Duplicate)
		m.acknowledged = append(m.acknowledged, value)
		if _, now := r.Leads(); !a.Duplicate && now == epoch && !p.dead && m.oneIn(10) {
			_, err := m.send(p, r, batchOf(recordtest.Sequenced(id, sequence+2), m.now, "gap", nil), record.Client)
			require(err != nil, "producer %d has left a gap", id)
		}
		if sequence, value = sequence+1, m.newValue(); m.oneIn(20) {
			id = kafka.NoProducerID
		}
	})
}

// pipeline starts a producer. Its result goes on after a promotion that has lost batch 1, while
// batches 3 and 4 overtake batch 2.
func (m *model) pipeline(a *cluster) (resume func(*cluster)) {
	id := m.producerID(a.any())
	batch := func(sequence int32) []byte {
		return batchOf(recordtest.Sequenced(id, sequence), m.now, fmt.Sprint("pipelined", id), []byte("x"))
	}
	if !m.oneIn(3) { // or the copy doesn't know the producer
		m.put(a, table, 0, batch(0))
	}
	return func(b *cluster) {
		m.calm()
		m.settle(false)
		r := b.leader(table, 0)
		leader, _ := r.LeaderAndEpoch()
		var taken []int32
		for _, sequence := range []int32{3, 4, 2, 3, 4, 6, 6} {
			end := r.Log().EndOffset()
			if _, _ = m.send(b.broker(leader), r, batch(sequence), record.Client); r.Log().EndOffset() > end {
				taken = append(taken, sequence)
			}
		}
		require(slices.Equal(taken, []int32{2, 3, 4}), "the log has taken the batches %v", taken)
	}
}

// put repeats a write of the script until it is acknowledged.
func (m *model) put(c *cluster, topic string, n int32, batch []byte) {
	m.await("a write to "+topic, func() string {
		r := c.leader(topic, n)
		if r == nil {
			return "no leader"
		}
		id, _ := r.LeaderAndEpoch()
		_, err := m.send(c.broker(id), r, slices.Clone(batch), record.Coordinator)
		return unless(err == nil, err)
	})
}

func (m *model) set(c *cluster, key string, value []byte) {
	m.put(c, table, 0, batchOf(recordtest.Plain(), m.now, key, value))
}

func (m *model) putValue(c *cluster, topic string, n int32) {
	value := m.newValue()
	m.put(c, topic, n, batchOf(recordtest.Plain(), m.now, value, []byte(value)))
	m.acknowledged = append(m.acknowledged, value)
}

func (c *cluster) create(name string, partitions int32) bool {
	return c.decide(&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: partitions, ReplicationFactor: 3}}}).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode == 0
}

func (c *cluster) grow(partitions int) {
	c.decide(&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: stream, Count: int32(partitions)}}})
}

// administer changes the metadata of any cluster that lets it.
func (m *model) administer() {
	c, n := m.clusters[m.rng.IntN(2)], fmt.Sprint(100+m.rng.IntN(3))
	if m.quiet || c.state().Role == pair.None {
		return
	}
	before := c.settings()
	switch remove := m.oneIn(3); m.rng.IntN(5) {
	case 0:
		if !c.create("extra", 1) && remove {
			c.decide(&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("extra")}}})
		}
	case 1:
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "retention.ms", Value: &n}
		if remove {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		c.decide(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: stream, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{change},
		}}})
	case 2:
		c.decide(&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &n}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: float64(1 + m.rng.IntN(3)), Remove: remove}},
		}}})
	case 3:
		c.decide(&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: n, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:x", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
		}}})
	case 4:
		c.decide(&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{
			ResourceType: kmsg.ACLResourceTypeAny, ResourceName: &n, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
		}}})
	}
	require(c.settings() == before || c.state().Role == pair.Primary, "%s changes its metadata as %s", c.name, c.state().Role)
}
