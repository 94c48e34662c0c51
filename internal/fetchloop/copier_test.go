package fetchloop

import (
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/wire"
)

// A leader without room for a session reads the partitions in the order of the request. Each
// partition should get its turn, even if the first one always fills the response.
func TestTurnsWithoutSession(t *testing.T) {
	l, topic := newLeader(t), metadatatest.TopicID(1)
	l.logs[key{topic, 0}], l.logs[key{topic, 1}] = new(log), new(log)
	f := newFollower(t, l, nil)
	now := time.Now()
	c := NewCopier(&f.loop.opts, 1)
	c.Update(now, f.follow(0), true)
	c.Update(now, f.follow(1), true)
	f.loop.Stop() // only c fetches
	var served []int32
	for range 4 {
		resp := new(wire.FetchResponse)
		for i, p := range c.Request(now).Topics[0].Partitions {
			q := resp.Add("", topic, p.Partition)
			*q = wire.FetchPartitionResponse{Partition: p.Partition, DivergingEpoch: -1, DivergingEndOffset: -1}
			if i == 0 {
				q.Records, served = batch(t, p.FetchOffset, 0, "a"), append(served, p.Partition)
			}
		}
		if err := c.Answered(now, resp, nil); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(served, []int32{0, 1, 0, 1}) {
		t.Errorf("served partitions %v", served)
	}
}
