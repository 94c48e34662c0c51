package remote

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
)

// timeQuestion asks for a record between two offsets by its timestamp.
type timeQuestion struct {
	log       *storage.Log
	revision  uint64
	from, end kafka.Offset
	timestamp int64
}

// Offset implements replica.Remote.
func (m *Manager) Offset(log *storage.Log, timestamp, floor int64) (t segment.Timestamped, found bool, _ error) {
	k, err := m.look(log)
	if timestamp == replica.LatestTieredTimestamp || timestamp == replica.EarliestPendingUpload {
		if err != nil { // Kafka answers -1 until it knows
			return t, false, nil
		}
		t.Offset, t.Timestamp = k.uploaded(), -1
		if timestamp == replica.LatestTieredTimestamp {
			t.Offset = k.Highest(k.Marks)
		}
		t.Epoch, _ = log.EpochAt(t.Offset)
		return t, t.Offset >= 0, nil
	}
	if timestamp >= 0 {
		floor = timestamp
	}
	if err != nil || (k.complete() && len(k.reaching(floor)) == 0) {
		return t, false, err
	}
	answer, err := m.searches.ask(timeQuestion{log, k.revision, k.Start, k.LocalStart, timestamp}, func(ctx context.Context) (any, error) {
		t, err := m.searchAnyUpload(ctx, k, timestamp)
		return t, m.readFailed(ctx, k, k.Start, err)
	})
	t, _ = answer.(segment.Timestamped)
	return t, err == nil && t.Offset >= 0, err
}

// complete reports whether the catalogue lists all records that aren't local.
func (k *outlook) complete() bool { return k.Covered(k.Start) >= k.LocalStart }

// reaching returns the spans below the local start that may have a timestamp, or a later one.
func (k *outlook) reaching(timestamp int64) (spans []tiered.Span) {
	for _, p := range k.After(k.Start) {
		p.From, p.End = max(p.From, k.Start), min(p.End, k.LocalStart)
		if p.From < p.End && p.MaxTimestamp >= timestamp {
			spans = append(spans, p)
		}
	}
	return spans
}

var notFound = segment.Timestamped{Offset: kafka.NoOffset, Timestamp: -1}

// searchAnyUpload is like search, but turns to another upload of the records if one is missing.
func (m *Manager) searchAnyUpload(ctx context.Context, k *outlook, timestamp int64) (segment.Timestamped, error) {
	for {
		t, err := m.search(ctx, k, timestamp)
		if !errors.Is(err, tiered.ErrMissing) {
			return t, err
		}
		now, _ := m.look(k.log)
		if now == nil || now.Listing == k.Listing || now.revision != k.revision {
			return t, err
		}
		k = now
	}
}

func (m *Manager) search(ctx context.Context, k *outlook, timestamp int64) (t segment.Timestamped, err error) {
	if !k.complete() {
		if k, err = m.lookAgain(ctx, k); err != nil {
			return t, err
		}
	}
	// Records without an entry may have any timestamp, so only an answer before them is certain.
	known, unknown := k.LocalStart, error(nil)
	if gaps := k.Gaps(k.Marks); len(gaps) > 0 {
		known, unknown = gaps[0].From, k.lacks(gaps[0].From)
	}
	if timestamp == replica.MaxTimestamp {
		if unknown != nil {
			return notFound, unknown
		}
		return m.source.newest(ctx, k.reaching(0))
	}
	for _, p := range k.reaching(timestamp) {
		if p.From > known {
			break
		}
		if t, err := m.source.findTime(ctx, p, timestamp); err != nil || t.Offset >= 0 {
			return t, err
		}
	}
	return notFound, unknown
}

// findTime returns the first record of a span with at least a timestamp.
func (s *source) findTime(ctx context.Context, p tiered.Span, timestamp int64) (segment.Timestamped, error) {
	index, err := s.store.Part(ctx, p.Segment, tiered.TimeIndex)
	if err != nil {
		return notFound, failed(p.Segment, err)
	}
	for ; len(index) >= logfile.TimeEntrySize; index = index[logfile.TimeEntrySize:] {
		if e := logfile.DecodeTimeEntry(index); e.Timestamp < timestamp {
			p.From = max(p.From, p.Start+int64(e.Relative))
		}
	}
	return s.findRecord(ctx, p, timestamp, false)
}

// findRecord reads a span until a record has at least a timestamp. With largest, it goes on and
// returns the first one with the largest.
func (s *source) findRecord(ctx context.Context, p tiered.Span, timestamp int64, largest bool) (segment.Timestamped, error) {
	best, bad := notFound, error(nil)
	err := s.scan(ctx, p.Segment, p.From, func(b record.Batch, _ int64) bool {
		if b.MaxTimestamp() >= max(timestamp, best.Timestamp) {
			for r, err := range b.Skim() {
				bad = err
				if err != nil || r.Offset >= p.End {
					return false
				}
				if r.Offset >= p.From && r.Timestamp >= timestamp && r.Timestamp > best.Timestamp {
					best = (segment.Timestamped{Offset: r.Offset, Timestamp: r.Timestamp, Epoch: b.PartitionLeaderEpoch()})
					if !largest {
						return false
					}
				}
			}
		}
		return b.NextOffset() < p.End
	})
	return best, cmp.Or(err, failed(p.Segment, bad))
}

// newest returns the first record with the largest timestamp. The catalogue's may belong to a
// record outside the span.
func (s *source) newest(ctx context.Context, spans []tiered.Span) (segment.Timestamped, error) {
	slices.SortStableFunc(spans, func(a, b tiered.Span) int { return cmp.Compare(b.MaxTimestamp, a.MaxTimestamp) })
	best := notFound
	beats := func(timestamp int64, offset kafka.Offset) bool {
		return timestamp > best.Timestamp || (timestamp == best.Timestamp && offset < best.Offset)
	}
	for _, p := range spans {
		if !beats(p.MaxTimestamp, p.From) {
			break
		}
		t, err := s.findTime(ctx, p, p.MaxTimestamp)
		if err == nil && t.Offset < 0 {
			t, err = s.findRecord(ctx, p, 0, true)
		}
		if err != nil {
			return t, err
		}
		if beats(t.Timestamp, t.Offset) {
			best = t
		}
	}
	return best, nil
}
