package fetchloop

import (
	"testing"
	"time"
)

// A fetch reports only a stored start. Requests are short while the write takes its usual time.
func TestReportsStoredStart(t *testing.T) {
	f := newFollower(t, newLeader(t), nil)
	f.holdStarts.Store(true)
	c := singleOf(t, f, 100)
	q := records(0, nil)
	q.HighWatermark, q.LogStartOffset = 1, 1
	c.answer(q)
	want := func(after time.Duration, start int64, waitMs int32) {
		t.Helper()
		c.now = c.now.Add(after)
		req, got := c.next(), int64(-1)
		if len(req.Topics) > 0 {
			got = req.Topics[0].Partitions[0].LogStartOffset
		}
		if got != start || req.MaxWaitMs != waitMs {
			t.Errorf("start %d and a wait of %d ms, want %d and %d", got, req.MaxWaitMs, start, waitMs)
		}
		c.answer()
	}
	want(0, 0, 1)
	want(20*time.Millisecond, -1, 10)
	want(800*time.Millisecond, -1, 300)
	if err := c.first.Log().Dir().Checkpoints().WriteStartOffsets(); err != nil {
		t.Fatal(err)
	}
	want(0, 1, 300)
}
