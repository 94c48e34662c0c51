package disk

import (
	"testing"
	"time"
)

// saturate reads pieces from a modelled volume, as many at a time as d allows. It returns the rate
// and the longest queue once d has had time to adapt.
func saturate(d *Depth, latency time.Duration, mbps int) (rate float64, queue time.Duration) {
	const adapt, measure = 500, 2000 // reads
	type read struct {
		began, ends time.Duration
		bytes       int64
	}
	var total int64
	var inFlight []read
	var now, busyUntil, since time.Duration
	for i := range adapt + measure {
		if i == adapt {
			since, queue, total = now, 0, 0
		}
		for len(inFlight) < d.Limit() {
			busyUntil = max(busyUntil, now) + time.Second*time.Duration(d.Piece())/time.Duration(mbps)/(1<<20)
			inFlight = append(inFlight, read{now, busyUntil + latency, d.Piece()})
		}
		queue, now = max(queue, busyUntil-now), inFlight[0].ends
		total += inFlight[0].bytes
		d.Observe(inFlight[0].bytes, now-inFlight[0].began, true)
		inFlight = inFlight[1:]
	}
	return float64(total) / (1 << 20) / (now - since).Seconds(), queue
}

// One volume changes its speed, as when its burst credits run out.
func TestDepthFillsTheDiskWithAShortQueue(t *testing.T) {
	const ms = time.Millisecond
	d := NewDepth(32)
	f := func(latency time.Duration, mbps int, longest time.Duration) {
		t.Helper()
		if rate, queue := saturate(&d, latency, mbps); rate < 0.8*float64(mbps) || queue > longest {
			t.Errorf("%v and %d MB/s: %.1f MB/s with a queue of %v", latency, mbps, rate, queue)
		}
	}
	f(4*ms, 125, 35*ms)
	f(ms/10, 7000, 2*ms)
	f(2*ms, 4, 50*ms)
	saturate(&d, 300*ms, 4) // behind a burst of writes
	f(2*ms, 4, 50*ms)
	f(4*ms, 1000, 10*ms)
	f(100*ms, 50, 80*ms)
	d.Observe(PieceBytes, time.Minute, true) // a stall
	f(4*ms, 125, 35*ms)
}

func TestDepthGrowsOnlyWithEvidence(t *testing.T) {
	f := func(bytes int64, heldBack bool, want int) {
		t.Helper()
		d := NewDepth(32)
		for range 1000 {
			d.Observe(bytes, time.Millisecond, heldBack)
		}
		if d.Limit() != want {
			t.Errorf("limit %d, want %d", d.Limit(), want)
		}
	}
	f(PieceBytes, false, firstDepth)
	f(4096, true, maxLookupDepth)
	f(PieceBytes, true, 32)
}
