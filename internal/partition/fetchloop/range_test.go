package fetchloop

import (
	"testing"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
)

// A leader answers OFFSET_OUT_OF_RANGE, and its log grows past the follower's end before the
// follower asks for the range. The follower must keep its log and continue at its end.
func TestOutdatedOutOfRange(t *testing.T) {
	l := newLeader(t)
	f := newFollower(t, l, nil)
	one := new(log)
	l.logs[key{metadatatest.TopicID(1), 0}] = one
	one.add(batch(t, 0, 0, "a", "b"))
	r := f.follow(0)
	f.catchUp(l, r)

	l.change(func() {
		l.asked = nil
		one.fail = []int16{kerr.OffsetOutOfRange.Code}
		one.add(batch(t, 2, 0, "c"))
	})
	f.catchUp(l, r)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, req := range l.asked {
		for _, topic := range req.Topics {
			if offset := topic.Partitions[0].FetchOffset; offset < 2 {
				t.Errorf("the follower fetched offset %d again", offset)
			}
		}
	}
}

// DeleteRecords has moved the leader's log start into a batch. A new follower must store the whole
// batch, but start its log where the leader's starts.
func TestLogStartInsideBatch(t *testing.T) {
	l := newLeader(t)
	f := newFollower(t, l, nil)
	one := &log{start: 12}
	l.logs[key{metadatatest.TopicID(1), 0}] = one
	one.add(batch(t, 10, 0, "a", "b", "c", "d"))
	r := f.follow(0)
	f.catchUp(l, r)
	l.change(func() { one.add(batch(t, 14, 0, "e")) })
	f.catchUp(l, r)
	if start := r.Log().LogStartOffset(); start != 12 {
		t.Errorf("the log starts at %d, want 12", start)
	}
}
