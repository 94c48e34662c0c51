package storage

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
)

// producers is the state of a log's idempotent and transactional producers. It depends only on the
// log's records, so followers and a restarted leader arrive at the same state. It determines
// whether a batch is new, a duplicate or out of order, and which transactions are undecided.
//
// An append has two steps: check changes nothing, and apply is called after the bytes have been
// written. A rejected or failed append therefore has no effect on the state.
type producers struct {
	byID map[kafka.ProducerID]*producer

	// ongoing contains the open transactions. unreplicated contains those that have ended but whose
	// marker is at or above the high watermark. Both are sorted by first offset. unreplicated omits
	// a transaction if another one began before it and ended after it, so it is sorted by marker
	// too.
	ongoing      []txn
	unreplicated []txn

	// Records below end have been applied. snapshot is the offset of the newest snapshot file.
	end      kafka.Offset
	snapshot kafka.Offset
}

// producer is the state of one producer id. Most fields have the same meaning as in Kafka's
// ProducerStateEntry.
type producer struct {
	id               kafka.ProducerID
	epoch            kafka.ProducerEpoch // -1 before the first batch
	coordinatorEpoch int32               // -1 before the first marker
	lastTimestamp    int64
	txnFirstOffset   kafka.Offset // -1 if no transaction is open
	since            kafka.Offset // offset of its first batch; 0 if it comes from a snapshot
	n                int          // number of batches, oldest first
	batches          [maxDuplicates]batchMeta
}

// maxDuplicates is the number of batches remembered per producer, and therefore limits
// max.in.flight.requests.per.connection for idempotent producers. Kafka uses the same constant.
const maxDuplicates = 5

// batchMeta describes a batch of a producer.
type batchMeta struct {
	lastSequence int32
	delta        int32 // last offset - first offset
	lastOffset   kafka.Offset
	timestamp    int64
}

// txn is a transaction.
type txn struct {
	producerID  kafka.ProducerID
	firstOffset kafka.Offset
	lastOffset  kafka.Offset // offset of its marker; -1 while the transaction is open
	aborted     bool
}

// newProducers returns the state of a log that is empty below start.
func newProducers(start kafka.Offset) *producers {
	return &producers{end: start, snapshot: start}
}

// add adds a producer. It allocates the map lazily because most partitions have no idempotent
// producers.
func (ps *producers) add(p *producer) {
	if ps.byID == nil {
		ps.byID = map[kafka.ProducerID]*producer{}
	}
	ps.byID[p.id] = p
}

// firstSequence returns the first record's sequence number.
func (b *batchMeta) firstSequence() int32 {
	// This is equivalent to Kafka's DefaultRecordBatch.decrementSequence.
	if b.lastSequence < b.delta {
		return int32(int64(1)<<31 - int64(b.delta-b.lastSequence))
	}
	return b.lastSequence - b.delta
}

// firstOffset returns the first record's offset.
func (b *batchMeta) firstOffset() kafka.Offset { return b.lastOffset - int64(b.delta) }

// lastSequence returns the last sequence number, or -1 if no batch is known.
func (p *producer) lastSequence() int32 {
	if p.n == 0 {
		return kafka.NoSequence
	}
	return p.batches[p.n-1].lastSequence
}

func (p *producer) addBatch(b batchMeta) {
	if p.n == maxDuplicates {
		copy(p.batches[:], p.batches[1:])
		p.n--
	}
	p.batches[p.n] = b
	p.n++
}

func (p *producer) setEpoch(e kafka.ProducerEpoch) {
	if p.epoch != e {
		p.epoch, p.n = e, 0
	}
}

// duplicate returns the batch with the same sequence numbers among the producer's last five, or
// nil.
func (ps *producers) duplicate(b *record.Facts) *batchMeta {
	p := ps.byID[b.ProducerID]
	if p == nil || p.epoch != b.ProducerEpoch {
		return nil
	}
	for i := range p.n {
		if m := &p.batches[i]; m.lastSequence == b.LastSequence && m.firstSequence() == b.BaseSequence {
			return m
		}
	}
	return nil
}

