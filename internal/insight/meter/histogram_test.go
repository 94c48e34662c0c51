package meter

import (
	"fmt"
	"math"
	"testing"
	"time"
)

func TestPrecision(t *testing.T) {
	for d := time.Microsecond; d < time.Hour; d += time.Microsecond + (d / 20).Truncate(time.Microsecond) {
		var h Histogram
		h.Add(d, 1)
		if got := h.Read(time.Unix(0, 0)).Quantile(0.5); math.Abs(got/1000/d.Seconds()-1) > 0.0626 {
			t.Errorf("%v is reported as %v ms", d, got)
		}
	}
}

func TestWindow(t *testing.T) {
	var h Histogram
	f := func(second int64, want string) {
		t.Helper()
		s := h.Read(time.Unix(second, 0))
		if got := fmt.Sprint(s.Count, []float64{s.Quantile(0.5), s.Quantile(0.999)}); got != want {
			t.Errorf("at %d s: got %s, want %s", second, got, want)
		}
	}
	h.Add(2*time.Microsecond, 99)
	h.Add(9*time.Microsecond, 1)
	f(0, "100 [0.002 0.009]")
	f(30, "100 [0.002 0.009]")
	h.Add(5*time.Microsecond, 1)
	f(60, "101 [0.005 0.005]")
	f(120, "101 [NaN NaN]")
}

func TestMoments(t *testing.T) {
	var h Histogram
	h.Add(2*time.Microsecond, 5)
	h.Add(8*time.Microsecond, 5)
	s := h.Read(time.Unix(0, 0))
	mean, deviation := s.Moments()
	if got := fmt.Sprintf("%.4f", []float64{s.Quantile(0), s.Quantile(1), mean, deviation}); got != "[0.0020 0.0080 0.0050 0.0030]" {
		t.Error(got)
	}
}

// TestUpdates verifies that updates don't allocate, and that they accept values out of range.
func TestUpdates(t *testing.T) {
	var r Requests
	if n := testing.AllocsPerRun(100, func() {
		codes := Codes{API: r.API(0, "Produce")}
		for _, x := range []int16{math.MinInt16, -1, 0, math.MaxInt16} {
			codes.API.Answered(x, 1, 0, time.Duration(x)*time.Hour, 0, 0, 0)
			codes.Add(x)
		}
		codes.Flush()
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkAnswered(b *testing.B) {
	var r Requests
	b.ReportAllocs()
	for begin := time.Now(); b.Loop(); {
		r.API(0, "Produce").Answered(9, 1, 0, time.Since(begin), 0, 0, 0)
	}
}
