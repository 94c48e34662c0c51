package sim

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// partitionCheck checks the partitions after each step of a broker:
//   - Committed records are the same on every replica and are never lost (D2).
//   - An acknowledged record is committed (D1).
//   - Every replica that the controller may elect has all committed records (I2).
//   - A new leader has all committed records (D3).
//   - A fetch from an earlier process of a broker is refused (D4).
//   - Once the faults end, all replicas become equal (D18).
type partitionCheck struct {
	droppedEnds map[kafka.TopicPartition]offsetRange  // by a failed directory
	coordinated map[kafka.TopicPartition]kafka.Offset // the highest high watermark of a coordinator's log

	c         *RaftCluster
	delta     *metadata.Delta // all committed records of the metadata log
	newest    *metadata.Image // the image of delta
	committed map[int32][]written
	ledger    map[int32][]record.Batch // the committed batches, if the run has transactions or a reader
	replicas  map[*replica.Replica]*progress
	// crashed contains the brokers that have crashed and may still be missing committed records.
	crashed map[kafka.BrokerID]crashed
	// watch, if not nil, is called after each change of newest.
	watch    func(before *metadata.Image)
	acks     int
	calmAcks int

	registered   map[int32]*schema.RegisterBrokerRecord // the latest record of each broker
	registeredAt map[kafka.BrokerID]kafka.Offset        // of the first record with that epoch
	deleted      map[int32]kafka.Offset                 // the highest offset of any DeleteRecords
	started      map[int32]kafka.Offset                 // the highest log start of any replica
	erasures     map[int32]*erasure
}

// written is a batch below the high watermark.
type written struct {
	entry
	id uint64 // the number that the producer gave the record
}

type progress struct {
	storedStart   kafka.Offset // see checkErasure
	longest       kafka.Offset // the highest log end offset
	highWatermark kafka.Offset
	leads         kafka.LeaderEpoch // the epoch in which it leads, or -1
	end           kafka.Offset      // the log's end offset
	isr           []kafka.BrokerID  // as it knows it, if it leads
}

// crashed describes a process that terminated without warning.
type crashed struct {
	epoch kafka.BrokerEpoch
	lossy bool // its disk may have lost data that wasn't synced
}

func newPartitionCheck(c *RaftCluster) *partitionCheck {
	return &partitionCheck{c: c, delta: metadata.NewDelta(metadata.Empty()), newest: metadata.Empty(), committed: make(map[int32][]written), replicas: make(map[*replica.Replica]*progress),
		crashed: make(map[kafka.BrokerID]crashed), registered: make(map[int32]*schema.RegisterBrokerRecord),
		droppedEnds: map[kafka.TopicPartition]offsetRange{}, coordinated: map[kafka.TopicPartition]kafka.Offset{}, ledger: map[int32][]record.Batch{},
		registeredAt: make(map[kafka.BrokerID]kafka.Offset), deleted: make(map[int32]kafka.Offset), started: make(map[int32]kafka.Offset),
		erasures: map[int32]*erasure{}}
}

// checkRegistrations checks that a process keeps its broker epoch when it registers twice in a row.
// As in Kafka, it gets a new epoch if a late request of another process came in between. All three
// records can be in one batch.
func (k *partitionCheck) checkRegistrations(b raftloop.Batch) {
	for i, value := range b.Records {
		id, version, body, err := schema.ReadFrameHeader(value)
		var now schema.RegisterBrokerRecord
		if err != nil || id != schema.IDRegisterBrokerRecord || schema.ReadAll(&now, body, version) != nil {
			continue
		}
		was := k.registered[now.BrokerID]
		if was != nil && was.IncarnationID == now.IncarnationID && was.BrokerEpoch != now.BrokerEpoch {
			k.c.w.Fail("D5", "the same process of broker %d has epoch %d, and had %d", now.BrokerID, now.BrokerEpoch, was.BrokerEpoch)
		}
		if was == nil || was.BrokerEpoch != now.BrokerEpoch {
			k.registeredAt[kafka.BrokerID(now.BrokerID)] = b.BaseOffset + kafka.Offset(i)
		}
		k.registered[now.BrokerID] = &now
	}
}

