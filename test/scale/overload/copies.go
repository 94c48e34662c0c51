package overload

import (
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/rig"
)

// Reassignment copies 48 partitions without a throttle, across a link of 5 MB/s. It returns the
// slowest write with acks=all to another partition of the same brokers, and the rate of the copy.
func Reassignment(b *Bed) (slowest time.Duration, mbPerSecond float64) {
	const duration = 20 * time.Second // enough for two fetches of 1 MiB from each partition
	link := b.link()
	nodes := b.cluster([]host{{link: link}, {link: link}})
	old := b.topic("old", times(48, onFirst))
	old.fill(32, plainBatch(100_000))
	live := b.topic("live", times(1, []int32{1, 2}), "min.insync.replicas=2").follow()
	live.fill(100, plainBatch(100))
	link.Limit(2*time.Millisecond, 5)
	l := b.write(writing{topic: live, writers: 1, acks: acksAll, batch: plainBatch(100), interval: 50 * time.Millisecond})
	b.check(old.reassign(1, 2))
	b.pass(duration)
	return l.takeSlowest(), float64(b.logBytes(nodes[1], old)) / rig.MB / duration.Seconds()
}

// LongLink returns the rate at which a new replica copies one partition at a round trip of 60 ms.
// The clock starts after TCP's slow start. It runs until 400 MB are copied, or for 8 s.
func LongLink(b *Bed) (mbPerSecond float64) {
	const slowStart, duration = 2 * time.Second, 8 * time.Second
	link := b.link()
	nodes := b.cluster([]host{{link: link}, {link: link}})
	t := b.topic("far", times(1, onFirst))
	t.fill(4200, plainBatch(100_000))
	whole := b.logBytes(nodes[0], t)
	link.Limit(60*time.Millisecond, 0)
	b.check(t.reassign(1, 2))
	// The copy grows in steps, so both ends of the measurement are just after it has grown.
	nextGrowth := func() (int64, time.Time) {
		before := b.logBytes(nodes[1], t)
		for begin := time.Now(); ; b.pass(5 * time.Millisecond) {
			if size := b.logBytes(nodes[1], t); size > before || size == whole {
				return size, time.Now()
			}
			if time.Since(begin) > wait.Patience {
				b.failf("the copy stands still at %d of %d bytes", before, whole)
			}
		}
	}
	nextGrowth()
	b.pass(slowStart)
	first, begin := nextGrowth()
	if first == whole {
		b.failf("the copy was complete before the clock started")
	}
	for {
		if size, at := nextGrowth(); size == whole || at.Sub(begin) > duration {
			return float64(size-first) / rig.MB / at.Sub(begin).Seconds()
		}
	}
}
