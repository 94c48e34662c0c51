package fetchloop

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// All fetchers share the limit of eight truncations. Each one that ends lets one more start.
func TestTruncationsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, total = 8, 20
		l := New(Options{})
		defer l.Stop()
		finish := make(chan struct{})
		defer close(finish)

		var fetchers []*fetcher
		for leader := range kafka.BrokerID(2) {
			fetchers = append(fetchers, newFetcher(l, fetcherID{leader: leader}))
		}
		var running atomic.Int64
		reported := 0
		for i := range total {
			fetchers[i%len(fetchers)].background(func() {
				running.Add(1)
				<-finish
				running.Add(-1)
			}, func(time.Time) { reported++ })
		}

		for ended := 0; ended <= total; ended++ {
			synctest.Wait()
			for _, f := range fetchers {
				f.takeChanges(time.Now())
			}
			if got, want := int(running.Load()), min(limit, total-ended); got != want || reported != ended {
				t.Fatalf("after %d truncations, %d are running and %d were reported, want %d and %d", ended, got, reported, want, ended)
			}
			if ended < total {
				finish <- struct{}{}
			}
		}
	})
}
