package producer

import (
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
)

// FactsOf returns the same facts about the batch b at pos as its validation for an append would.
// For a control batch it also reads the marker.
func FactsOf(b record.Batch, pos int64) (record.Facts, error) {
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
	if err != nil || (t != record.Abort && t != record.Commit) {
		return f, err
	}
	m, err := record.ParseMarker(rec.Key, rec.Value)
	if err != nil {
		return f, err
	}
	f.Marker, f.MarkerEpoch, f.MarkerTime = m.Type, m.CoordinatorEpoch, rec.Timestamp
	return f, nil
}

// OlderBatches collects the batches before the one that a snapshot has of each producer. It takes
// the segments newest first, and the batches of each in order.
type OlderBatches struct {
	state         *State
	here, earlier map[kafka.ProducerID][]Batch // of the current segment, and of the ended ones
}

// OlderBatches begins to collect older batches for a state that comes from a snapshot.
func (ps *State) OlderBatches() *OlderBatches {
	return &OlderBatches{ps, map[kafka.ProducerID][]Batch{}, map[kafka.ProducerID][]Batch{}}
}

// Add takes a batch. It returns false once it has reached the snapshot's offset.
func (r *OlderBatches) Add(b record.Batch) (more bool) {
	if b.BaseOffset() >= r.state.End {
		return false
	}
	p := r.state.byID[b.ProducerID()]
	if p == nil || p.n == 0 || b.Control() || b.ProducerEpoch() != p.Epoch || b.LastOffset() >= p.batches[0].LastOffset {
		return true
	}
	list := append(r.here[p.ID], Batch{b.LastSequence(), int32(b.LastOffset() - b.BaseOffset()), b.LastOffset(), b.MaxTimestamp()})
	r.here[p.ID] = list[max(0, len(list)-MaxDuplicates):]
	return true
}

// EndSegment accepts the batches since the last call. Others don't count.
func (r *OlderBatches) EndSegment() {
	for id, list := range r.here {
		r.earlier[id] = append(list, r.earlier[id]...)
	}
	clear(r.here)
}

// Finish adds the accepted batches to the state.
func (r *OlderBatches) Finish() {
	for id, list := range r.earlier {
		p := r.state.byID[id]
		list = append(list, p.batches[:p.n]...)
		p.n = 0
		for _, m := range list[max(0, len(list)-MaxDuplicates):] {
			p.addBatch(m)
		}
	}
}

// Replay is for tools, which have no high watermark. It applies the next batch, which must be
// complete and already verified. If the batch contains a marker that aborts a transaction, Replay
// returns that transaction. An error means that a control record is malformed.
func (ps *State) Replay(b record.Batch) (aborted logfile.AbortedEntry, ok bool, err error) {
	if !b.HasProducerID() {
		return aborted, false, nil
	}
	f, err := FactsOf(b, 0)
	if err != nil {
		return aborted, false, fmt.Errorf("control batch at offset %d: %w", b.BaseOffset(), err)
	}
	e, ok := ps.Apply(&f)
	aborted = logfile.AbortedEntry{ProducerID: e.ProducerID, FirstOffset: e.FirstOffset, LastOffset: e.LastOffset, LastStableOffset: e.LastStableOffset}
	ps.Replicated(b.LastOffset() + 1) // drop transactions that have ended
	return aborted, ok, nil
}
