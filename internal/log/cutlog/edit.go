package cutlog

import (
	"cmp"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

// Edit says how a cut changes one log. All records that stay keep their offsets.
type Edit struct {
	// From is the offset of the first batch that changes, or the log's end.
	From kafka.Offset
	// Moved has the groups whose positions change.
	Moved cut.Moved

	cut       *cut.Cut
	partition kafka.TopicPartition
	// aborted has the offset from which on all of a producer's transactions are aborted.
	aborted map[kafka.ProducerID]kafka.Offset
	// values has the new values of the groups' records, by offset. nil drops the record.
	values map[kafka.Offset][]byte
}

// beginning is where a transaction begins, as far as a scan has seen.
type beginning struct {
	offset  kafka.Offset
	certain bool // it has no batches before the scan
}

// Plan returns what a cut changes in the log. After that change, it returns none.
func (r Reader) Plan(c *cut.Cut) (*Edit, error) {
	e := &Edit{From: r.Log.EndOffset(), cut: c, partition: r.Log.Partition(), aborted: map[kafka.ProducerID]kafka.Offset{}}
	e.partition.Topic = cmp.Or(r.FormerName, e.partition.Topic)
	open, recent, err := r.transactions(c.Window)
	from := e.From
	if err == nil && (recent || kafka.IsInternalTopic(e.partition.Topic)) {
		if from, err = r.offsetAt(c.Since); err == nil {
			err = r.findChanges(e, from)
		}
	}
	for id, first := range open { // in any order
		if c.Completes(e.partition, id, first) == nil {
			e.abortFrom(id, first)
		}
	}
	if err != nil || !HasPositions(e.partition.Topic) {
		return e, err
	}
	return e, r.findPositions(e, max(min(from, e.FirstAffected()), r.Log.LogStartOffset()))
}

// HasPositions reports whether a topic says how far groups have come.
func HasPositions(topic string) bool {
	return topic == kafka.ConsumerOffsetsTopic || topic == kafka.ShareGroupStateTopic
}

func (e *Edit) abortFrom(id kafka.ProducerID, offset kafka.Offset) {
	if first, known := e.aborted[id]; !known || offset < first {
		e.aborted[id] = offset
	}
}

func (r Reader) findChanges(e *Edit, from kafka.Offset) error {
	markers := e.cut.MarkersOf(e.partition)
	began := map[kafka.ProducerID]beginning{}
	var mayBeOlder []kafka.ProducerID
	err := r.scan(from, func(b record.Batch) error {
		id := b.ProducerID()
		if _, seen := began[id]; b.Transactional() && !seen {
			began[id] = beginning{b.BaseOffset(), b.BaseSequence() == 0}
		}
		if b.Control() {
			if _, commits := commitMarker(b); !markers.Keeps(id, StampOf(b)) && commits {
				e.abortFrom(id, began[id].offset)
				if !began[id].certain {
					mayBeOlder = append(mayBeOlder, id)
				}
			}
			began[id] = beginning{b.NextOffset(), true}
		}
		changed, err := e.change(b)
		if changed != nil {
			e.From = min(e.From, b.BaseOffset())
		}
		return err
	})
	if err != nil || mayBeOlder == nil {
		return err
	}
	older, err := r.Log.OpenTransactionsAt(from)
	for _, id := range mayBeOlder {
		if first, open := older[id]; open {
			e.abortFrom(id, first)
		}
	}
	return err
}

// commitMarker decodes a control batch, and reports whether it commits a transaction.
func commitMarker(b record.Batch) (record.Marker, bool) {
	records := record.NewReader(b)
	defer records.Close()
	if !records.Next() { // compaction has emptied it
		return record.Marker{}, false
	}
	m, err := record.ParseMarker(records.Record().Key, records.Record().Value)
	return m, err == nil && m.Type == record.Commit
}

// Aborts reports whether a batch belongs to a transaction that doesn't stay. It needs the header.
func (e *Edit) Aborts(b record.Batch) bool {
	first, known := e.aborted[b.ProducerID()]
	return known && b.Transactional() && b.LastOffset() >= first
}

// FirstAffected returns an offset before which no batch changes or is aborted.
func (e *Edit) FirstAffected() kafka.Offset {
	first := e.From
	for _, offset := range e.aborted { // in any order
		first = min(first, offset)
	}
	return first
}

// Apply returns a batch as it is after the cut.
func (e *Edit) Apply(b record.Batch) (record.Batch, error) {
	if changed, err := e.change(b); changed != nil || err != nil {
		return changed, err
	}
	return b, nil
}

// change returns nil if a batch stays as it is.
func (e *Edit) change(b record.Batch) (record.Batch, error) {
	switch {
	case b.Control():
		if !e.Aborts(b) {
			return nil, nil
		}
		return AsAbort(b), nil
	case HasPositions(e.partition.Topic):
		return e.changePositions(b)
	case b.Transactional() || e.partition.Topic != kafka.TransactionStateTopic:
		return nil, nil
	}
	return Keep(b, func(rec *record.Record) bool {
		_, v := TransactionOf(rec)
		return v == nil || e.cut.KeepsRecord(v)
	})
}

// AsAbort returns the abort marker that replaces a control batch, or nil if that commits nothing.
func AsAbort(b record.Batch) record.Batch {
	m, commits := commitMarker(b)
	if !commits {
		return nil
	}
	m.Type = record.Abort
	return record.MarkerBatch(b.BaseOffset(), b.PartitionLeaderEpoch(), StampOf(b).Time, b.ProducerID(), b.ProducerEpoch(), m)
}

// Keep returns a coordinator's batch with only some of its records, or nil if all stay. An empty
// batch remains, as after compaction.
func Keep(b record.Batch, keeps func(*record.Record) bool) (record.Batch, error) {
	if b.Magic() < 2 {
		return nil, nil
	}
	dropped := false
	out, err := rebuild(b, record.OptionsOf(b), func(rec *record.Record) bool {
		stays := keeps(rec)
		dropped = dropped || !stays
		return stays
	})
	if !dropped {
		return nil, err
	}
	return out, err
}

// rebuild returns a batch with the same offsets, and the records that keeps accepts. That function
// may change them.
func rebuild(b record.Batch, o record.BatchOptions, keeps func(*record.Record) bool) (record.Batch, error) {
	out := record.NewBuilder(o)
	for rec, err := range b.All() {
		if err != nil {
			return nil, err
		}
		if keeps(rec) {
			out.AppendRecord(rec)
		}
		if err := out.Spill(record.MaxRewritten(len(b))); err != nil {
			return nil, err
		}
	}
	out.SetLastOffset(b.LastOffset())
	out.SetMaxTimestamp(b.MaxTimestamp())
	return out.Build()
}

// IsProgress reports whether a coordinator's record says how far a group has come.
func IsProgress(topic string, rec *record.Record) bool {
	if rec.Value == nil {
		return false
	}
	if topic == kafka.ConsumerOffsetsTopic {
		key, _ := schema.ReadKey(schema.LogGroup, rec.Key)
		_, isOffset := key.(*schema.OffsetCommitKey)
		return isOffset
	}
	return topic == kafka.ShareGroupStateTopic
}
