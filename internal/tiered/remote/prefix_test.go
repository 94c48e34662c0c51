package remote

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/tiered"
)

// threeSegments is a store with the offsets 0, 1 and 2 in one segment each.
type threeSegments struct {
	tiered.Store
	batches    [3]record.Batch
	middle     error  // for the segment with offset 1
	hang       func() // before that answer, or nil
	snapshot   error  // for that of the last segment
	downloaded []kafka.Offset
}

func (s *threeSegments) Verify(_ context.Context, seg *tiered.Segment) error {
	if seg.Start == 1 {
		if s.hang != nil {
			s.hang()
		}
		return s.middle
	}
	return nil
}

func (s *threeSegments) Read(_ context.Context, seg *tiered.Segment, position int64, into []byte) error {
	s.downloaded = append(s.downloaded, seg.Start)
	copy(into, s.batches[seg.Start][position:])
	return nil
}

func (s *threeSegments) Part(_ context.Context, seg *tiered.Segment, p tiered.Part) ([]byte, error) {
	switch {
	case p == tiered.EpochHistory:
		return logfile.EncodeEpochs([]logfile.EpochStart{{}}), nil
	case p != tiered.ProducerSnapshot:
		return nil, nil
	case seg.Start == 2 && s.snapshot != nil:
		return nil, s.snapshot
	}
	return logfile.EncodeSnapshot(nil), nil
}

// A follower asks again every second, and its log may have terabytes.
func TestRetriedSkipDoesNotDownloadTheLogAgain(t *testing.T) {
	store := new(threeSegments)
	l := elect(t, store)
	for i := range kafka.Offset(3) {
		b := recordtest.Batch(t, record.DefaultBatchOptions(i), 1, "x")
		b.SetPartitionLeaderEpoch(0)
		store.batches[i] = b
		l.list(tiered.Segment{ID: kafka.UUID{1, byte(i)}, Start: i, Last: i, Size: int32(len(b)), Epochs: []tiered.Epoch{{Start: i}}})
	}
	q := replica.PrefixQuery{At: replica.Position{Offset: 2}, Gone: kafka.OffsetAndEpoch{Offset: 2}}
	f := func(when string, pause time.Duration, wantErr error, want ...kafka.Offset) {
		t.Helper()
		store.downloaded, l.now = nil, l.now.Add(pause)
		if _, err := l.prefix(t.Context(), l.task.id, q, q.Gone); !errors.Is(err, wantErr) || !slices.Equal(store.downloaded, want) {
			t.Errorf("%s: it downloads the segments %v, want %v; error: %v", when, store.downloaded, want, err)
		}
	}
	failure := errors.New("slow down")
	store.snapshot = failure
	f("without the producers", 0, failure)
	store.snapshot, store.middle = nil, failure
	f("while the store fails", time.Second, failure, 0)
	f("when that lasts", time.Second, failure)
	store.middle = nil
	f("afterwards", time.Second, nil, 1)

	store.middle = tiered.ErrMissing
	f("once the answers have expired", finalAnswerLife, tiered.ErrMissing, 0)
	f("while a segment is missing", time.Hour, tiered.ErrMissing)
	store.middle = nil
	f("when it is restored", time.Second, nil, 0, 1)

	store.middle, store.hang = failure, func() { l.now = l.now.Add(finalAnswerLife) }
	f("when a call times out", time.Hour, failure, 0)
	f("right after that", time.Second, failure)
	f("when the store has hung for longer", time.Second, failure, 0)

	// The question names the leader epoch, so a new leader makes the follower ask another one.
	store.middle, store.hang = nil, func() {
		store.hang = nil
		f("while an earlier attempt is running", time.Second, nil, 1)
		store.downloaded = nil
	}
	f("the rest of that attempt", time.Hour, nil, 1)
}
