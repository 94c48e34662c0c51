package fetchloop

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/quota"
)

// Partition 0 is far behind. Partition 1 is in sync, and gets a record every 100 ms. Together they
// keep to the rate, and only the first one waits.
func TestThrottle(t *testing.T) {
	l, topic := newLeader(t), metadatatest.TopicID(1)
	l.logs[key{topic, 0}], l.logs[key{topic, 1}] = new(log), new(log)
	f := newFollower(t, l, nil)
	f.throttled.All = true
	behind, inSync := f.follow(0), f.follow(1)
	f.loop.Stop() // only c fetches
	now, c := time.Now(), NewCopier(&f.loop.opts, 1, nil, nil)
	c.Update(now, behind, true)
	c.Update(now, inSync, true)
	session := map[int32]kafka.Offset{}
	run := func(rate int64, rounds int) (bytes int) {
		behind.FollowerThrottle().SetRate(rate, quota.Window{Samples: 11, Sample: time.Second})
		for range rounds {
			now = now.Add(100 * time.Millisecond)
			c.RetryDelayed(now)
			req, resp := c.Request(now), &wire.FetchResponse{SessionID: 1}
			for _, p := range req.Topics[0].Partitions {
				session[p.Partition] = p.FetchOffset
			}
			for _, forgotten := range req.Forgotten {
				delete(session, forgotten.Partitions[0])
			}
			for partition, offset := range session {
				q := resp.Add("", topic, partition)
				q.Records, q.HighWatermark, q.LogStartOffset = batch(t, offset, 0, "x"), offset, 0
				if partition == 0 {
					q.Records, q.HighWatermark = batch(t, offset, 0, strings.Repeat("x", 2000)), 1e6
				}
				bytes += len(q.Records)
			}
			if err := c.Answered(now, resp, nil); err != nil {
				t.Fatal(err)
			}
		}
		return bytes
	}
	if rate := run(2000, 600) / 60; rate < 1950 || rate > 2050 {
		t.Errorf("%d bytes per second", rate)
	}
	run(1, 20)
	stuck := behind.Log().EndOffset()
	run(1, 20)
	if behind.Log().EndOffset() != stuck || inSync.Log().EndOffset() != 640 {
		t.Errorf("the logs end at %d and %d, want %d and 640", behind.Log().EndOffset(), inSync.Log().EndOffset(), stuck)
	}
	run(math.MaxInt64, 20)
	if behind.Log().EndOffset() < stuck+10 {
		t.Error("the partition is still held back without a rate")
	}
}
