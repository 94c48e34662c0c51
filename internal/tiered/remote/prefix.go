package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
)

// prefixQuestion asks where a replica at a position can go on. It leaves out the leader's offsets,
// which may move faster than the store answers.
type prefixQuestion struct {
	id tiered.Partition
	at replica.Position
}

// Prefix implements replica.Remote.
func (m *Manager) Prefix(q replica.PrefixQuery) (*storage.Prefix, error) {
	if max(q.Gone.Offset, q.Uploaded.Offset) < max(q.At.Offset, q.Start) {
		return nil, nil
	}
	id := partitionOf(q.Partition, q.TopicID)
	answer, err := m.followers.ask(prefixQuestion{id, q.At}, func(ctx context.Context) (any, error) {
		p, err := m.prefix(ctx, id, q, q.Uploaded)
		m.warn("could not skip the uploaded records; copying those that the leader has", id, err)
		if p != nil {
			return p, nil
		}
		p, err = m.prefix(ctx, id, q, q.Gone)
		m.notePrefix(id, err)
		return p, err
	})
	p, _ := answer.(*storage.Prefix)
	return p, err
}

// prefixFailure is the last reason why a follower couldn't go on after the remote records.
type prefixFailure struct {
	text string
	at   time.Time
}

func (m *Manager) notePrefix(id tiered.Partition, err error) {
	var failure prefixFailure
	if err != nil && !superseded(err) {
		failure = prefixFailure{err.Error(), m.o.Now()}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range m.tasks { // any order
		if t.id.Key() == id.Key() {
			t.prefixFailure = failure
		}
	}
}

// prefix describes the leader's log up to and including a record.
func (m *Manager) prefix(ctx context.Context, id tiered.Partition, q replica.PrefixQuery, last kafka.OffsetAndEpoch) (_ *storage.Prefix, err error) {
	if last.Offset < max(q.At.Offset, q.Start, q.Gone.Offset) {
		return nil, nil
	}
	m.meters.count(id, PrefixRequests, 1)
	defer func() {
		if err != nil {
			m.meters.count(id, PrefixErrors, 1)
		}
	}()
	v, err := m.leaderView(ctx, id, q.Start, last)
	if err != nil {
		return nil, err
	}
	// The replica drops its records, and passes over some that the leader could send.
	end := last.Offset + 1
	for _, r := range [][2]kafka.Offset{{v.Covered(max(q.Has, q.Start)), q.At.Offset}, {v.Uploaded(max(q.Gone.Offset+1, q.Start)), end}} {
		if missing := r[0]; missing < r[1] {
			return nil, fmt.Errorf("%s lists no segment with offset %d", kafka.RemoteLogMetadata, missing)
		}
	}
	// The store may have lost records that only the leader or this replica still has. The read-back
	// takes longest, so it comes last.
	if err := checkRange(ctx, v, max(q.Gone.Offset+1, q.Start), end, m.verify); err != nil {
		return nil, err
	}
	producers, err := m.source.producers(ctx, v)
	if err != nil {
		return nil, err
	}
	if err := m.readBackOwn(ctx, id, v, max(q.Has, q.Start), q.At.Offset); err != nil {
		return nil, err
	}
	return &storage.Prefix{Start: q.Start, End: end, Epochs: toFile(v.History.Between(q.Start, end)), Producers: producers}, nil
}

// readRow has the segments that a follower has read back in a row. They count for finalAnswerLife
// after the last attempt that has added one. A call that times out takes that long by itself.
type readRow struct {
	ids []kafka.UUID
	at  time.Time
}

// readBackOwn reads back the uploads of a follower's records in [from, end). After an error, the
// follower asks again within a second. That attempt goes on where this one has ended.
func (m *Manager) readBackOwn(ctx context.Context, id tiered.Partition, v *tiered.View, from, end kafka.Offset) error {
	for _, p := range v.Unreadable(from, end) { // while one is missing, the others are of no use
		if err := m.verify(ctx, p.Segment); err != nil {
			return err
		}
	}
	row, _ := m.skipReads.get(id.Key())
	if !within(row.at, finalAnswerLife, m.o.Now()) {
		row = readRow{}
	}
	row.ids = slices.Clip(row.ids) // the question for an earlier position may still be running
	had := len(row.ids)
	save := func() { m.skipReads.put(id.Key(), readRow{row.ids, m.o.Now()}, 0) }
	err := checkRange(ctx, v, from, end, func(ctx context.Context, seg *tiered.Segment) error {
		if slices.Contains(row.ids, seg.ID) {
			return nil
		}
		if err := m.readBack(ctx, seg); err != nil {
			return err
		}
		row.ids = append(row.ids, seg.ID)
		save() // a new leader epoch begins another attempt before this one ends
		return nil
	})
	if len(row.ids) > had {
		save()
	}
	return err
}

// leaderView returns the view of a log that ends with a record.
func (m *Manager) leaderView(ctx context.Context, id tiered.Partition, start kafka.Offset, last kafka.OffsetAndEpoch) (*tiered.View, error) {
	s := m.shardOf(id)
	if err := s.sync(ctx, 0); err != nil {
		return nil, err
	}
	listing, err := s.list(id)
	if err != nil {
		return nil, err
	}
	seg, epoch := listing.Holding(last)
	if seg == nil || epoch != last.Epoch {
		return nil, fmt.Errorf("%s lists no segment with offset %d in leader epoch %d", kafka.RemoteLogMetadata, last.Offset, last.Epoch)
	}
	h, err := m.source.history(ctx, seg, last.Offset+1)
	if own, _ := h.At(last.Offset); err == nil && own != epoch {
		err = failed(seg, errors.New("its leader epochs contradict the catalogue"))
	}
	if err == nil && h.Epochs[0].Start > start {
		h, err = m.extendBack(ctx, listing, h)
	}
	return tiered.NewView(listing, h), err
}

// extendBack adds older epochs to the history of a former leader, whose log started later than its
// successor's. A segment that ends in the same epoch has the same history.
func (m *Manager) extendBack(ctx context.Context, listing *tiered.Listing, h tiered.History) (tiered.History, error) {
	first := h.Epochs[0]
	before, epoch := listing.Holding(kafka.OffsetAndEpoch{Offset: first.Start - 1, Epoch: first.Epoch})
	if before == nil || before.Missing || epoch != first.Epoch {
		return h, nil
	}
	older, err := m.source.history(ctx, before, first.Start)
	if own, _ := older.At(first.Start - 1); err == nil && own == epoch {
		h.Epochs = append(older.Between(0, first.Start), h.Epochs[1:]...)
	}
	return h, err
}

// producers returns the producers at the end of a view.
//
// Kafka lets a follower begin after the segment that has the offset before, because only there is
// a snapshot. But after an unclean election, the leader may lack the end of that segment. So this
// takes the last snapshot within the leader's log, and reads the batches after it.
func (s *source) producers(ctx context.Context, v *tiered.View) ([]logfile.SnapshotEntry, error) {
	ps := producer.NewState(0)
	if seg := v.LastWhole(); seg != nil {
		b, err := s.store.Part(ctx, seg, tiered.ProducerSnapshot)
		if err != nil {
			return nil, failed(seg, err)
		}
		entries, err := logfile.DecodeSnapshot(b)
		if err != nil {
			return nil, failed(seg, err)
		}
		ps = producer.FromSnapshot(entries, seg.Last+1)
	}
	from := ps.End
	for _, p := range v.After(from) {
		if p.From > from { // the markers of its transactions may be gone
			ps = producer.NewState(0)
		}
		var bad error
		err := s.scan(ctx, p.Segment, from, func(b record.Batch, position int64) bool {
			if b.HasProducerID() && b.LastOffset() < p.End {
				var facts record.Facts
				if facts, bad = producer.FactsOf(b, position); bad == nil {
					ps.Apply(&facts)
				}
			}
			return bad == nil && b.NextOffset() < p.End
		})
		if err = cmp.Or(err, failed(p.Segment, bad)); err != nil {
			return nil, err
		}
		from = p.End
	}
	return ps.Entries(), nil
}
