package fetchloop

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/peer"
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

// A former leader leaves no goroutine behind, and gets new fetchers when it leads again.
func TestIdleFetchersEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts atomic.Int64
		f := newFollower(t, nil, func(o *Options) {
			o.Endpoint = func(kafka.BrokerID) (peer.Endpoint, bool) { attempts.Add(1); return peer.Endpoint{}, false }
		})
		want := func(fetching bool) {
			t.Helper()
			time.Sleep(3 * idleTime)
			attempts.Store(0)
			time.Sleep(time.Second)
			f.loop.mu.Lock()
			defer f.loop.mu.Unlock()
			if n := len(f.loop.fetchers); (n > 0) != fetching || (attempts.Load() > 0) != fetching {
				t.Errorf("%d fetchers have tried to connect %d times, want fetching: %t", n, attempts.Load(), fetching)
			}
		}
		for topic := range 2 {
			if topic > 0 {
				f.apply(metadatatest.Topic(2, "t"))
			}
			f.apply(metadatatest.Partition(topic+1, 0, 1, 2))
			want(true)
			f.apply(&schema.RemoveTopicRecord{TopicID: metadatatest.Topic(topic+1, "t").(*schema.TopicRecord).TopicID})
			want(false)
		}
	})
}
