package sim

// The invariants are in internal/tiered/README.md.

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/remote"
)

// linkedBatch is a batch that some leader has appended.
type linkedBatch struct {
	record.Batch
	before *linkedBatch // nil if the leader had deleted it
	aborts bool
	// dropped is the newest offset of the metadata with which a leader has deleted its copy.
	dropped kafka.Offset
}

// tierOracle knows all batches, and which ones may be deleted.
type tierOracle struct {
	batches map[kafka.OffsetAndEpoch]*linkedBatch // by their last record
	seen    map[*raftNode]logMarks
	// expired is the highest log start offset that retention or an operator has allowed.
	expired kafka.Offset
	// given is like expired, but switching tiering off only counts as far as a leader has acted.
	given   kafka.Offset
	lastOff kafka.Offset // the last offset of the metadata with tiering off
	// released has, for each leader epoch, the log start offset that its leader has reached.
	released map[kafka.LeaderEpoch]kafka.Offset
	reuseOracle
}

func newTierOracle() tierOracle {
	return tierOracle{batches: map[kafka.OffsetAndEpoch]*linkedBatch{}, seen: map[*raftNode]logMarks{}, released: map[kafka.LeaderEpoch]kafka.Offset{}, reuseOracle: newReuseOracle()}
}

// logMarks is the state of a log at its last check.
type logMarks struct {
	log               *storage.Log
	revision          uint64
	start, local, end kafka.Offset
	last              *linkedBatch
}

// known checks that a batch is one that was appended.
func (o *tierOracle) known(b record.Batch) *linkedBatch {
	own := o.batches[kafka.OffsetAndEpoch{Offset: b.LastOffset(), Epoch: b.PartitionLeaderEpoch()}]
	require(own != nil && bytes.Equal(own.Batch, b), "T5: nobody has written the batch at offset %d", b.BaseOffset())
	return own
}

func (o *tierOracle) last(log *storage.Log) *linkedBatch {
	epoch, _ := log.EpochAt(log.EndOffset() - 1)
	return o.batches[kafka.OffsetAndEpoch{Offset: log.EndOffset() - 1, Epoch: epoch}]
}

// from returns the batches up to b that end at or after an offset.
func (b *linkedBatch) from(offset kafka.Offset) (all []*linkedBatch) {
	for ; b != nil && b.LastOffset() >= offset; b = b.before {
		all = append(all, b)
	}
	slices.Reverse(all)
	return all
}

// releaseUnwanted allows the deletion of all segments while tiering is off, or the topic is gone.
func (m *tiering) releaseUnwanted() {
	isKept := undelete.Has(m.image(), m.id.TopicID) && m.image().TopicByID(m.id.TopicID) == nil
	if remote.ModeOf(m.image(), tieredTopic) != storage.TierOn && !isKept && !m.forgotConfigs && !m.keepsAll {
		m.lastOff = m.image().Provenance().Offset
		for _, s := range m.segments() {
			epoch := s.Epochs[len(s.Epochs)-1].Epoch
			m.expired, m.released[epoch] = max(m.expired, s.Last+1), max(m.released[epoch], s.Last+1)
		}
	}
}

// finished reports whether a catalogue has a finished segment with a batch.
func (m *tiering) finished(c *tiered.Catalog, b *linkedBatch) bool {
	return slices.ContainsFunc(c.List(m.id).Segments, func(s *tiered.Segment) bool {
		return s.State == tiered.CopyFinished && slices.ContainsFunc(m.tier.uploads[s.ID], func(o record.Batch) bool { return bytes.Equal(o, b.Batch) })
	})
}

func (m *tiering) isReleased(b *linkedBatch) bool {
	for epoch, start := range m.released {
		if epoch >= b.PartitionLeaderEpoch() && b.LastOffset() < start {
			return true
		}
	}
	return false
}

