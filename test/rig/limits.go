package rig

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// MB is the unit of sizes and rates. Clouds state their volumes' limits in it.
const MB = 1 << 20

// Limits describes a device. A field that is zero sets no limit.
type Limits struct {
	Latency     time.Duration // of each operation, after its time in the queue; latencies overlap
	IOPS        float64
	MBPerSecond float64
}

// Cloud is a general-purpose volume without extra throughput.
var Cloud = Limits{Latency: 4 * time.Millisecond, IOPS: 3000, MBPerSecond: 125}

// queue serves operations in the order of their arrival. Idle time earns no burst.
type queue struct {
	mu     sync.Mutex
	limits Limits
	free   time.Time // when all operations so far have had their turn
}

func (q *queue) setLimits(l Limits) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.limits, q.free = l, time.Time{}
}

// add returns when an operation of size bytes completes.
func (q *queue) add(now time.Time, size int) time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	var seconds float64
	if q.limits.IOPS > 0 {
		seconds = 1 / q.limits.IOPS
	}
	if q.limits.MBPerSecond > 0 {
		seconds = max(seconds, float64(size)/MB/q.limits.MBPerSecond)
	}
	if q.free.Before(now) {
		q.free = now
	}
	q.free = q.free.Add(time.Duration(seconds * float64(time.Second)))
	return q.free.Add(q.limits.Latency)
}

func (q *queue) backlog(now time.Time) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	return max(q.free.Sub(now), 0)
}

// delayed is a reply or a packet that must not arrive yet.
type delayed struct {
	due   time.Time
	bytes []byte
}

// await sleeps in the kernel, because Go's timers can be a millisecond late.
func (d delayed) await() {
	for left := time.Until(d.due); left > 0; left = time.Until(d.due) {
		span := unix.NsecToTimespec(int64(left))
		unix.Nanosleep(&span, nil)
	}
}
