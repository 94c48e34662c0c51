package sim

import (
	"context"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/readcache"
	"github.com/highwater/highwater/internal/tiered/remote"
)

// readOptions gives a broker places for only a few chunks and responses.
func (t *remoteTier) readOptions() remote.ReadOptions {
	const place = 1 << 10
	cache := config.RemoteCache{
		MemoryBytes: place << (2 + t.rand.IntN(4)), DiskBytes: place * 4 * t.rand.Int64N(3),
		PrefetchBytes: place * t.rand.Int64N(4), Retention: t.upTo(20 * time.Second),
	}
	return remote.ReadOptions{Cache: cache, ResponseBytes: place << t.rand.IntN(4), SaveChunk: t.saver(true), SaveResponse: t.saver(false)}
}

func (t *remoteTier) awaitEnd(_ context.Context, w *replica.Wait) error {
	t.wait(w.Then)
	return nil
}

// ChunkSize divides a segment into up to three chunks, at any byte.
func (k storeClient) ChunkSize(_ context.Context, s *tiered.Segment) (int, error) {
	k.sleep(k.upTo(5 * time.Millisecond))
	return int(s.Size)/(1+int(s.ID[15])%3) + 1, nil
}

// saver returns a disk for scratch files that is sometimes full.
func (t *remoteTier) saver(loses bool) readcache.Save {
	return func(b []byte) readcache.Saved {
		t.sleep(t.upTo(5 * time.Millisecond))
		if t.oneIn(t.failOneIn) {
			return nil
		}
		return &savedBytes{slices.Clone(b), loses && t.oneIn(t.failOneIn)}
	}
}

// savedBytes implements readcache.Saved.
type savedBytes struct {
	bytes []byte
	lost  bool
}

func (s *savedBytes) Read(position int, into []byte) error {
	require(position+len(into) <= len(s.bytes), "a read of scratch bytes that are free, or were never saved")
	if s.lost {
		return errRefused
	}
	copy(into, s.bytes[position:])
	return nil
}

func (s *savedBytes) Free() {
	require(s.bytes != nil, "scratch bytes are freed twice")
	s.bytes = nil
}
