package quota

import "testing"

func TestBucket(t *testing.T) {
	var b Bucket
	f := func(ms int64, n float64, want int64) {
		t.Helper()
		if got := b.Take(at(ms), window, 2, n).Milliseconds(); got != want {
			t.Errorf("at %d ms: debt of %d ms, want %d", ms, got, want)
		}
	}
	f(0, 22, 0)
	f(0, 100, 50_000)
	f(30_000, 0, 20_000) // a debt outlasts the window
	f(900_000, 23, 500)  // savings don't
}
