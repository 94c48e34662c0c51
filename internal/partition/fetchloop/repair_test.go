package fetchloop

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/wire"
)

// A repair needs the connection for itself. If a second fetch replaced each answered one, a
// follower that is out of range would never get there.
func TestRepairWithTwoFetchesInFlight(t *testing.T) {
	l, topic := newLeader(t), metadatatest.TopicID(1)
	l.logs[key{topic, 0}], l.logs[key{topic, 1}] = new(log), new(log)
	f := newFollower(t, l, nil)
	a, b := f.follow(0), f.follow(1)
	f.loop.Stop() // only c fetches
	var later jobs
	now, c := time.Now(), NewCopier(&f.loop.opts, 1, nil, later.add)
	ask := func(req kmsg.Request) (kmsg.Response, error) { // the leader's logs start and end at 7
		resp := new(kmsg.ListOffsetsResponse)
		for _, q := range req.(*kmsg.ListOffsetsRequest).Topics {
			resp.Topics = append(resp.Topics, kmsg.ListOffsetsResponseTopic{Topic: q.Topic,
				Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Partition: q.Partitions[0].Partition, Offset: 7}}})
		}
		return resp, nil
	}
	answer := func(partition int32, code int16) {
		resp := &wire.FetchResponse{SessionID: 1}
		*resp.Add("", topic, partition) = wire.FetchPartitionResponse{Partition: partition, ErrorCode: code, DivergingEpoch: -1, DivergingEndOffset: -1}
		if err := c.Answered(now, resp, ask); err != nil {
			t.Fatal(err)
		}
		later.run(now)
		c.RetryDelayed(now)
	}
	c.Update(now, a, true)
	c.Request(now)
	answer(0, 0)
	c.Request(now)
	c.Update(now, b, true)
	for i := range int32(4) {
		for c.Due() {
			c.Request(now)
		}
		answer(i%2, kerr.OffsetOutOfRange.Code)
	}
	if x, y := a.Log().EndOffset(), b.Log().EndOffset(); x != 7 || y != 7 {
		t.Errorf("the logs end at %d and %d, want 7", x, y)
	}
}
