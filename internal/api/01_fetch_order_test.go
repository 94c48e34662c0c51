package api

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/partition/wire"
)

// Partition 3 is in sync, and always has new records. The others catch up. A response has room for
// 100 bytes.
func TestInSyncFirst(t *testing.T) {
	f := func(follower bool, inSyncBytes, laggingBytes int, want ...int32) {
		t.Helper()
		s := newSessions(1)
		req := fetchOf(0, 0, "a-0", "a-1", "a-2", "a-3")
		var served []int32
		for len(served) < len(want) {
			c, resp, left := s.Begin(epoch0, 12, req, follower), new(wire.FetchResponse), 100
			var seen []*SessionPartition
			c.Each(func(p *SessionPartition) {
				seen = append(seen, p)
				q, size := resp.Add(p.Topic, p.TopicID, p.Partition), laggingBytes
				q.HighWatermark = 1000
				if p.Partition == 3 {
					q.HighWatermark, size = 0, inSyncBytes
				}
				if c.InSession() && size <= left {
					q.Records, left, served = make([]byte, size), left-size, append(served, p.Partition)
				}
			})
			c.Filter(seen, resp, 100)
			c.Finish(epoch0, resp)
			c.Put()
			req = fetchOf(resp.SessionID, req.SessionEpoch+1)
		}
		if !slices.Equal(served, want) {
			t.Errorf("served %v, want %v", served, want)
		}
	}
	f(true, 10, 90, 3, 0, 3, 1, 3, 2)
	f(true, 100, 100, 3, 0, 3, 1, 3, 2) // a full load starves nobody
	f(true, 10, 100, 3, 0, 3, 1, 3, 2)  // nor do batches that need a whole response
	f(false, 100, 100, 0, 1, 2, 3)
}

// A request of the follower's previous fetcher arrives late, with an earlier offset.
func TestLateFetchIsCorrected(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", manyPartitions, 1, 2)
	s := openLargeSession(w, asFollower)
	w.fill(to{1, "a", 0, nil}, "x")
	s.end(s.begin(from{1, "a", 0, 1, 0}))
	s.idle(4 * followerRound)
	w.replicate("a", 0, 2, 0)
	s.idle(120 * followerRound)
	rep, _ := w.set.Lookup("a", 0)
	rep.Tick(w.now)
	if len(w.alters) > 0 {
		t.Error("the follower leaves the ISR")
	}
}
