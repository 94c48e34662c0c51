package producer

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
)

// State is the state of a log's idempotent and transactional producers. It depends only on the
// log's records, so followers and a restarted leader arrive at the same state. It determines
// whether a batch is new, a duplicate or out of order, and which transactions are undecided.
//
// An append has two steps: Check changes nothing, and Apply is called after the bytes have been
// written. A rejected or failed append therefore has no effect on the state.
type State struct {
	table

	// ongoing contains the open transactions. unreplicated contains those that have ended but whose
	// marker is at or above the high watermark. Both are sorted by first offset. unreplicated omits
	// a transaction if another one began before it and ended after it, so it is sorted by marker
	// too.
	ongoing      []Txn
	unreplicated []Txn

	// Records below End have been applied. Snapshot is the offset of the newest snapshot file.
	End      kafka.Offset
	Snapshot kafka.Offset

	// PassesDamage lets a replay leave out damaged batches where no transaction is open.
	PassesDamage bool

	offers map[kafka.ProducerID]offer // see Resume; nil without a promotion
}

// Producer is the state of one producer id. Most fields have the same meaning as in Kafka's
// ProducerStateEntry.
type Producer struct {
	ID               kafka.ProducerID
	Epoch            kafka.ProducerEpoch // -1 before the first batch
	CoordinatorEpoch int32               // -1 before the first marker
	LastTimestamp    int64
	TxnFirstOffset   kafka.Offset // -1 if no transaction is open
	since            kafka.Offset // offset of its first batch; 0 if it comes from a snapshot
	n                int          // number of batches, oldest first
	batches          [MaxDuplicates]Batch
}

// MaxDuplicates is the number of batches remembered per producer, and therefore limits
// max.in.flight.requests.per.connection for idempotent producers. Kafka uses the same constant.
const MaxDuplicates = 5

// Batch describes a batch of a producer.
type Batch struct {
	LastSequence int32
	delta        int32 // last offset - first offset
	LastOffset   kafka.Offset
	Timestamp    int64
}

// Txn is a transaction.
type Txn struct {
	ProducerID  kafka.ProducerID
	FirstOffset kafka.Offset
	lastOffset  kafka.Offset // offset of its marker; -1 while the transaction is open
	aborted     bool
}

// NewState returns the state of a log that is empty below start.
func NewState(start kafka.Offset) *State {
	return &State{End: start, Snapshot: start}
}

// FirstSequence returns the first record's sequence number.
func (b *Batch) FirstSequence() int32 {
	// This is equivalent to Kafka's DefaultRecordBatch.decrementSequence.
	if b.LastSequence < b.delta {
		return int32(int64(1)<<31 - int64(b.delta-b.LastSequence))
	}
	return b.LastSequence - b.delta
}

// FirstOffset returns the first record's offset.
func (b *Batch) FirstOffset() kafka.Offset { return b.LastOffset - int64(b.delta) }

// LastSequence returns the last sequence number, or -1 if no batch is known.
func (p *Producer) LastSequence() int32 {
	if p.n == 0 {
		return kafka.NoSequence
	}
	return p.batches[p.n-1].LastSequence
}

func (p *Producer) addBatch(b Batch) {
	if p.n == MaxDuplicates {
		copy(p.batches[:], p.batches[1:])
		p.n--
	}
	p.batches[p.n] = b
	p.n++
}

func (p *Producer) setEpoch(e kafka.ProducerEpoch) {
	if p.Epoch != e {
		p.Epoch, p.n = e, 0
	}
}

// Duplicate returns the batch with the same sequence numbers among the producer's last five, or
// nil.
func (ps *State) Duplicate(b *record.Facts) *Batch {
	p := ps.byID[b.ProducerID]
	if p == nil || p.Epoch != b.ProducerEpoch {
		return nil
	}
	for i := range p.n {
		if m := &p.batches[i]; m.LastSequence == b.LastSequence && m.FirstSequence() == b.BaseSequence {
			return m
		}
	}
	return nil
}

// Check returns an error if the batch b must not be appended. b must already have its offsets. Only
// appends by a leader are checked, because a follower accepts whatever its leader has accepted.
func (ps *State) Check(b *record.Facts, origin record.Origin, tv int16, tp kafka.TopicPartition) error {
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
	if b.ProducerEpoch < p.Epoch {
		return kerr.InvalidProducerEpoch.With("Epoch of producer %d at offset %d in %s is %d, which is < the last seen epoch %d (TV-1)",
			b.ProducerID, b.FirstOffset, tp, b.ProducerEpoch, p.Epoch)
	}
	if origin == record.Client {
		if err := p.checkSequence(b, tp); err != nil {
			return err
		}
	}
	if p.TxnFirstOffset >= 0 && !b.Transactional {
		return kerr.InvalidTxnState.With("Expected transactional write from producer %d at offset (offset=%d, segment=[-1:-1]) in partition %s",
			b.ProducerID, b.FirstOffset, tp)
	}
	return nil
}