// check returns an error if the batch b must not be appended. b must already have its offsets. Only
// appends by a leader are checked, because a follower accepts whatever its leader has accepted.
func (ps *producers) check(b *record.Facts, origin record.Origin, tv int16, tp kafka.TopicPartition) error {
	if origin == record.Replica || origin == record.RaftLeader {
		return nil
	}
	p := ps.byID[b.ProducerID]
	if b.Control {
		if b.Marker == record.UnknownControl {
			return nil // an empty control batch: the cleaner removed the transaction from the log
		}
		return p.checkMarker(b, tv, tp)
	}
	if p == nil {
		// The producer is unknown, perhaps because retention has deleted its batches. Accept any
		// first sequence number.
		return nil
	}
	if b.ProducerEpoch < p.epoch {
		return kerr.InvalidProducerEpoch.With("Epoch of producer %d at offset %d in %s is %d, which is < the last seen epoch %d (TV-1)",
			b.ProducerID, b.FirstOffset, tp, b.ProducerEpoch, p.epoch)
	}
	if origin == record.Client {
		if err := p.checkSequence(b, tp); err != nil {
			return err
		}
	}
	if p.txnFirstOffset >= 0 && !b.Transactional {
		return kerr.InvalidTxnState.With("Expected transactional write from producer %d at offset (offset=%d, segment=[-1:-1]) in partition %s",
			b.ProducerID, b.FirstOffset, tp)
	}
	return nil
}

func (p *producer) checkSequence(b *record.Facts, tp kafka.TopicPartition) error {
	if b.ProducerEpoch != p.epoch {
		if b.BaseSequence != 0 && p.epoch != kafka.NoProducerEpoch {
			return kerr.OutOfOrderSequenceNumber.With("Invalid sequence number for new epoch of producer %d at offset %d in partition %s: %d (request epoch), %d (seq. number), %d (current producer epoch)",
				b.ProducerID, b.FirstOffset, tp, b.ProducerEpoch, b.BaseSequence, p.epoch)
		}
		return nil
	}
	last := p.lastSequence()
	if p.epoch == kafka.NoProducerEpoch || int64(b.BaseSequence) == int64(last)+1 || b.BaseSequence == 0 && last == 1<<31-1 {
		return nil
	}
	return kerr.OutOfOrderSequenceNumber.With("Out of order sequence number for producer %d at offset %d in partition %s: %d (incoming seq. number), %d (current end sequence number)",
		b.ProducerID, b.FirstOffset, tp, b.BaseSequence, last)
}

// checkMarker rejects markers of older producer epochs and older coordinators. Since
// transaction.version 2 (KIP-890), every transaction ends with a higher epoch, so a marker that
// doesn't increase the epoch is stale. There are two exceptions: a marker retried after its
// transaction has ended, and a marker with the highest possible epoch.
func (p *producer) checkMarker(b *record.Facts, tv int16, tp kafka.TopicPartition) error {
	if p == nil {
		return nil
	}
	if b.ProducerEpoch < p.epoch {
		return kerr.InvalidProducerEpoch.With("Epoch of producer %d is %d, which is smaller than the last seen epoch %d", b.ProducerID, b.ProducerEpoch, p.epoch)
	}
	if tv >= 2 && b.ProducerEpoch == p.epoch && p.txnFirstOffset >= 0 && p.epoch != math.MaxInt16 {
		return kerr.InvalidProducerEpoch.With("Epoch of producer %d at offset %d in %s is %d, which is <= the last seen epoch %d (TV%d)",
			b.ProducerID, b.FirstOffset, tp, b.ProducerEpoch, p.epoch, tv)
	}
	if b.MarkerEpoch < p.coordinatorEpoch {
		return kerr.TransactionCoordinatorFenced.With("Invalid coordinator epoch for producerId %d at offset %d in partition %s: %d (zombie), %d (current)",
			b.ProducerID, b.FirstOffset, tp, b.MarkerEpoch, p.coordinatorEpoch)
	}
	return nil
}

// apply updates the state after a batch was appended. If the batch aborts a transaction, it returns
// the entry for the transaction index.
func (ps *producers) apply(b *record.Facts) (_ abortedEntry, aborted bool) {
	t, ok := ps.update(b)
	if !ok {
		return abortedEntry{}, false
	}
	e := abortedEntry{t.producerID, t.firstOffset, t.lastOffset, ps.lastStableAt(t)}
	ps.complete(t)
	return e, t.aborted
}

