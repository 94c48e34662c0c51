package keptsim

import (
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
)

func (m *model) partition() metadata.Partition {
	p, _ := m.image.TopicByID(m.id).Partition(0)
	return p
}

func (m *model) replica(id kafka.BrokerID) *replica.Replica {
	r, err := m.brokers[id-1].set.LookupID(m.id, 0)
	must(err)
	return r
}

func (m *model) leader() *replica.Replica { return m.replica(m.partition().Leader) }

// elect begins a leader epoch.
func (m *model) elect(leader kafka.BrokerID, isr []kafka.BrokerID) {
	r := schema.NewPartitionChangeRecord()
	r.TopicID, r.PartitionID, r.Leader, r.ISR, r.LeaderRecoveryState = m.id, 0, int32(leader), kafka.Int32s(isr), int8(metadata.Recovered)
	m.write(controller.Record{Message: r})
	for _, b := range m.brokers {
		b.update()
	}
}

func (m *model) append(batch record.Batch, origin record.Origin) {
	r := m.leader()
	v := recordtest.Validate(m.t, batch, r.Log().Config().Validation(r.Partition(), origin, m.now))
	defer v.Release()
	_, err := r.Append(m.now, v, replica.AppendOptions{Acks: 1, Origin: origin, Since: kafka.NoLeaderEpoch}, nil)
	must(err)
}

func (m *model) produce(o record.BatchOptions) string {
	value := fmt.Sprint(m.rng.Uint64())
	m.append(recordtest.Batch(m.t, o, m.now.UnixMilli(), value), record.Client)
	return value
}

// begin opens a transaction with one record. As with old clients, the epoch stays the same.
func (m *model) begin() {
	o := recordtest.Sequenced(m.producer, m.sequence)
	o.Transactional = true
	m.open = m.produce(o)
	m.sequence++
	m.replicate()
}

// decide returns whether the open transaction commits.
func (m *model) decide() (commit bool) {
	commit = m.oneIn(2)
	m.committed[m.open], m.open = commit, ""
	return commit
}

func (m *model) end() {
	marker := record.Marker{Type: record.Abort, CoordinatorEpoch: coordinatorEpoch}
	if m.decide() {
		marker.Type = record.Commit
	}
	m.append(record.MarkerBatch(0, kafka.NoLeaderEpoch, m.now.UnixMilli(), m.producer, 0, marker), record.Coordinator)
	m.replicate()
}

// replicate lets the ISR catch up, which commits the leader's whole log.
func (m *model) replicate() {
	for _, id := range m.partition().ISR {
		m.catchUp(id)
	}
	m.acknowledged = contents(m.leader().Log())
}

func (m *model) catchUp(id kafka.BrokerID) {
	leader, r := m.leader(), m.replica(id)
	for range 100 {
		p, follows := r.Position()
		if !follows {
			return
		}
		var out replica.Read
		err := leader.Read(m.now, replica.Reader{Follower: id, FollowerEpoch: -1},
			replica.ReadRequest{Offset: p.Offset, MaxBytes: 1 << 20, LeaderEpoch: p.LeaderEpoch, LastFetchedEpoch: p.LastEpoch}, &out)
		bytes := make([]byte, out.Records.Len())
		if len(bytes) > 0 {
			_, err = out.Records.ReadAt(bytes, 0)
			out.Records.Release()
		}
		switch {
		case errors.Is(err, kerr.OffsetOutOfRange):
			err = r.TakeLeaderRange(m.now, p, leader.Log().LogStartOffset(), leader.Log().EndOffset())
		case out.Diverging:
			_, err = r.TruncateDiverging(m.now, p, replication.EpochEnd{Epoch: out.DivergingEpoch, End: out.DivergingEnd})
		case err == nil:
			must(r.AppendFetched(m.now, p, replica.Fetched{Records: bytes, HighWatermark: out.HighWatermark, LogStart: out.LogStart}))
			if len(bytes) == 0 {
				return
			}
		}
		must(err)
	}
	require(false, "broker %d doesn't catch up", id)
}

// use writes to the topic, while leaders change and followers fall behind.
func (m *model) use() {
	for range 5 + m.rng.IntN(15) {
		p, b := m.partition(), m.brokers[m.rng.IntN(3)]
		switch do := m.rng.IntN(10); {
		case do < 3:
			m.produce(recordtest.Plain())
		case do < 6 && m.open == "":
			m.begin()
		case do < 5:
			m.end()
		case do == 6 && p.InISR(b.id):
			m.elect(b.id, p.ISR)
		case do == 7 && b.id != p.Leader:
			if m.elect(p.Leader, slices.DeleteFunc(slices.Clone(p.ISR), func(id kafka.BrokerID) bool { return id == b.id })); m.oneIn(2) {
				b.stop()
			}
		case do == 8 && !p.InISR(b.id):
			m.rejoin(b)
		case do == 9 && m.open == "":
			m.replicate()
			r := m.leader()
			var acks replica.Acks
			acks.Reset(1, func() {})
			_, err := r.DeleteRecords(m.now, min(r.Log().LogStartOffset()+1, r.HighWatermark()), acks.Add())
			must(err)
			m.replicate()
		}
	}
	m.position++
	m.commit(m.name, m.id, m.position)
}

// rejoin lets a broker catch up with whatever log it has.
func (m *model) rejoin(b *broker) {
	b.run()
	m.catchUp(b.id)
	want := contents(m.leader().Log())
	for _, e := range contents(m.replica(b.id).Log()) {
		require(slices.Contains(want, e), "broker %d has %v, and its leader %v", b.id, e, want)
	}
	if m.replica(b.id).Log().LogStartOffset() == m.leader().Log().LogStartOffset() {
		m.elect(m.partition().Leader, append(slices.Clone(m.partition().ISR), b.id))
	}
}

// entry is a record, with the marker that has ended its transaction.
type entry struct {
	offset      kafka.Offset
	value, fate string
}

func contents(l *storage.Log) (all []entry) {
	r := l.BatchesFrom(l.LogStartOffset())
	defer r.Close()
	open := map[kafka.ProducerID][]int{}
	for {
		b, err := r.Next()
		if must(err); b == nil {
			return all
		}
		b, err = r.Whole()
		must(err)
		for rec, err := range b.All() {
			must(err)
			switch id := b.ProducerID(); {
			case rec.Offset < l.LogStartOffset():
			case b.Control():
				marker, _ := record.ParseMarker(rec.Key, rec.Value)
				for _, i := range open[id] {
					if all[i].fate = "abort"; marker.Type == record.Commit {
						all[i].fate = "commit"
					}
				}
				delete(open, id)
			case b.Transactional():
				open[id], all = append(open[id], len(all)), append(all, entry{rec.Offset, string(rec.Value), "open"})
			default:
				all = append(all, entry{rec.Offset, string(rec.Value), ""})
			}
		}
	}
}