// replay applies a committed batch of the metadata log unless another node has already delivered
// it.
func (k *partitionCheck) replay(b raftloop.Batch) {
	if b.BaseOffset <= k.delta.At().Offset {
		return
	}
	replay(k.delta, b)
	old, before := k.newest, k.newest.Topic(topicName)
	k.newest, _ = k.delta.Apply()
	k.checkRegistrations(b)
	k.whole()
	k.noteLastResorts(old)
	k.c.data.noteUncleanElections()
	if k.watch != nil {
		k.watch(old)
	}
	if t := k.newest.Topic(topicName); t != nil {
		if before == nil && k.c.data.undeleting && !undelete.Has(old, t.ID) {
			k.c.w.Abandon(createdAgain)
			return
		}
		for id, p := range t.Partitions() {
			var was metadata.Partition
			known := false
			if before != nil {
				was, known = before.Partition(id)
			}
			if !known || was.PartitionEpoch != p.PartitionEpoch {
				k.c.w.Log("partition %d: leader %d of epoch %d, ISR %v, ELR %v, last known ELR %v", id, p.Leader, p.LeaderEpoch, p.ISR, p.ELR, p.LastKnownELR)
			}
			if m, ours := safeguard.MoveOf(old, t.ID, id, &was); ours && !p.HasReplica(m.From) {
				k.c.Stats["replicas replaced"]++
			}
			k.checkRemoval(old, id, &was, &p)
			k.followErasure(id, &was, &p)
			if !k.c.data.copies {
				k.electable(id, &p)
			}
			k.checkState(id, &p)
		}
	}
}

// noteLastResorts finds the elections that need not keep all records, in Kafka either. The last
// leader has lost its unsynced end with its directory, and can't know that. No replica is eligible,
// because the others have crashed, and one of them isn't there for the comparison.
func (k *partitionCheck) noteLastResorts(old *metadata.Image) {
	failed := k.c.nodes[len(k.c.nodes)-1].id
	absent := func(id kafka.BrokerID) bool {
		b := old.Broker(id)
		return b == nil || !b.Active() || !k.c.node(id).serves()
	}
	for t := range old.Topics() {
		for id, was := range t.Partitions() {
			end := k.droppedEnds[kafka.TopicPartition{Topic: t.Name, Partition: id}]
			dropped := !end.empty() && !was.Incomplete(failed)
			awaited := was.Leader == kafka.NoBroker && len(was.ISR)+len(was.ELR) == 0 && slices.Contains(was.LastKnownELR, failed)
			if dropped && awaited && k.c.stateOf(t.Name, id).Leader != kafka.NoBroker && slices.ContainsFunc(was.Replicas, absent) {
				k.c.w.waive(noEligibleCopy, end, lossInvariants...)
			}
		}
	}
}

func (k *partitionCheck) end(partition int32) kafka.Offset {
	if c := k.committed[partition]; len(c) > 0 {
		return c[len(c)-1].last + 1
	}
	return 0
}

// look checks the partitions of a broker.
func (k *partitionCheck) look(b *broker) {
	if k.c.data.copies {
		return
	}
	for _, r := range b.all() {
		if b.offline != nil && r.Log().Dir() == b.offline.Dir {
			continue
		}
		if r.Partition().Topic != topicName {
			if k.c.data.losesFiles() {
				k.lookAtCoordinator(b, r)
			}
			continue
		}
		p, known := k.replicas[r]
		if !known {
			p = &progress{leads: -1}
			k.replicas[r] = p
		}
		k.checkErasure(b, r, p, !known)
		id := r.Partition().Partition
		hw := r.HighWatermark()
		if hw > p.highWatermark {
			k.compare(b, r, max(p.highWatermark, r.Log().LogStartOffset(), k.c.data.rotBelow[rotPlace{b.n.id, id}], k.c.data.cleaned[id]), hw)
			k.checkSlowReader(b, r, p.highWatermark)
		}
		k.checkOffsets(b, r)
		b.noteStart(r.Log())
		leads, epoch := r.Leads()
		if leads {
			k.checkShrink(b, r, p)
			k.checkOwnEpoch(b, r, epoch)
		} else {
			p.isr = nil
		}
		end := r.Log().EndOffset()
		p.longest = max(p.longest, end)
		if hw == p.highWatermark && end == p.end && ((leads && p.leads == epoch) || (!leads && p.leads < 0)) {
			continue // nothing has changed since the previous step
		}
		state, ok := k.partition(id)
		newest := leads && ok && state.LeaderEpoch == epoch
		if newest && hw > p.highWatermark {
			k.electable(id, &state)
		}
		if leads && p.leads == epoch && hw > p.highWatermark {
			k.checkSynced(b, r)
			k.checkRacks(b, r)
		}
		k.checkReaders(b, r)
		p.highWatermark = hw
		if end < p.end {
			k.c.Stats["partition truncations"]++
		}
		p.end, k.c.data.copied[rotPlace{b.n.id, id}] = end, min(end, k.end(id))
		if !leads {
			p.leads = -1
		} else if newest && p.leads != epoch {
			p.leads = epoch
			k.c.Stats["partition leaders"]++
			b.countElection(r.Log())
			k.c.w.Log("n%d leads %v in epoch %d, log end %d, hw %d, ISR %v", b.n.id, r.Partition(), epoch, r.Log().EndOffset(), hw, state.ISR)
			if end < k.end(id) {
				k.c.w.failAt(ownRange(id, end, k.end(id)), "D3", "node %d leads %v in epoch %d, its log ends at %d, committed are %d", b.n.id, r.Partition(), epoch, end, k.end(id))
			}
		}
	}
	for _, r := range b.all() {
		k.c.data.lookAtCompacted(b, r)
	}
}