// update updates the batch's producer. If the batch ends a transaction, it returns that.
func (ps *producers) update(b *record.Facts) (ended txn, ok bool) {
	defer func() { ps.end = b.LastOffset + 1 }()
	emptied := b.Control && b.Marker == record.UnknownControl
	if b.ProducerID <= kafka.NoProducerID || emptied && b.Count > 0 {
		return txn{}, false
	}
	p := ps.byID[b.ProducerID]
	if emptied && p != nil && p.epoch >= b.ProducerEpoch {
		return txn{}, false
	}
	if p == nil {
		p = &producer{id: b.ProducerID, epoch: kafka.NoProducerEpoch, coordinatorEpoch: -1, lastTimestamp: record.NoTimestamp, txnFirstOffset: -1, since: b.FirstOffset}
		ps.add(p)
	}
	p.setEpoch(b.ProducerEpoch)
	if emptied {
		// The cleaner has kept only the header of this marker. The rest of its transaction is gone,
		// but its epoch still fences older producers. Kafka's cleaner keeps the header for the same
		// reason, but Kafka ignores it when it reloads the log.
		p.lastTimestamp = max(p.lastTimestamp, b.MaxTimestamp)
		return txn{}, false
	}
	if b.Control {
		if p.txnFirstOffset >= 0 {
			ended, ok = txn{b.ProducerID, p.txnFirstOffset, b.LastOffset, b.Marker == record.Abort}, true
		}
		p.txnFirstOffset, p.coordinatorEpoch, p.lastTimestamp = -1, b.MarkerEpoch, b.MarkerTime
		return ended, ok
	}
	p.addBatch(batchMeta{b.LastSequence, int32(b.LastOffset - b.FirstOffset), b.LastOffset, b.MaxTimestamp})
	p.lastTimestamp = b.MaxTimestamp
	if b.Transactional && p.txnFirstOffset < 0 {
		p.txnFirstOffset = b.FirstOffset
		ps.ongoing = append(ps.ongoing, txn{producerID: b.ProducerID, firstOffset: b.FirstOffset, lastOffset: -1})
	}
	return txn{}, false
}

// lastStableAt returns the last stable offset immediately after t has ended. That is the first
// offset of the earliest other open transaction or, if there is none, the offset after t's marker.
func (ps *producers) lastStableAt(t txn) kafka.Offset {
	for _, o := range ps.ongoing {
		if o.producerID != t.producerID {
			return o.firstOffset
		}
	}
	return t.lastOffset + 1
}

// complete moves an ended transaction from ongoing to unreplicated.
func (ps *producers) complete(t txn) {
	byFirst := func(u txn, first kafka.Offset) int { return cmp.Compare(u.firstOffset, first) }
	if i, found := slices.BinarySearchFunc(ps.ongoing, t.firstOffset, byFirst); found && i < len(ps.ongoing)/2 {
		copy(ps.ongoing[1:], ps.ongoing[:i]) // the oldest ones usually end first
		ps.ongoing = ps.ongoing[1:]
	} else if found {
		ps.ongoing = slices.Delete(ps.ongoing, i, i+1)
	}
	i, _ := slices.BinarySearchFunc(ps.unreplicated, t.firstOffset, byFirst)
	ps.unreplicated = append(ps.unreplicated[:i], t)
}

// replicated drops ended transactions with a marker below the high watermark.
func (ps *producers) replicated(hw kafka.Offset) {
	n := 0
	for n < len(ps.unreplicated) && ps.unreplicated[n].lastOffset < hw {
		n++
	}
	if n == len(ps.unreplicated) && n <= 8 {
		ps.unreplicated = ps.unreplicated[:0] // keeps a small array for the next marker
	} else if ps.unreplicated = ps.unreplicated[n:]; len(ps.unreplicated) == 0 {
		ps.unreplicated = nil
	}
}

// firstUnstable returns the first offset of the earliest transaction that is open or not
// replicated, or -1.
func (ps *producers) firstUnstable() kafka.Offset {
	first := kafka.Offset(-1)
	if len(ps.ongoing) > 0 {
		first = ps.ongoing[0].firstOffset
	}
	if len(ps.unreplicated) > 0 && (first < 0 || ps.unreplicated[0].firstOffset < first) {
		first = ps.unreplicated[0].firstOffset
	}
	return first
}

