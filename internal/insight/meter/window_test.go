package meter

import (
	"fmt"
	"testing"
	"time"
)

func TestWindowForgetsOldValues(t *testing.T) {
	var w Window
	at := func(second int64) time.Time { return time.Unix(1e9+second, 0) }
	f := func(second int64, want string) {
		t.Helper()
		if got := fmt.Sprint(w.Read(at(second))); got != want {
			t.Errorf("after %d s: %s, want %s", second, got, want)
		}
	}
	f(0, "{0 NaN NaN}")
	w.Add(at(0), 70)
	w.Add(at(5), 10)
	f(10, "{2 40 70}")
	w.AddTime(at(40), at(40).Add(-40*time.Millisecond))
	f(40, "{3 40 70}")
	f(70, "{1 40 40}")
	f(90, "{0 NaN NaN}")
	w.Add(at(91), 5)
	f(1000, "{0 NaN NaN}")
}