func (p *Producer) checkSequence(b *record.Facts, tp kafka.TopicPartition) error {
	if b.ProducerEpoch != p.Epoch {
		if b.BaseSequence != 0 && p.Epoch != kafka.NoProducerEpoch {
			return kerr.OutOfOrderSequenceNumber.With("Invalid sequence number for new epoch of producer %d at offset %d in partition %s: %d (request epoch), %d (seq. number), %d (current producer epoch)",
				b.ProducerID, b.FirstOffset, tp, b.ProducerEpoch, b.BaseSequence, p.Epoch)
		}
		return nil
	}
	last := p.LastSequence()
	if p.Epoch == kafka.NoProducerEpoch || int64(b.BaseSequence) == int64(last)+1 || (b.BaseSequence == 0 && last == 1<<31-1) {
		return nil
	}
	return kerr.OutOfOrderSequenceNumber.With("Out of order sequence number for producer %d at offset %d in partition %s: %d (incoming seq. number), %d (current end sequence number)",
		b.ProducerID, b.FirstOffset, tp, b.BaseSequence, last)
}

// checkMarker rejects markers of older producer epochs and older coordinators. Since
// transaction.version 2 (KIP-890), every transaction ends with a higher epoch, so a marker that
// doesn't increase the epoch is stale. There are two exceptions: a marker retried after its
// transaction has ended, and a marker with the highest possible epoch.
func (p *Producer) checkMarker(b *record.Facts, tv int16, tp kafka.TopicPartition) error {
	if p == nil {
		return nil
	}
	if b.ProducerEpoch < p.Epoch {
		return kerr.InvalidProducerEpoch.With("Epoch of producer %d is %d, which is smaller than the last seen epoch %d", b.ProducerID, b.ProducerEpoch, p.Epoch)
	}
	if tv >= 2 && b.ProducerEpoch == p.Epoch && p.TxnFirstOffset >= 0 && p.Epoch != math.MaxInt16 {
		return kerr.InvalidProducerEpoch.With("Epoch of producer %d at offset %d in %s is %d, which is <= the last seen epoch %d (TV%d)",
			b.ProducerID, b.FirstOffset, tp, b.ProducerEpoch, p.Epoch, tv)
	}
	if b.MarkerEpoch < p.CoordinatorEpoch {
		return kerr.TransactionCoordinatorFenced.With("Invalid coordinator epoch for producerId %d at offset %d in partition %s: %d (zombie), %d (current)",
			b.ProducerID, b.FirstOffset, tp, b.MarkerEpoch, p.CoordinatorEpoch)
	}
	return nil
}

// Apply updates the state after a batch was appended. If the batch aborts a transaction, it returns
// the entry for the transaction index.
func (ps *State) Apply(b *record.Facts) (_ logfile.AbortedEntry, aborted bool) {
	t, ok := ps.update(b)
	if !ok {
		return logfile.AbortedEntry{}, false
	}
	e := logfile.AbortedEntry{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset, LastOffset: t.lastOffset, LastStableOffset: ps.lastStableAt(t)}
	ps.complete(t)
	return e, t.aborted
}

