package tiersim

// The invariants are in docs/internals/tiered-storage.md.

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/kept"
	"github.com/highwater/highwater/internal/partition/remote"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/partition/tiered"
	"github.com/highwater/highwater/internal/record"
)

// batch is a batch that some leader has appended.
type batch struct {
	record.Batch
	before *batch // nil if the leader had deleted it
	aborts bool
	// dropped is the newest offset of the metadata with which a leader has deleted its copy.
	dropped kafka.Offset
}

// oracle knows all batches, and which ones may be deleted.
type oracle struct {
	unclean bool                            // elections may lose records
	batches map[kafka.OffsetAndEpoch]*batch // by their last record
	content map[kafka.UUID]map[*batch]bool  // of each upload
	// expired is the highest log start offset that retention or an operator has allowed.
	expired kafka.Offset
	// given is like expired, but switching tiering off only counts as far as a leader has acted.
	given   kafka.Offset
	lastOff kafka.Offset // the last offset of the metadata with tiering off
	// released has, for each leader epoch, the log start offset that its leader has reached.
	released map[kafka.LeaderEpoch]kafka.Offset
}

// marks is the state of a log at its last check.
type marks struct {
	log          *storage.Log
	revision     uint64
	start, local kafka.Offset
	last         *batch
}

// known checks that a batch is one that was appended.
func (o *oracle) known(b record.Batch) *batch {
	own := o.batches[kafka.OffsetAndEpoch{Offset: b.LastOffset(), Epoch: b.PartitionLeaderEpoch()}]
	require(own != nil && bytes.Equal(own.Batch, b), "T5: nobody has written the batch at offset %d", b.BaseOffset())
	return own
}

func (o *oracle) last(log *storage.Log) *batch {
	epoch, _ := log.EpochAt(log.EndOffset() - 1)
	return o.batches[kafka.OffsetAndEpoch{Offset: log.EndOffset() - 1, Epoch: epoch}]
}

// from returns the batches up to b that end at or after an offset.
func (b *batch) from(offset kafka.Offset) (all []*batch) {
	for ; b != nil && b.LastOffset() >= offset; b = b.before {
		all = append(all, b)
	}
	slices.Reverse(all)
	return all
}

// releaseUnwanted allows the deletion of all segments while tiering is off, or the topic is gone.
func (w *world) releaseUnwanted() {
	if remote.ModeOf(w.image, "t") != storage.TierOn && !kept.Has(w.image, topicID) && !w.forgotConfigs {
		w.lastOff = w.image.Provenance().Offset
		for _, s := range w.listed.List(partition).Segments {
			epoch := s.Epochs[len(s.Epochs)-1].Epoch
			w.expired, w.released[epoch] = max(w.expired, s.Last+1), max(w.released[epoch], s.Last+1)
		}
	}
}

// finished reports whether a catalogue has a finished segment with a batch.
func (w *world) finished(c *tiered.Catalog, b *batch) bool {
	return slices.ContainsFunc(c.List(partition).Segments, func(s *tiered.Segment) bool { return s.State == tiered.CopyFinished && w.content[s.ID][b] })
}

func (w *world) isReleased(b *batch) bool {
	for epoch, start := range w.released {
		if epoch >= b.PartitionLeaderEpoch() && b.LastOffset() < start {
			return true
		}
	}
	return false
}

// checkStep checks a change of the catalogue.
func (w *world) checkStep(before, after *tiered.Segment) {
	switch {
	case before == nil || after == nil || before.State == after.State:
	case after.State == tiered.CopyFinished:
		require(w.objects[after.ID] != nil, "T1: %+v has no objects", after)
		require(!w.objects[after.ID].damaged, "T1: %+v has a damaged batch", after)
	case after.State == tiered.DeleteStarted:
		for b := range w.content[before.ID] {
			require(before.State != tiered.CopyFinished || w.isReleased(b) || w.finished(&w.listed, b), "T4: offset %d goes with %+v", b.LastOffset(), before)
			require(before.State != tiered.CopyFinished || b.dropped <= w.lastOff || b.LastOffset() < w.given || w.finished(&w.listed, b),
				"T4: offset %d goes, although it was local when tiering came on again", b.LastOffset())
		}
	}
}