// checkCatalog checks a change of the catalogue.
func (m *tiering) checkCatalog(before, after *tiered.Segment) {
	m.releaseUnwanted()
	if before == nil || after == nil {
		return
	}
	m.noteUpload(before, after)
	if m.standIns[before.ID] {
		return
	}
	deleted := before.State == tiered.CopyFinished && after.State == tiered.DeleteStarted
	for _, uploaded := range m.tier.uploads[before.ID] {
		b := m.known(uploaded)
		if deleted && m.keepsAll && b.LastOffset() >= m.expired {
			m.checkAllHave(b)
		} else if deleted && !m.finished(&m.tier.listed, b) {
			require(m.isReleased(b), "T4: offset %d goes with %+v", b.LastOffset(), before)
			require(b.dropped <= m.lastOff || b.LastOffset() < m.given, "T4: offset %d goes, although it was local when tiering came on again", b.LastOffset())
		}
	}
}

// check checks what a broker has just done to its log.
func (m *tiering) check(n *raftNode) {
	r := n.replicaOf(tieredTopic, 0)
	if r == nil {
		return
	}
	log, was := r.Log(), m.seen[n]
	m.learnMarkers(log)
	now := logMarks{log, log.Revision(), log.LogStartOffset(), log.LocalStartOffset(), log.EndOffset(), m.last(log)}
	m.excuseRepair(n, was, log)
	require(log.Damage() == nil || n.hadFault(log.Partition()), "T6: a broker without a fault finds damage")
	if now.start > m.expired {
		m.expired = max(m.expired, m.retained(was.last.from(m.expired), log.Config()))
		require(now.start <= m.expired, "T3: the log start of n%d is %d, but only %d is allowed", n.id, now.start, m.expired)
	}
	if leads, epoch := r.Leads(); leads {
		m.released[epoch] = max(m.released[epoch], now.start)
	}
	if p, _ := n.broker.image.Topic(tieredTopic).Partition(0); p.Leader == n.id { // its disk may have failed first
		m.given = max(m.given, now.start)
	} else if now.start > m.given {
		m.given = max(m.given, m.retained(was.last.from(m.given), log.Config()))
		require(now.start <= m.given, "T3: the follower n%d starts at %d, but its leaders have kept %d", n.id, now.start, m.given)
	}
	m.seen[n] = now
	if now == was || log.Err() != nil {
		return
	}
	if now.start != was.start || now.local != was.local || now.revision != was.revision {
		m.Log("n%d: start %d, local %d, end %d, %v", n.id, now.start, now.local, log.EndOffset(), log.Epochs())
	}
	if now.local > was.local && now.log == was.log {
		for _, x := range now.last.from(max(now.start, was.local)) {
			// A follower's answer may be older than its copy of the catalogue.
			skipped := now.revision != was.revision && (m.isReleased(x) || m.finished(&m.tier.listed, x))
			require(x.LastOffset() >= now.local || skipped || m.finished(&m.tier.clients[n].read, x), "T2: n%d has dropped offset %d, which isn't uploaded", n.id, x.LastOffset())
			if x.LastOffset() < now.local && x.LastOffset() < was.end {
				m.checkDropped(n, x)
			}
			if leads, _ := r.Leads(); leads && x.LastOffset() < now.local && now.revision == was.revision {
				x.dropped = max(x.dropped, n.broker.image.Provenance().Offset)
			}
		}
	}
	if now.log == was.log && now.revision == was.revision {
		return
	}
	if lacks, err := log.Tier().LacksProducers(); !lacks && err == nil && !log.Health().AwaitsRepair() {
		m.checkProducers(n, log, now.last.from(max(now.start, m.expired)))
	}
}

// retained returns the first offset that retention must keep.
func (m *tiering) retained(all []*linkedBatch, c *storage.Config) (start kafka.Offset) {
	var size int64
	for _, b := range all {
		size += int64(len(b.Batch))
	}
	for _, b := range all {
		size -= int64(len(b.Batch))
		if (c.RetentionBytes < 0 || size < c.RetentionBytes) && (c.RetentionTime < 0 || m.Now.Sub(time.UnixMilli(b.MaxTimestamp())) <= c.RetentionTime) {
			break
		}
		start = b.NextOffset()
	}
	return start
}

