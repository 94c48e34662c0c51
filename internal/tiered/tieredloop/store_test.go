package tieredloop

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/objstore/timeout"
	"github.com/highwater/highwater/internal/tiered"
)

// hangingStore works for a second, waits an hour for two limits at once, and then hangs.
type hangingStore struct{ tiered.Store }

func (hangingStore) Copy(ctx context.Context, _ *tiered.Segment, _ tiered.Upload) ([]byte, error) {
	<-time.After(time.Second)
	first, second := timeout.Pause(ctx), timeout.Pause(ctx)
	first()
	<-time.After(time.Hour)
	second()
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestOnlyTheTimeOfTheStoreCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, err := timedStore{hangingStore{}}.Copy(t.Context(), &tiered.Segment{}, tiered.Upload{})
		if took := time.Since(began); took != time.Hour+callTime || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after %v: %v", took, err)
		}
	})
}
