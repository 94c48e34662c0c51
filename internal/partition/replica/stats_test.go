package replica

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// A follower stands still and returns. Each change of the ISR counts once, although the leader
// learns it from both the response and the metadata. A failed attempt counts separately.
func TestISRChangesCountOnce(t *testing.T) {
	w := newWorld(t)
	w.set.opts.Count = true
	r := w.led(2)
	f := func(shrinks, expands, failed int64) {
		t.Helper()
		c := w.set.Stats().Total
		if got, want := [3]int64{c[ISRShrinks], c[ISRExpands], c[FailedISRUpdates]}, [3]int64{shrinks, expands, failed}; got != want {
			t.Fatalf("shrinks, expands and failures: %v, want %v", got, want)
		}
	}
	appendTo(t, r, 1, batch(t, 1, t0.UnixMilli(), -1, 0))
	later := t0.Add(time.Minute)
	r.Tick(later)
	r.Altered(later, w.alters[0], ISRResponse{Err: kerr.RequestTimedOut})
	f(0, 0, 1)
	r.Altered(later, w.alters[0], ISRResponse{ISR: []kafka.BrokerID{self}, PartitionEpoch: 1})
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.ISR = []int32{self} }))
	f(1, 0, 1)

	if _, err := w.fetch(r, 2, 1); err != nil {
		t.Fatal(err)
	}
	// This time the metadata arrives first.
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.ISR = []int32{self, 2} }))
	r.Altered(later, w.alters[1], ISRResponse{ISR: []kafka.BrokerID{self, 2}, PartitionEpoch: 2})
	f(1, 1, 1)
}

// A leader that becomes a follower stops reporting the topic's traffic, but still reports its log.
func TestStatsOfFormerLeader(t *testing.T) {
	w := newWorld(t)
	w.led(2)
	if s := w.set.Stats(); !s.Topics[0].Leads {
		t.Errorf("as the leader: %+v", s)
	}
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = 2 }))
	if s := w.set.Stats(); s.Topics[0].Leads || len(s.Partitions) != 1 || s.Partitions[0].Leads {
		t.Errorf("as a follower: %+v", s)
	}
}

func TestLagOfFollowerThatNeverFetched(t *testing.T) {
	w := newWorld(t)
	appendTo(t, w.led(2), 1, batch(t, 3, t0.UnixMilli(), -1, 0))
	if lag := w.set.Stats().FollowerLag; lag[2] != 3 {
		t.Errorf("lag: %v", lag)
	}
}
