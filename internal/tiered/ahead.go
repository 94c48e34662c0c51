package tiered

// A leader can lack records that remote storage has: its disk was emptied, or its topic was
// restored without a whole copy. Its next write would give their offsets to other records, and
// close the way back. So it takes none until somebody has decided; see replica/hold.go.

import (
	"context"

	"github.com/highwater/highwater/internal/kafka"
)

// EndAhead returns the end of the uploads that go on after a leader's log, or 0 if there are none,
// and their highest leader epoch. A segment doesn't count if it has a Fork, or if the log has a
// newer record. Either shows that the partition has already gone on without it.
//
// Until the leader has written, segments of its own epoch and of later ones count too. Restored
// metadata repeats epochs, so they may be another history's, and would pass for the leader's own.
func (l *Listing) EndAhead(log History, leader kafka.LeaderEpoch) (end kafka.Offset, epoch kafka.LeaderEpoch) {
	if l.end <= log.End {
		return 0, 0
	}
	newest, hasRecord := log.At(log.End - 1)
	if hasRecord && newest >= leader {
		return 0, 0
	}
	for _, s := range l.Segments {
		undecided := s.State == CopyFinished && !s.Doomed && s.Fork.State == NotForked
		if undecided && s.Last >= log.End && newest <= s.LastEpoch() {
			end, epoch = max(end, s.Last+1), max(epoch, s.LastEpoch())
		}
	}
	return end, epoch
}

// ListedStore is a Store that can look for segments without the catalogue. A Store that wraps
// another must pass it on.
type ListedStore interface {
	// HasSegments reports whether the store has a complete upload of a partition, under its name.
	// It passes over the segments whose IDs are foreign.
	HasSegments(ctx context.Context, p Partition, foreign func(kafka.UUID) bool) (bool, error)
}

// HasSegments is ListedStore.HasSegments for any store.
func HasSegments(ctx context.Context, store Store, p Partition, foreign func(kafka.UUID) bool) (bool, error) {
	if listed, ok := store.(ListedStore); ok {
		return listed.HasSegments(ctx, p, foreign)
	}
	return false, nil
}