// check checks what a broker has just done to its log.
func (w *world) check(b *broker) {
	r := b.replica()
	if r == nil {
		return
	}
	log, was := r.Log(), b.seen
	now := marks{log, log.Revision(), log.LogStartOffset(), log.LocalStartOffset(), w.last(log)}
	if now.start > w.expired {
		w.expired = max(w.expired, w.retained(was.last.from(w.expired), log.Config()))
		require(now.start <= w.expired, "T3: the log start of b%d is %d, but only %d is allowed", b.id, now.start, w.expired)
	}
	if leads, epoch := r.Leads(); leads {
		w.released[epoch] = max(w.released[epoch], now.start)
	}
	if p, _ := b.set.Image().Topic("t").Partition(0); p.Leader == b.id { // its disk may have failed first
		w.given = max(w.given, now.start)
	} else if now.start > w.given {
		w.given = max(w.given, w.retained(was.last.from(w.given), log.Config()))
		require(now.start <= w.given, "T3: the follower b%d starts at %d, but its leaders have kept %d", b.id, now.start, w.given)
	}
	if b.seen = now; now == was || log.Err() != nil {
		return
	}
	if now.start != was.start || now.local != was.local || now.revision != was.revision {
		w.log("b%d: start %d, local %d, end %d, %v", b.id, now.start, now.local, log.EndOffset(), log.Epochs())
	}
	if now.local > was.local && now.log == was.log {
		for _, x := range now.last.from(max(now.start, was.local)) {
			// A follower's answer may be older than its copy of the catalogue.
			skipped := now.revision != was.revision && (w.isReleased(x) || w.finished(&w.listed, x))
			require(x.LastOffset() >= now.local || skipped || w.finished(&b.listed, x), "T2: b%d has dropped offset %d, which isn't uploaded", b.id, x.LastOffset())
			if leads, _ := r.Leads(); leads && x.LastOffset() < now.local && now.revision == was.revision {
				x.dropped = max(x.dropped, b.set.Image().Provenance().Offset)
			}
		}
	}
	if now.log == was.log && now.revision == was.revision {
		return
	}
	if lacks, err := log.Tier().LacksProducers(); !lacks && err == nil && !log.Health().AwaitsRepair() {
		w.checkProducers(b, log, now.last.from(max(now.start, w.expired)))
	}
}

// retained returns the first offset that retention must keep.
func (w *world) retained(all []*batch, c *storage.Config) (start kafka.Offset) {
	var size int64
	for _, b := range all {
		size += int64(len(b.Batch))
	}
	for _, b := range all {
		size -= int64(len(b.Batch))
		if (c.RetentionBytes < 0 || size < c.RetentionBytes) && (c.RetentionTime < 0 || w.now.Sub(time.UnixMilli(b.MaxTimestamp())) <= c.RetentionTime) {
			break
		}
		start = b.NextOffset()
	}
	return start
}

// checkProducers checks that a log knows the last batch and the open transaction of each producer.
func (w *world) checkProducers(b *broker, log *storage.Log, all []*batch) {
	last, open := map[kafka.ProducerID]*batch{}, map[kafka.ProducerID]*batch{}
	for _, x := range all {
		if id := x.ProducerID(); x.Control() {
			delete(open, id)
		} else if x.HasProducerID() {
			last[id], open[id] = x, cmp.Or(open[id], x)
		}
	}
	for _, p := range log.Producers() {
		if x, first := last[p.ProducerID], open[p.ProducerID]; x != nil {
			require(p.LastSequence == x.LastSequence() && (first != nil) == (p.CurrentTxnFirstOffset >= 0) && (first == nil || p.CurrentTxnFirstOffset <= first.BaseOffset()),
				"T7: b%d has %+v after offset %d", b.id, p, x.LastOffset())
			delete(open, p.ProducerID)
		}
	}
	require(len(open) == 0, "T7: b%d has forgotten an open transaction", b.id)
}

