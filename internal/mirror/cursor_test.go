package mirror

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

var oldTopic, newTopic = kafka.TopicID{1}, kafka.TopicID{2}

// TestWhenSyncsAreDue uses the offsets that Kafka's MirrorMaker wrote with offset.lag.max=10.
func TestWhenSyncsAreDue(t *testing.T) {
	f := func(upstream []kafka.Offset, want ...[3]int64) {
		t.Helper()
		c, _ := NewCursor(NoPosition, oldTopic, 10)
		var got [][3]int64
		note := func(s Sync, due bool) {
			if due {
				got = append(got, [3]int64{s.Upstream, s.Downstream, s.Run})
			}
		}
		for down, up := range upstream {
			note(c.Copied(up, int64(down), 0))
		}
		note(c.TakeDelayedSync())
		note(c.TakeDelayedSync())
		equal(t, got, want)
	}
	var plain []kafka.Offset
	for i := range int64(30) {
		plain = append(plain, i)
	}
	f(plain, [3]int64{0, 0, 1}, [3]int64{11, 11, 12}, [3]int64{22, 22, 23}, [3]int64{29, 29, 30})
	f([]kafka.Offset{0, 1, 2, 4, 5, 6, 7, 9, 10, 11, 12, 13, 15, 16}, [3]int64{0, 0, 1}, [3]int64{4, 3, 1}, [3]int64{9, 7, 1}, [3]int64{15, 12, 1}, [3]int64{16, 13, 2})
	f(nil)
}

func TestGaps(t *testing.T) {
	saved := Position{Last: 7, Next: 10, Epoch: 1, TopicID: oldTopic, Downstream: 3, Run: 1, End: 12}
	c, gap := NewCursor(saved, oldTopic, 10)
	equal(t, gap, nil)
	equal(t, c.OutOfRange(Bounds{20, 30, 20}), &Gap{Deleted, 10, 20, 20})
	equal(t, c.OutOfRange(Bounds{20, 30, 30}), &Gap{Deleted, 10, 30, 30})
	equal(t, c.OutOfRange(Bounds{0, 4, 0}), &Gap{Truncated, 4, 10, 0})
	equal(t, c.OutOfRange(Bounds{10, 10, 10}), nil) // only markers were deleted
	equal(t, c.Fetched(50, 10), nil)                // compaction
	equal(t, c.Fetched(10, 50), nil)                // deleted after the fetch
	equal(t, c.Fetched(50, 40), &Gap{Deleted, 10, 40, 40})
	equal(t, c.Fetched(6, 0), &Gap{Truncated, 6, 10, 6})

	c, gap = NewCursor(saved, newTopic, 10)
	equal(t, gap, &Gap{Recreated, 10, 12, 0})
	c.Seek(0)
	equal(t, c.Position, Position{Last: -1, Next: 0, Epoch: -1, TopicID: newTopic, Downstream: -1, End: -1})
	equal(t, []int64{saved.NextIn(oldTopic), saved.NextIn(kafka.TopicID{}), saved.NextIn(newTopic)}, []int64{10, 10, -1})
}