// startMoved drops transactions that ended below the new log start offset.
func (ps *producers) startMoved(start kafka.Offset) {
	ps.replicated(start)
	ps.end = max(ps.end, start)
}

func (p *producer) expired(now time.Time, after time.Duration) bool {
	return p.txnFirstOffset < 0 && now.UnixMilli()-p.lastTimestamp >= after.Milliseconds()
}

// expire drops producers that haven't written anything for the duration after.
func (ps *producers) expire(now time.Time, after time.Duration) {
	for id, p := range ps.byID {
		if p.expired(now, after) {
			delete(ps.byID, id)
		}
	}
}

// sorted returns the producers, sorted by id.
func (ps *producers) sorted() []*producer {
	out := make([]*producer, 0, len(ps.byID))
	for _, p := range ps.byID {
		out = append(out, p)
	}
	slices.SortFunc(out, func(a, b *producer) int { return cmp.Compare(a.id, b.id) })
	return out
}

// entries returns the content of a snapshot, sorted by id.
func (ps *producers) entries() []snapshotEntry {
	all := ps.sorted()
	out := make([]snapshotEntry, len(all))
	for i, p := range all {
		e := snapshotEntry{
			producerID: p.id, producerEpoch: p.epoch, lastSequence: kafka.NoSequence, lastOffset: -1, timestamp: p.lastTimestamp,
			coordinatorEpoch: p.coordinatorEpoch, txnFirstOffset: p.txnFirstOffset,
		}
		if p.n > 0 {
			b := &p.batches[p.n-1]
			e.lastSequence, e.lastOffset, e.offsetDelta = b.lastSequence, b.lastOffset, b.delta
		}
		out[i] = e
	}
	return out
}

// producersFrom returns the state of a snapshot at offset.
func producersFrom(entries []snapshotEntry, offset kafka.Offset) *producers {
	ps := newProducers(offset)
	for i := range entries {
		e := &entries[i]
		p := &producer{
			id: e.producerID, epoch: e.producerEpoch, coordinatorEpoch: e.coordinatorEpoch, lastTimestamp: e.timestamp,
			txnFirstOffset: e.txnFirstOffset,
		}
		if e.lastOffset >= 0 {
			p.addBatch(batchMeta{e.lastSequence, e.offsetDelta, e.lastOffset, e.timestamp})
		}
		ps.add(p)
		if p.txnFirstOffset >= 0 {
			ps.ongoing = append(ps.ongoing, txn{producerID: p.id, firstOffset: p.txnFirstOffset, lastOffset: -1})
		}
	}
	slices.SortFunc(ps.ongoing, func(a, b txn) int { return cmp.Compare(a.firstOffset, b.firstOffset) })
	return ps
}

// expects reports whether a batch with records is the next one of the producer, which may be nil.
func (p *producer) expects(b record.Batch) bool {
	return p != nil && p.epoch == b.ProducerEpoch() && p.lastSequence()+1 == b.BaseSequence() && p.transactional() == b.Transactional()
}

// clone returns a deep copy.
func (ps *producers) clone() *producers {
	c := &producers{ongoing: slices.Clone(ps.ongoing), unreplicated: slices.Clone(ps.unreplicated), end: ps.end, snapshot: ps.snapshot}
	for _, p := range ps.byID {
		q := *p
		c.add(&q)
	}
	return c
}

// below returns copies of the producers that have no batch at or above offset and no open
// transaction.
func (ps *producers) below(offset kafka.Offset) *producers {
	c := &producers{end: offset, snapshot: -1}
	for _, p := range ps.byID {
		if p.n > 0 && p.batches[p.n-1].lastOffset < offset && p.txnFirstOffset < 0 {
			q := *p
			c.add(&q)
		}
	}
	return c
}

// unknownProducers stands in for a state at end that can't be loaded. It is never due for a
// snapshot, and counts no record as stable.
func unknownProducers(end kafka.Offset) *producers {
	return &producers{end: end, snapshot: math.MaxInt64, ongoing: []txn{{producerID: kafka.NoProducerID, lastOffset: -1}}}
}
