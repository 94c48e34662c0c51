package storage

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// factsOf returns the same facts about the batch b at pos as its validation for an append would.
// For a control batch it also reads the marker.
func factsOf(b record.Batch, pos int64) (record.Facts, error) {
	f := record.Facts{
		Pos: int(pos), Size: len(b), FirstOffset: b.BaseOffset(), LastOffset: b.LastOffset(), LeaderEpoch: b.PartitionLeaderEpoch(),
		Count: b.Count(), MaxTimestamp: b.MaxTimestamp(), ProducerID: b.ProducerID(), ProducerEpoch: b.ProducerEpoch(),
		BaseSequence: b.BaseSequence(), LastSequence: b.LastSequence(), Transactional: b.Transactional(), Control: b.Control(),
		Marker: record.UnknownControl,
	}
	if !f.Control || !b.HasProducerID() {
		return f, nil
	}
	r := record.NewReader(b)
	defer r.Close()
	if !r.Next() {
		return f, r.Err() // the cleaner has left an empty batch
	}
	rec := r.Record()
	t, err := record.ParseControlKey(rec.Key)
	if err != nil || t != record.Abort && t != record.Commit {
		return f, err
	}
	m, err := record.ParseMarker(rec.Key, rec.Value)
	if err != nil {
		return f, err
	}
	f.Marker, f.MarkerEpoch, f.MarkerTime = m.Type, m.CoordinatorEpoch, rec.Timestamp
	return f, nil
}

// recalling collects the batches before the one that a snapshot has of each producer. It takes the
// segments newest first, and the batches of each in order.
type recalling struct {
	state         *producers
	here, earlier map[kafka.ProducerID][]batchMeta // of the current segment, and of the ended ones
}

// recall begins to collect older batches for a state that comes from a snapshot.
func (ps *producers) recall() *recalling {
	return &recalling{ps, map[kafka.ProducerID][]batchMeta{}, map[kafka.ProducerID][]batchMeta{}}
}

// add takes a batch. It returns false once it has reached the snapshot's offset.
func (r *recalling) add(b record.Batch) (more bool) {
	if b.BaseOffset() >= r.state.end {
		return false
	}
	p := r.state.byID[b.ProducerID()]
	if p == nil || p.n == 0 || b.Control() || b.ProducerEpoch() != p.epoch || b.LastOffset() >= p.batches[0].lastOffset {
		return true
	}
	list := append(r.here[p.id], batchMeta{b.LastSequence(), int32(b.LastOffset() - b.BaseOffset()), b.LastOffset(), b.MaxTimestamp()})
	r.here[p.id] = list[max(0, len(list)-maxDuplicates):]
	return true
}

// endSegment accepts the batches since the last call. Others don't count.
func (r *recalling) endSegment() {
	for id, list := range r.here {
		r.earlier[id] = append(list, r.earlier[id]...)
	}
	clear(r.here)
}

// finish adds the accepted batches to the state.
func (r *recalling) finish() {
	for id, list := range r.earlier {
		p := r.state.byID[id]
		list = append(list, p.batches[:p.n]...)
		p.n = 0
		for _, m := range list[max(0, len(list)-maxDuplicates):] {
			p.addBatch(m)
		}
	}
}
