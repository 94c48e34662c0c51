package meter

import (
	"testing"
	"time"
)

func TestInterval(t *testing.T) {
	var h Histogram
	var v Interval
	f := func(d time.Duration, n int64, want float64) {
		t.Helper()
		h.Add(d, n)
		if got := v.TakeQuantile(&h, 0.99); !(got >= want*0.9 && got <= want*1.1) {
			t.Errorf("got %v ms, want %v", got, want)
		}
	}
	f(time.Second, 100, 1000)
	f(time.Millisecond, 1, 1)
	f(0, 0, 0)
}
