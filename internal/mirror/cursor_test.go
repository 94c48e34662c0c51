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
		c := flowOf(t, "offset.lag.max=10").cursor(NoPosition)
		for down, up := range upstream {
			c.Copied(up, int64(down), 0, -1)
		}
		c.Save()
		c.Save()
		var got [][3]int64
		for _, s := range c.TakeFindings().Syncs {
			got = append(got, [3]int64{s.Upstream, s.Downstream, s.Run})
		}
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
	saved := Position{Last: 7, Next: 10, Epoch: -1, TopicID: oldTopic, Downstream: 3, Run: 1, End: 12}
	c := flowOf(t).cursor(saved)
	f := func(id kafka.TopicID, start, end, reset kafka.Offset, want *Gap) {
		t.Helper()
		gap, _ := c.checkSource(&Log{ID: id, Start: start, End: end}, reset)
		equal(t, gap, want)
	}
	f(oldTopic, 20, 30, 20, &Gap{Deleted, 10, 20, 20})
	f(oldTopic, 20, 30, 30, &Gap{Deleted, 10, 30, 30})
	f(oldTopic, 0, 4, 0, &Gap{Truncated, 4, 10, 0})
	f(oldTopic, 10, 10, 10, nil) // only markers were deleted
	f(newTopic, 0, 30, 30, &Gap{Recreated, 10, 12, 0})

	g := func(first, logStart kafka.Offset, want bool) {
		t.Helper()
		accept, _, _ := c.Fetched(Fetch{First: first, Last: first, LogStart: logStart, HighWatermark: 60})
		equal(t, accept, want)
	}
	g(50, 10, true) // compaction
	g(10, 50, true) // deleted after the fetch
	g(50, 40, false)
	g(6, 0, false)
	g(1<<40, 0, false) // a damaged offset

	c.seek(0, logOf(newTopic, 30))
	equal(t, c.Position, Position{Last: -1, Next: 0, Epoch: -1, TopicID: newTopic, Downstream: -1, End: -1})
	equal(t, []int64{saved.NextIn(oldTopic), saved.NextIn(kafka.TopicID{}), saved.NextIn(newTopic)}, []int64{10, 10, -1})
}