// update updates the batch's producer. If the batch ends a transaction, it returns that.
func (ps *State) update(b *record.Facts) (ended Txn, ok bool) {
	defer func() { ps.End = b.LastOffset + 1 }()
	emptied := b.Control && b.Marker == record.UnknownControl
	if b.ProducerID <= kafka.NoProducerID || (emptied && b.Count > 0) {
		return Txn{}, false
	}
	p := ps.byID[b.ProducerID]
	if emptied && p != nil && p.Epoch >= b.ProducerEpoch {
		return Txn{}, false
	}
	if p == nil {
		p = &Producer{ID: b.ProducerID, Epoch: kafka.NoProducerEpoch, CoordinatorEpoch: -1, LastTimestamp: record.NoTimestamp, TxnFirstOffset: -1, since: b.FirstOffset}
		ps.add(p)
	}
	p.setEpoch(b.ProducerEpoch)
	if emptied {
		// The cleaner has kept only the header of this marker. The rest of its transaction is gone,
		// but its epoch still fences older producers. Kafka's cleaner keeps the header for the same
		// reason, but Kafka ignores it when it reloads the log.
		p.LastTimestamp = max(p.LastTimestamp, b.MaxTimestamp)
		return Txn{}, false
	}
	if b.Control {
		if p.TxnFirstOffset >= 0 {
			ended, ok = Txn{b.ProducerID, p.TxnFirstOffset, b.LastOffset, b.Marker == record.Abort}, true
		}
		p.TxnFirstOffset, p.CoordinatorEpoch, p.LastTimestamp = -1, b.MarkerEpoch, b.MarkerTime
		return ended, ok
	}
	p.addBatch(Batch{b.LastSequence, int32(b.LastOffset - b.FirstOffset), b.LastOffset, b.MaxTimestamp})
	p.LastTimestamp = b.MaxTimestamp
	if b.Transactional && p.TxnFirstOffset < 0 {
		p.TxnFirstOffset = b.FirstOffset
		ps.ongoing = append(ps.ongoing, Txn{ProducerID: b.ProducerID, FirstOffset: b.FirstOffset, lastOffset: -1})
	}
	return Txn{}, false
}

// lastStableAt returns the last stable offset immediately after t has ended. That is the first
// offset of the earliest other open transaction or, if there is none, the offset after t's marker.
func (ps *State) lastStableAt(t Txn) kafka.Offset {
	for _, o := range ps.ongoing {
		if o.ProducerID != t.ProducerID {
			return o.FirstOffset
		}
	}
	return t.lastOffset + 1
}

// complete moves an ended transaction from ongoing to unreplicated.
func (ps *State) complete(t Txn) {
	byFirst := func(u Txn, first kafka.Offset) int { return cmp.Compare(u.FirstOffset, first) }
	if i, found := slices.BinarySearchFunc(ps.ongoing, t.FirstOffset, byFirst); found && i < len(ps.ongoing)/2 {
		copy(ps.ongoing[1:], ps.ongoing[:i]) // the oldest ones usually end first
		ps.ongoing = ps.ongoing[1:]
	} else if found {
		ps.ongoing = slices.Delete(ps.ongoing, i, i+1)
	}
	i, _ := slices.BinarySearchFunc(ps.unreplicated, t.FirstOffset, byFirst)
	ps.unreplicated = append(ps.unreplicated[:i], t)
}

// Replicated drops ended transactions with a marker below the high watermark.
func (ps *State) Replicated(hw kafka.Offset) {
	n := 0
	for n < len(ps.unreplicated) && ps.unreplicated[n].lastOffset < hw {
		n++
	}
	if n == len(ps.unreplicated) && n <= 8 {
		ps.unreplicated = ps.unreplicated[:0] // keeps a small array for the next marker
	} else {
		ps.unreplicated = ps.unreplicated[n:]
		if len(ps.unreplicated) == 0 {
			ps.unreplicated = nil
		}
	}
}

// FirstUnstable returns the first offset of the earliest transaction that is open or not
// replicated, or -1.
func (ps *State) FirstUnstable() kafka.Offset {
	first := kafka.Offset(-1)
	if len(ps.ongoing) > 0 {
		first = ps.ongoing[0].FirstOffset
	}
	if len(ps.unreplicated) > 0 && (first < 0 || ps.unreplicated[0].FirstOffset < first) {
		first = ps.unreplicated[0].FirstOffset
	}
	return first
}

// StartMoved drops transactions that ended below the new log start offset.
func (ps *State) StartMoved(start kafka.Offset) {
	ps.Replicated(start)
	ps.End = max(ps.End, start)
}

// ForgetTxnsBelow drops the open transactions that have no record from the log start offset on.
func (ps *State) ForgetTxnsBelow(start kafka.Offset) {
	ps.ongoing = slices.DeleteFunc(ps.ongoing, func(t Txn) bool {
		p := ps.byID[t.ProducerID]
		below := p.n > 0 && p.batches[p.n-1].LastOffset < start
		if below {
			p.TxnFirstOffset = -1
		}
		return below
	})
}

func (p *Producer) expired(now time.Time, after time.Duration) bool {
	return p.TxnFirstOffset < 0 && now.UnixMilli()-p.LastTimestamp >= after.Milliseconds()
}

// Expire drops producers that haven't written anything for the duration after.
func (ps *State) Expire(now time.Time, after time.Duration) {
	ps.remove(func(p *Producer) bool { return p.expired(now, after) })
}

