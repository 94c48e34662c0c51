package tieredloop

import (
	"context"
	"time"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/objstore/timeout"
	"github.com/highwater/highwater/internal/tiered"
)

// A call of the store may take callTime, and the time for its bytes at slowestRate. A store may
// give up earlier. Both values are guesses.
const (
	callTime    = time.Minute
	slowestRate = 64 << 10 // bytes per second
)

// timedStore keeps a call that hangs from stalling its partition for ever. The time that an
// upload waits for the limit on its rate, or for memory, doesn't count.
type timedStore struct{ store tiered.Store }

func within(ctx context.Context, bytes int) (context.Context, context.CancelFunc) {
	return timeout.Within(ctx, callTime+duration.Of(bytes/slowestRate, time.Second))
}

func (t timedStore) Copy(ctx context.Context, s *tiered.Segment, u tiered.Upload) ([]byte, error) {
	ctx, cancel := within(ctx, int(s.Size))
	defer cancel()
	return t.store.Copy(ctx, s, u)
}

func (t timedStore) Read(ctx context.Context, s *tiered.Segment, position int64, into []byte) error {
	ctx, cancel := within(ctx, len(into))
	defer cancel()
	return t.store.Read(ctx, s, position, into)
}

func (t timedStore) ChunkSize(ctx context.Context, s *tiered.Segment) (int, error) {
	ctx, cancel := within(ctx, 0)
	defer cancel()
	return tiered.ChunkSize(ctx, t.store, s)
}

func (t timedStore) Part(ctx context.Context, s *tiered.Segment, p tiered.Part) ([]byte, error) {
	ctx, cancel := within(ctx, 0)
	defer cancel()
	return t.store.Part(ctx, s, p)
}

func (t timedStore) Delete(ctx context.Context, s *tiered.Segment) error {
	ctx, cancel := within(ctx, 0)
	defer cancel()
	return t.store.Delete(ctx, s)
}

func (t timedStore) Verify(ctx context.Context, s *tiered.Segment) error {
	ctx, cancel := within(ctx, 0)
	defer cancel()
	return t.store.Verify(ctx, s)
}

func (t timedStore) HasSegments(ctx context.Context, p tiered.Partition, foreign func(kafka.UUID) bool) (bool, error) {
	ctx, cancel := within(ctx, 0)
	defer cancel()
	return tiered.HasSegments(ctx, t.store, p, foreign)
}

func (t timedStore) ReadHeartbeat(ctx context.Context, cluster string, broker kafka.BrokerID) (tiered.Heartbeat, error) {
	ctx, cancel := within(ctx, 0)
	defer cancel()
	return t.store.ReadHeartbeat(ctx, cluster, broker)
}

func (t timedStore) WriteHeartbeat(ctx context.Context, cluster string, broker kafka.BrokerID, h tiered.Heartbeat) error {
	ctx, cancel := within(ctx, 0)
	defer cancel()
	return t.store.WriteHeartbeat(ctx, cluster, broker, h)
}
