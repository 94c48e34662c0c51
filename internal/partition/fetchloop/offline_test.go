package fetchloop

import (
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestOfflineReplica verifies that a follower sends no requests to a leader if its only replica of
// that leader is offline.
func TestOfflineReplica(t *testing.T) {
	l := newLeader(t)
	f := newFollower(t, l, nil)
	one := new(log)
	l.logs[key{metadatatest.TopicID(1), 0}] = one
	one.add(batch(t, 0, 0, "a"))
	r := f.follow(0)
	f.catchUp(l, r)
	r.Fail(errors.New("the disk is gone"))
	l.change(func() { one.add(batch(t, 1, 0, "b")) })
	asked := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.asked)
	}
	wait.Until(t, "half a second without a request", func() bool {
		before := asked()
		<-time.After(500 * time.Millisecond)
		return asked() == before
	})
}

// TestLeavesAndReturns verifies that a partition removed from a fetcher and added back between two
// requests remains in the session. If a request contained it in both lists, the leader would forget
// it.
func TestLeavesAndReturns(t *testing.T) {
	l := newLeader(t)
	l.logs[key{metadatatest.TopicID(1), 0}] = new(log)
	l.logs[key{metadatatest.TopicID(1), 1}] = new(log)
	f := newFollower(t, l, nil)
	r, other := f.follow(0), f.follow(1)
	now := time.Now()
	c := NewCopier(&f.loop.opts, 1, nil, nil)
	c.Update(now, r, true)
	c.Update(now, other, true)
	first := c.Request(now)
	resp := &wire.FetchResponse{SessionID: 1}
	for _, p := range first.Topics[0].Partitions {
		*resp.Add("", metadatatest.TopicID(1), p.Partition) = wire.FetchPartitionResponse{Partition: p.Partition, DivergingEpoch: -1, DivergingEndOffset: -1}
	}
	if err := c.Answered(now, resp, nil); err != nil {
		t.Fatal(err)
	}
	c.Update(now, r, false)
	c.Update(now, r, true)
	if q := c.Request(now); len(q.Forgotten) != 0 || len(q.Topics) != 1 || len(q.Topics[0].Partitions) != 1 {
		t.Errorf("asks for %v and forgets %v", q.Topics, q.Forgotten)
	}
	c.Update(now, r, false)
	if q := c.Request(now); len(q.Forgotten) != 1 || len(q.Topics) != 0 {
		t.Errorf("asks for %v and forgets %v", q.Topics, q.Forgotten)
	}
}