// read fetches once, checks the response, and returns the next offset.
func (w *world) read(b *broker, offset kafka.Offset, committed int8) kafka.Offset {
	req, q := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	q.FetchOffset, q.PartitionMaxBytes = offset, 1+150*w.rng.Int32N(5)
	req.ReplicaID, req.IsolationLevel, req.Topics = -1, committed, []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{q}}}
	resp, err := b.ask(req)
	must(err)
	p := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if b.replica() == nil || b.doomed {
		return offset
	}
	log := b.replica().Log()
	require(p.ErrorCode != kerr.OffsetOutOfRange.Code || offset < w.expired || offset > log.EndOffset(), "T5: offset %d of b%d is out of range", offset, b.id)
	want, aborted := w.last(log).from(offset), p.AbortedTransactions
	for got, rest, _ := record.Next(p.RecordBatches); got != nil; got, rest, _ = record.Next(rest) {
		if b.damaged && got.Check() != nil { // the consumer notices that
			break
		}
		own := w.known(got)
		for b.damaged && len(want) > 0 && want[0].NextOffset() <= min(w.expired, got.BaseOffset()) {
			want = want[1:] // no repair can get records that the leader has deleted
		}
		if len(want) == 0 || want[0].before == nil && want[0].BaseOffset() > offset { // the oracle lacks the link
			return got.NextOffset()
		}
		require(own == want[0], "T5: b%d serves offset %d of epoch %d for offset %d", b.id, got.BaseOffset(), got.PartitionLeaderEpoch(), offset)
		begun := func(a kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			return a.ProducerID == got.ProducerID() && a.FirstOffset <= got.LastOffset()
		}
		if own.aborts {
			aborted = slices.DeleteFunc(aborted, begun)
		} else if committed == 1 && got.Transactional() && !got.Control() && offset >= w.expired {
			end := slices.IndexFunc(want, func(m *batch) bool { return m.Control() && m.ProducerID() == got.ProducerID() })
			require(end >= 0 && want[end].aborts == slices.ContainsFunc(aborted, begun), "T5: b%d has the wrong outcome for offset %d: %v", b.id, got.BaseOffset(), aborted)
		}
		if offset < log.LocalStartOffset() {
			events["read a remote batch"]++
		}
		want, offset = want[1:], got.NextOffset()
	}
	return offset
}

// checkTimes compares some searches by time with the batches.
func (w *world) checkTimes(b *broker) {
	log := b.replica().Log()
	all := w.last(log).from(log.LogStartOffset())
	if len(all) == 0 || all[0].BaseOffset() > log.LogStartOffset() {
		return
	}
	f := func(ask, least int64) {
		req, q := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
		q.Timestamp, req.ReplicaID = ask, -1
		req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{q}}}
		resp, err := b.ask(req)
		must(err)
		want := all[slices.IndexFunc(all, func(x *batch) bool { return x.MaxTimestamp() >= least })]
		got := resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		require(got.Offset >= want.BaseOffset() && got.Offset <= want.LastOffset() && got.Timestamp >= least, "T5: time %d gives %+v, not offset %d", ask, got, want.LastOffset())
	}
	some := all[w.rng.IntN(len(all))].MaxTimestamp()
	if f(some, some); log.Tier().HasRemoteOnly() { // like Kafka, a local search includes deleted records
		f(replica.MaxTimestamp, slices.MaxFunc(all, func(a, b *batch) int { return cmp.Compare(a.MaxTimestamp(), b.MaxTimestamp()) }).MaxTimestamp())
	}
}