// Entries returns the content of a snapshot, sorted by id.
func (ps *State) Entries() []logfile.SnapshotEntry {
	out := make([]logfile.SnapshotEntry, 0, len(ps.byID))
	for _, p := range ps.Sorted() {
		out = append(out, p.entry())
	}
	return out
}

func (p *Producer) entry() logfile.SnapshotEntry {
	e := logfile.SnapshotEntry{
		ProducerID: p.ID, ProducerEpoch: p.Epoch, LastSequence: kafka.NoSequence, LastOffset: -1, Timestamp: p.LastTimestamp,
		CoordinatorEpoch: p.CoordinatorEpoch, TxnFirstOffset: p.TxnFirstOffset,
	}
	if p.n > 0 {
		b := &p.batches[p.n-1]
		e.LastSequence, e.LastOffset, e.OffsetDelta = b.LastSequence, b.LastOffset, b.delta
	}
	return e
}

// AllEntries is like Entries, but puts one more entry before a producer's for each of its older
// batches.
func (ps *State) AllEntries() []logfile.SnapshotEntry {
	all := make([]logfile.SnapshotEntry, 0, len(ps.byID))
	for _, p := range ps.Sorted() {
		last := p.entry()
		for _, b := range p.batches[:max(p.n-1, 0)] {
			e := last
			e.LastSequence, e.LastOffset, e.OffsetDelta, e.Timestamp = b.LastSequence, b.LastOffset, b.delta, b.Timestamp
			all = append(all, e)
		}
		all = append(all, last)
	}
	return all
}

// FromAllEntries returns the state at offset that AllEntries has described.
func FromAllEntries(all []logfile.SnapshotEntry, offset kafka.Offset) *State {
	var lasts []logfile.SnapshotEntry
	older := map[kafka.ProducerID][]Batch{}
	for i, e := range all {
		if i+1 < len(all) && all[i+1].ProducerID == e.ProducerID {
			older[e.ProducerID] = append(older[e.ProducerID], Batch{e.LastSequence, e.OffsetDelta, e.LastOffset, e.Timestamp})
		} else {
			lasts = append(lasts, e)
		}
	}
	ps := FromSnapshot(lasts, offset)
	(&OlderBatches{state: ps, earlier: older}).Finish()
	return ps
}

// FromSnapshot returns the state of a snapshot at offset.
func FromSnapshot(entries []logfile.SnapshotEntry, offset kafka.Offset) *State {
	ps := NewState(offset)
	for i := range entries {
		e := &entries[i]
		p := &Producer{
			ID: e.ProducerID, Epoch: e.ProducerEpoch, CoordinatorEpoch: e.CoordinatorEpoch, LastTimestamp: e.Timestamp,
			TxnFirstOffset: e.TxnFirstOffset,
		}
		if e.LastOffset >= 0 {
			p.addBatch(Batch{e.LastSequence, e.OffsetDelta, e.LastOffset, e.Timestamp})
		}
		ps.add(p)
		if p.TxnFirstOffset >= 0 {
			ps.ongoing = append(ps.ongoing, Txn{ProducerID: p.ID, FirstOffset: p.TxnFirstOffset, lastOffset: -1})
		}
	}
	slices.SortFunc(ps.ongoing, func(a, b Txn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return ps
}

// Expects reports whether a batch with records is the next one of the producer, which may be nil.
func (p *Producer) Expects(b record.Batch) bool {
	return p != nil && p.Epoch == b.ProducerEpoch() && p.LastSequence()+1 == b.BaseSequence() && p.transactional() == b.Transactional()
}

// Clone returns a deep copy.
func (ps *State) Clone() *State {
	c := &State{ongoing: slices.Clone(ps.ongoing), unreplicated: slices.Clone(ps.unreplicated), End: ps.End, Snapshot: ps.Snapshot}
	for _, p := range ps.list {
		q := *p
		c.add(&q)
	}
	return c
}

// Below returns copies of the producers that have no batch at or above offset and no open
// transaction.
func (ps *State) Below(offset kafka.Offset) *State {
	c := &State{End: offset, Snapshot: -1}
	for _, p := range ps.list {
		if p.n > 0 && p.batches[p.n-1].LastOffset < offset && p.TxnFirstOffset < 0 {
			q := *p
			c.add(&q)
		}
	}
	return c
}

// Unknown returns the state of a log whose producers can't be loaded. It needs no snapshot, and no
// record from the offset unstable on counts as stable.
func Unknown(unstable, end kafka.Offset) *State {
	return &State{End: end, Snapshot: math.MaxInt64, ongoing: []Txn{{ProducerID: kafka.NoProducerID, FirstOffset: unstable, lastOffset: -1}}}
}