// compare checks the batches between an old and a new high watermark. The first replica with a
// batch below its high watermark defines what is committed, and the others must match it.
func (k *partitionCheck) compare(b *broker, r *replica.Replica, from, to kafka.Offset) {
	id := r.Partition().Partition
	if b.n.damaged[r.Partition()] >= activeRotted {
		k.c.data.commitFromFiles(r.Log(), to)
		return
	}
	if to < k.end(id) {
		// DeleteRecords can raise a follower's high watermark to the middle of a committed batch.
		for find(k.committed[id], to) < 0 {
			to--
		}
	}
	for _, batch := range k.c.data.batches(r.Log(), from, to) {
		if batch.BaseOffset() == k.end(id) {
			k.commit(id, batch)
			continue
		}
		if batch.BaseOffset() > k.end(id) {
			k.c.data.commitGap(r.Log(), to)
			return
		}
		c, e := k.committed[id], writtenOf(batch)
		if i := find(c, e.base); i < 0 || c[i] != e {
			was := written{}
			if i >= 0 {
				was = c[i]
			}
			k.c.w.Fail("D2", "node %d has at committed offset %d of %v record %d of epoch %d, not %d of epoch %d", b.n.id, e.base, r.Partition(), e.id, e.epoch, was.id, was.epoch)
			return
		}
	}
}

// commit adds the next batch to the committed ones.
func (k *partitionCheck) commit(id int32, batch record.Batch) {
	k.committed[id] = append(k.committed[id], writtenOf(batch))
	d := k.c.data
	d.records[id] = appendRecords(d.records[id], batch)
	if d.txns != nil || d.recorder != nil {
		k.ledger[id] = append(k.ledger[id], slices.Clone(batch))
	}
}

func writtenOf(batch record.Batch) written {
	w := written{entry: entry{batch.BaseOffset(), batch.LastOffset(), batch.PartitionLeaderEpoch(), sumOf(batch)}}
	for rec, err := range batch.All() {
		if err == nil && !batch.Control() && rec.Value != nil {
			w.id = binary.BigEndian.Uint64(rec.Value)
		}
	}
	return w
}

func find(c []written, base kafka.Offset) int {
	if i, ok := slices.BinarySearchFunc(c, base, func(w written, o kafka.Offset) int { return cmp.Compare(w.base, o) }); ok {
		return i
	}
	return -1
}

// batches returns the batches of a log from one offset up to another, including remote ones.
func (d *partitions) batches(l *storage.Log, from, to kafka.Offset) (all []record.Batch) {
	for _, b := range d.remoteBatches(l, from) {
		if b.BaseOffset() < to {
			all, from = append(all, b), b.NextOffset()
		}
	}
	for from < to {
		s, err := l.Read(from, 1<<20, true, to)
		must(err)
		got := file{data: make([]byte, s.Len())}
		_, err = s.ReadAt(got.data, 0)
		s.Release()
		before := from
		for _, b := range got.batches() {
			all, from = append(all, b), b.NextOffset()
		}
		require(err == nil && from > before, "S5: %v has no intact batch at %d (%v)", l.Partition(), from, err)
	}
	return all
}

// remoteBatches returns the batches from an offset on that a log has only in remote storage.
func (d *partitions) remoteBatches(l *storage.Log, from kafka.Offset) []record.Batch {
	if d.uploaded == nil || from >= l.LocalStartOffset() {
		return nil
	}
	return slices.DeleteFunc(d.uploaded(l), func(b record.Batch) bool { return b.LastOffset() < from || b.BaseOffset() >= l.LocalStartOffset() })
}

// electable checks that each member of the ISR and of the ELR has all committed records because the
// controller may elect any of them.
func (k *partitionCheck) electable(id int32, state *metadata.Partition) {
	for _, m := range slices.Concat(state.ISR, state.ELR) {
		if r := k.c.node(m).replicaOf(topicName, id); r != nil && r.Log().EndOffset() < k.end(id) && !k.barred(r, m, state) {
			k.c.w.failAt(ownRange(id, r.Log().EndOffset(), k.end(id)), "I2", "partition %d is committed up to %d, the log of node %d ends at %d, and it may be elected: ISR %v, ELR %v", id, k.end(id), m, r.Log().EndOffset(), state.ISR, state.ELR)
		}
	}
}

