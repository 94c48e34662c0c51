package remote

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/tiered"
)

// oneSegment is a store with batches of two records each.
type oneSegment struct {
	tiered.Store
	log, index []byte
	read       int
	last       []byte // the result of bytes
}

func (s *oneSegment) Read(_ context.Context, _ *tiered.Segment, position int64, into []byte) error {
	s.read += copy(into, s.log[position:])
	return nil
}

func (s *oneSegment) bytes(ctx context.Context, seg *tiered.Segment, position int64, n int) ([]byte, error) {
	s.last = make([]byte, n)
	return s.last, s.Read(ctx, seg, position, s.last)
}

func (s *oneSegment) Part(context.Context, *tiered.Segment, tiered.Part) ([]byte, error) {
	return s.index, nil
}

func newSegment(t *testing.T, batches int64, size int) (*oneSegment, tiered.Span) {
	s := new(oneSegment)
	for i := range batches {
		b := recordtest.Batch(t, record.DefaultBatchOptions(2*i), 1, strings.Repeat("x", size), "y")
		b.SetPartitionLeaderEpoch(0)
		s.index, s.log = logfile.OffsetEntry{Relative: uint32(2*i + 1), Position: uint32(len(s.log))}.Append(s.index), append(s.log, b...)
	}
	return s, tiered.Span{End: 2 * batches, Segment: &tiered.Segment{Last: 2*batches - 1, Size: int32(len(s.log)), Epochs: []tiered.Epoch{{}}}}
}

// A reader gets the right batch or an error, whichever bit is flipped, and wherever its fetch ends.
func TestFlippedBits(t *testing.T) {
	store, p := newSegment(t, 4, 1)
	good, size := slices.Clone(store.log), int64(len(store.log)/4)
	for bit := range 8 * len(good) {
		store.log[bit/8] ^= 1 << (bit % 8)
		for n := int64(1); n <= 4; n++ {
			s := source{store: store}
			for offset := range p.End {
				b, err := s.read(t.Context(), store, p, offset, p.End, int(n*size))
				if (err == nil && (b.next <= offset || !bytes.HasPrefix(store.last[:b.size], good[offset/2*size:b.next/2*size]))) || (err != nil && int64(bit/8)/size > offset/2) {
					t.Fatalf("bit %d, %d batches from offset %d: %+v, %v", bit, n, offset, b, err)
				}
			}
		}
		copy(store.log, good)
	}
}

func TestIndex(t *testing.T) {
	store, p := newSegment(t, 300, 10_000)
	f := func(s *source, offset kafka.Offset, most int) {
		t.Helper()
		store.read = 0
		if b, err := s.read(t.Context(), store, p, offset, p.End, 15_000); err != nil || b.next != offset+2 || store.read > most {
			t.Errorf("offset %d: %v, after %d bytes", offset, err, store.read)
		}
	}
	s := &source{store: store}
	f(s, 400, scanBytes+15_000)
	f(s, 402, 15_000)
	for _, wrong := range []uint32{uint32(p.Size / 2), 100_001} {
		store.index = logfile.OffsetEntry{Relative: 1, Position: wrong}.Append(nil)
		f(&source{store: store}, 100, len(store.log))
	}
}

// The catalogue has the epochs of the log's history, which may be wrong in either direction.
func TestEpochDiffersFromCatalogue(t *testing.T) {
	for _, epoch := range []kafka.LeaderEpoch{4, kafka.NoLeaderEpoch} {
		store, p := newSegment(t, 4, 1)
		want := slices.Clone(store.log)
		record.Batch(store.log).SetPartitionLeaderEpoch(epoch)
		s := source{store: store}
		if b, err := s.read(t.Context(), store, p, 0, p.End, len(want)); err != nil || !bytes.Equal(store.last[:b.size], want) {
			t.Errorf("epoch %d: got %+v, %v", epoch, b, err)
		}
	}
}

func TestSearchPassesHugeRecord(t *testing.T) {
	recordtest.SmallMemory(t)
	store := &oneSegment{log: recordtest.Packing{Magic: 2, Codec: codec.Zstd}.Bomb(t, 1000)}
	p := tiered.Span{End: 3, Segment: &tiered.Segment{Last: 2, Size: int32(len(store.log)), Epochs: []tiered.Epoch{{}}}}
	recordtest.Bounded(t, "the search", func() {
		if found, err := (&source{store: store}).findRecord(t.Context(), p, 1002, false); found.Offset != 2 || err != nil {
			t.Errorf("found offset %d, %v", found.Offset, err)
		}
	})
}
