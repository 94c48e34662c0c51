package api

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/quota"
	"github.com/highwater/highwater/internal/schema"
)

// Broker 2 is in sync, and broker 3 is not. The rate is one batch per second.
func TestLeaderThrottle(t *testing.T) {
	for _, inSession := range []bool{false, true} {
		w := newWorld(t)
		w.config.LeaderThrottled.Partitions = map[int32]bool{0: true}
		w.topic(1, "a", 1, 1, 2, 3)
		shrink := schema.NewPartitionChangeRecord()
		shrink.TopicID, shrink.PartitionID, shrink.ISR = topicID(1), 0, []int32{1, 2}
		w.apply(shrink)
		w.now = w.now.Add(time.Hour) // the high watermark no longer waits for broker 3
		w.fill(to{1, "a", 0, nil}, "a", "b", "c", "d")
		w.replicate("a", 0, 2, 3)
		throttle, _ := w.set.Throttles()
		throttle.SetRate(int64(len(batchOf(t, "a"))), quota.Window{Samples: 11, Sample: time.Second})

		var id, epoch int32
		f := func(follower int32, offset int64, wantWait time.Duration, want string) {
			t.Helper()
			req := fetchReq(12, from{1, "a", 0, offset, 1})
			req.ReplicaID, req.MaxWaitMillis = follower, 1500
			if inSession && follower == 3 {
				req.SessionID, req.SessionEpoch = id, epoch
				epoch++
			}
			r, p := w.begin(w.Fetch, req)
			if p != nil {
				if done, _ := p.Done(); !done {
					w.now, r.Now = p.Deadline, p.Deadline
				}
			}
			finish(r, p)
			resp, got := answer(t, r, kmsg.NewPtrFetchResponse()), ""
			if resp.SessionID != 0 {
				id = resp.SessionID
			}
			for _, topic := range resp.Topics {
				for _, value := range valuesOf(t, topic.Partitions[0].RecordBatches) {
					got += value
				}
			}
			if wait := r.Now.Sub(r.Received); got != want || wait != wantWait {
				t.Errorf("session %v: %q after %v, want %q after %v", inSession, got, wait, want, wantWait)
			}
		}
		f(3, 0, 0, "a")
		f(2, 3, 0, "d")  // counts, but doesn't wait
		f(-1, 0, 0, "a") // a consumer does neither
		f(3, 1, 1500*time.Millisecond, "")
		f(3, 1, 500*time.Millisecond, "b")
		w.config.LeaderThrottled.Partitions = nil
		w.set.Configure(w.now, w.Image(), "a")
		f(3, 2, 0, "c")
	}
}
