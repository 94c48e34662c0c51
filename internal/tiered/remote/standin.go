package remote

// A stand-in is an uploaded segment without records. It has transaction markers, and then empty
// batches like those that compaction leaves. So every reader of segments passes its offsets, also
// Kafka, and the catalogue needs no new kind of entry.

import (
	"bytes"
	"context"
	"fmt"
	"math"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
)

// standIn describes such a segment for the offsets from an offset to the end of a history.
type standIn struct {
	from            kafka.Offset
	history         tiered.History
	timestamp       int64
	aborts, commits []logfile.SnapshotEntry // each takes an offset; commits that find none are left out
	stable          kafka.Offset            // no open transaction begins below it
	producers       []logfile.SnapshotEntry // at the end
}

// build returns the entry and the objects.
func (s *standIn) build(ctx context.Context, p tiered.Partition, id kafka.UUID) (seg tiered.Segment, u tiered.Upload, _ error) {
	end := s.history.End
	if end-s.from > math.MaxInt32 || end-s.from < int64(len(s.aborts)) {
		return seg, u, fmt.Errorf("one segment can't stand in for the offsets %d-%d", s.from, end-1)
	}
	log, aborted, at := s.markers()
	for epochs := s.history.Between(at, end); len(epochs) > 0; epochs = epochs[1:] {
		o, next := record.DefaultBatchOptions(epochs[0].Start), end
		o.LeaderEpoch = epochs[0].Epoch
		if len(epochs) > 1 {
			next = epochs[1].Start
		}
		b := record.NewBuilder(o)
		b.SetLastOffset(next - 1)
		b.SetMaxTimestamp(s.timestamp)
		var err error
		if log, err = b.AppendTo(log); err != nil {
			return seg, u, err
		}
	}
	seg = tiered.Segment{
		Partition: p, ID: id, Start: s.from, Last: end - 1, Epochs: s.history.Between(s.from, end),
		Size: int32(len(log)), MaxTimestamp: s.timestamp, TxnIndexEmpty: aborted == nil,
	}
	u = tiered.Upload{Log: bytes.NewReader(log), Parts: [tiered.Parts][]byte{
		tiered.OffsetIndex:      {},
		tiered.TimeIndex:        {},
		tiered.ProducerSnapshot: logfile.EncodeSnapshot(s.producers),
		tiered.EpochHistory:     logfile.EncodeEpochs(toFile(s.history.Between(0, end))),
	}}
	if aborted != nil {
		u.Parts[tiered.TransactionIndex] = logfile.EncodeAborted(aborted)
	}
	return seg, u, checkReadable(ctx, &seg, u)
}

func (s *standIn) markers() (log []byte, aborted []logfile.AbortedEntry, next kafka.Offset) {
	next = s.from
	add := func(p logfile.SnapshotEntry, outcome record.ControlType) {
		epoch, _ := s.history.At(next)
		marker := record.Marker{Type: outcome, CoordinatorEpoch: max(p.CoordinatorEpoch, 0)}
		log = append(log, record.MarkerBatch(next, epoch, s.timestamp, p.ProducerID, p.ProducerEpoch, marker)...)
		next++
	}
	for _, p := range s.aborts {
		aborted = append(aborted, logfile.AbortedEntry{ProducerID: p.ProducerID, FirstOffset: p.TxnFirstOffset, LastOffset: next, LastStableOffset: s.stable})
		add(p, record.Abort)
	}
	for _, p := range s.commits {
		if next < s.history.End {
			add(p, record.Commit)
		}
	}
	return log, aborted, next
}

// openOf returns the producers with an open transaction, and the lowest of an offset and those at
// which these begin.
func openOf(producers []logfile.SnapshotEntry, offset kafka.Offset) (open []logfile.SnapshotEntry, stable kafka.Offset) {
	for _, p := range producers {
		if p.TxnFirstOffset >= 0 {
			open, offset = append(open, p), min(offset, p.TxnFirstOffset)
		}
	}
	return open, offset
}

// Seal is a stand-in that follows the uploads of another cluster. It aborts their open
// transactions, and forgets their producers, whose ids this cluster gives out again.
type Seal struct {
	tiered.Segment
	Objects tiered.Upload
	Aborted []logfile.SnapshotEntry
}

// Seal returns nil if a log ends without producers. The epoch must be above all uploaded ones.
func (i *Inspector) Seal(ctx context.Context, log *tiered.UploadedLog, epoch kafka.LeaderEpoch, id kafka.UUID) (*Seal, error) {
	end := log.Tip.Last + 1
	producers, err := i.source.producers(ctx, log.View)
	if err != nil || len(producers) == 0 {
		return nil, err
	}
	s := standIn{from: end, timestamp: log.Tip.MaxTimestamp}
	s.aborts, s.stable = openOf(producers, end)
	s.history.Epochs = append(log.History.Between(0, end), tiered.Epoch{Epoch: epoch, Start: end})
	s.history.End = end + int64(max(len(s.aborts), 1))
	seg, objects, err := s.build(ctx, log.Tip.Partition, id)
	return &Seal{seg, objects, s.aborts}, err
}