// checkProducers checks that a log knows the last batch and the open transaction of each producer.
func (m *tiering) checkProducers(n *raftNode, log *storage.Log, all []*linkedBatch) {
	last, open := map[kafka.ProducerID]*linkedBatch{}, map[kafka.ProducerID]*linkedBatch{}
	for _, x := range all {
		id := x.ProducerID()
		if x.Control() {
			delete(open, id)
		} else if x.HasProducerID() {
			last[id], open[id] = x, cmp.Or(open[id], x)
		}
	}
	for _, p := range log.Producers() {
		if x, first := last[p.ProducerID], open[p.ProducerID]; x != nil {
			require(p.LastSequence == x.LastSequence() && (first != nil) == (p.CurrentTxnFirstOffset >= 0) && (first == nil || p.CurrentTxnFirstOffset <= first.BaseOffset()),
				"T7: n%d has %+v after offset %d", n.id, p, x.LastOffset())
			delete(open, p.ProducerID)
		}
	}
	require(len(open) == 0, "T7: n%d has forgotten an open transaction", n.id)
}

// read fetches once, checks the response, and returns the next offset.
func (m *tiering) read(n *raftNode, offset kafka.Offset, committed int8) kafka.Offset {
	p := m.consume(n, tieredTopic, 0, offset, committed)
	if n.tiered() == nil || n.failing {
		return offset
	}
	log := n.tiered().Log()
	require(p.ErrorCode != kerr.OffsetOutOfRange.Code || offset < m.expired || offset > log.EndOffset(), "T5: offset %d of n%d is out of range", offset, n.id)
	want, aborted := m.last(log).from(offset), p.AbortedTransactions
	for got, rest, _ := record.Next(p.RecordBatches); got != nil; got, rest, _ = record.Next(rest) {
		if n.hadFault(log.Partition()) && got.Check() != nil { // the consumer notices that
			break
		}
		own := m.known(got)
		for n.hadFault(log.Partition()) && len(want) > 0 && want[0].NextOffset() <= min(m.expired, got.BaseOffset()) {
			want = want[1:] // no repair can get records that the leader has deleted
		}
		if len(want) == 0 || (want[0].before == nil && want[0].BaseOffset() > offset) { // the oracle lacks the link
			return got.NextOffset()
		}
		require(own == want[0], "T5: n%d serves offset %d of epoch %d for offset %d", n.id, got.BaseOffset(), got.PartitionLeaderEpoch(), offset)
		begun := func(a kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			return a.ProducerID == got.ProducerID() && a.FirstOffset <= got.LastOffset()
		}
		if own.aborts {
			aborted = slices.DeleteFunc(aborted, begun)
		} else if committed == 1 && got.Transactional() && !got.Control() && offset >= m.expired {
			end := slices.IndexFunc(want, func(x *linkedBatch) bool { return x.Control() && x.ProducerID() == got.ProducerID() })
			require(end >= 0 && want[end].aborts == slices.ContainsFunc(aborted, begun), "T5: n%d has the wrong outcome for offset %d: %v", n.id, got.BaseOffset(), aborted)
		}
		if offset < log.LocalStartOffset() {
			m.c.Stats["remote batches read"]++
		}
		want, offset = want[1:], got.NextOffset()
	}
	return offset
}

// checkTimes compares some searches by time with the batches.
func (m *tiering) checkTimes(n *raftNode) {
	log := n.tiered().Log()
	all := m.last(log).from(log.LogStartOffset())
	if len(all) == 0 || all[0].BaseOffset() > log.LogStartOffset() {
		return
	}
	f := func(ask, least int64) {
		want := all[slices.IndexFunc(all, func(x *linkedBatch) bool { return x.MaxTimestamp() >= least })]
		got := m.search(n, ask)
		require(got.Offset >= want.BaseOffset() && got.Offset <= want.LastOffset() && got.Timestamp >= least, "T5: time %d gives %+v, not offset %d", ask, got, want.LastOffset())
	}
	some := all[m.rand.IntN(len(all))].MaxTimestamp()
	f(some, some)
	if log.Tier().HasRemoteOnly() { // like Kafka, a local search includes deleted records
		f(replica.MaxTimestamp, slices.MaxFunc(all, func(a, b *linkedBatch) int { return cmp.Compare(a.MaxTimestamp(), b.MaxTimestamp()) }).MaxTimestamp())
	}
}

func (m *tiering) search(n *raftNode, timestamp int64) kmsg.ListOffsetsResponseTopicPartition {
	req, q := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
	q.Timestamp, req.ReplicaID = timestamp, -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: tieredTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{q}}}
	return m.handle(n, req, 11).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
}
