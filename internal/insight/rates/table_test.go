package rates

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

var (
	partition = kafka.TopicIDPartition{TopicID: kafka.TopicID{1}, Partition: 3}
	start     = time.Unix(1_800_000_007, 0)
)

type broker struct {
	Table
	Source
}

// serve takes 1000 bytes and gives out 2000 in each second, and returns the time after that.
func (b *broker) serve(now time.Time, seconds int) time.Time {
	for range seconds {
		b.Add(&b.Source, partition, now, 1000, 2000)
		now = now.Add(time.Second)
	}
	return now
}

func wantRate(t *testing.T, now time.Time, want int64, brokers ...*broker) {
	t.Helper()
	sum := Report{}
	for _, b := range brokers {
		sum.Add(Decode(b.Report(now).Encode()))
	}
	if in, out := sum[partition].PerSecond(); in != want || out != 2*want {
		t.Fatalf("after %v: %d in and %d out, want %d and twice that", now.Sub(start), in, out, want)
	}
}

func TestSteadyRateAcrossLeaders(t *testing.T) {
	var a, b broker
	a.Lead(start)
	now := a.serve(start, 30)
	for range 400 {
		wantRate(t, now, 1000, &a, &b)
		now = a.serve(now, 1)
	}
	a.Follow()
	b.Lead(now)
	for i := range 400 {
		wantRate(t, now, 1000, &a, &b)
		if i >= 30 {
			wantRate(t, now, 1000, &b) // the first leader has restarted
		}
		now = b.serve(now, 1)
	}
	if len(a.meters) != 0 {
		t.Error("an idle partition stays in the table")
	}
	wantRate(t, now.Add(Window), 0, &a, &b)
}

func TestBurst(t *testing.T) {
	var leader, follower broker
	leader.Lead(start)
	now := start.Add(99 * time.Second)
	wantRate(t, leader.serve(now, 1), 10, &leader)
	wantRate(t, follower.serve(now, 1), 100, &follower)
}

func TestClockJumps(t *testing.T) {
	for _, jump := range []time.Duration{-time.Hour, -time.Minute, time.Hour} {
		var b broker
		now := b.serve(start, 100).Add(jump)
		wantRate(t, b.serve(now, 30), 1000, &b)
	}
}

func TestAddDoesNotAllocate(t *testing.T) {
	var b broker
	now := b.serve(start, 1)
	if n := testing.AllocsPerRun(10, func() { now = b.serve(now, 60) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkAdd(b *testing.B) {
	var x broker
	b.ReportAllocs()
	for b.Loop() {
		x.Add(&x.Source, partition, start, 1000, 0)
	}
}

// A replica keeps its last meter, and a broker may have 100,000 quiet ones.
func TestQuietPartitionKeepsNoPast(t *testing.T) {
	var b broker
	now := b.serve(start, 1)
	if b.meter.Load().past != nil {
		t.Error("a single write has allocated the past slots")
	}
	now = b.serve(now, 60).Add(Window)
	wantRate(t, now, 0, &b)
	if b.meter.Load().past != nil {
		t.Error("an expired meter keeps its past slots")
	}
	wantRate(t, b.serve(now, 60), 1000, &b)
}