// barred reports whether an eligible replica knows that it lacks records, and can't be elected for
// now. It has lost files, or has been truncated into a missing segment. The check applies again if
// its broker is unfenced without a report.
func (k *partitionCheck) barred(r *replica.Replica, id kafka.BrokerID, state *metadata.Partition) bool {
	if !r.Log().Incomplete() {
		return false
	}
	if state.InISR(id) { // it has joined with a missing segment
		return state.Barred(id)
	}
	b, p := k.newest.Broker(id), k.replicas[r]
	if truncated := p != nil && p.longest >= k.end(r.Partition().Partition); truncated {
		return state.Incomplete(id) || (b != nil && b.Fenced)
	}
	// After a crash, a broker vouches for its logs before it has opened them.
	vouched := b != nil && b.Fenced && extension.CrashExcept.IsSet(&k.c.node(id).broker.registration.UnknownTags)
	return k.c.node(id).hadFault(r.Partition()) && (state.Barred(id) || vouched || state.Directory(id) == kafka.DirLost)
}

// fetched checks the response to a fetch from an earlier process of a broker. The fetch must be
// refused because the broker may have lost its log since (KIP-903).
func (k *partitionCheck) fetched(r *rpc.Request, body []byte) {
	k.c.Stats["fetches of earlier processes"]++
	for _, t := range decodeFetch(body, r.Version).Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 && p.DivergingEndOffset < 0 {
				k.c.w.Fail("D4", "a fetch from an earlier process of a broker is answered for partition %d", p.Partition)
			}
		}
	}
}

// acked is called when a producer receives a response without an error.
func (k *partitionCheck) acked(partition int32, offset kafka.Offset, id uint64) {
	k.acks++
	k.c.Stats["acks"]++
	if k.c.calm {
		k.calmAcks++
	}
	c := k.committed[partition]
	if i := find(c, offset); i < 0 || c[i].id != id {
		k.c.w.Fail("D1", "record %d was acknowledged at offset %d of partition %d, which is not committed there", id, offset, partition)
	}
}

// logEnds returns the log end offset of each replica, or -1 for one without a log.
func (k *partitionCheck) logEnds(id int32, replicas []kafka.BrokerID) (ends []kafka.Offset) {
	for _, m := range replicas {
		end := kafka.NoOffset
		if r := k.c.node(m).replicaOf(topicName, id); r != nil {
			end = r.Log().EndOffset()
		}
		ends = append(ends, end)
	}
	return ends
}

// converged checks at the end of a run that all replicas are equal and in the ISR.
func (k *partitionCheck) converged(partitions int) {
	if k.calmAcks == 0 && k.c.operated.IsZero() {
		k.c.w.Fail("D18", "nothing was acknowledged after healing")
	}
	for id := range int32(partitions) {
		p, ok := k.partition(id)
		if !ok || p.Leader == kafka.NoBroker || len(p.ISR) != len(p.Replicas) {
			k.c.w.Fail("D18", "partition %d has leader %d and ISR %v of %v after healing; the logs end at %v", id, p.Leader, p.ISR, p.Replicas, k.logEnds(id, p.Replicas))
			continue
		}
		k.checkMoved(id, &p)
		for _, m := range p.Replicas {
			b := k.c.node(m).broker
			r, err := b.replicas.Lookup(topicName, id)
			if err != nil {
				k.c.w.Fail("D18", "node %d has no replica of partition %d: %v", m, id, err)
				continue
			}
			if end := r.Log().EndOffset(); end != k.end(id) || r.HighWatermark() != end {
				k.c.w.Fail("D18", "partition %d: the log of node %d ends at %d with high watermark %d, committed are %d", id, m, end, r.HighWatermark(), k.end(id))
				continue
			}
			start := max(r.Log().LogStartOffset(), k.c.data.cleaned[id]) // checkFiles has seen the rest
			all := k.c.data.batches(r.Log(), start, k.end(id))
			kept := slices.DeleteFunc(slices.Clone(k.committed[id]), func(e written) bool { return e.last < start })
			for i, e := range kept {
				if i >= len(all) || writtenOf(all[i]) != e {
					k.c.w.failAt(ownRange(id, e.base, e.last+1), "D1", "node %d lost record %d at offset %d of partition %d", m, e.id, e.base, id)
					break
				}
			}
			k.checkEpochs(b, r, kept)
		}
	}
	for _, n := range k.c.nodes {
		if n.serves() {
			n.broker.checkCompacted(true)
		}
	}
}
