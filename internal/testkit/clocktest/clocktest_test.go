package clocktest

import (
	"testing"
	"time"
)

func TestAt(t *testing.T) {
	wall := time.Unix(1_700_000_000, 123)
	before := At(wall, time.Minute)
	after := Step(before.Add(time.Second), -time.Hour)
	if got := after.Sub(before); got != time.Second {
		t.Errorf("%v have passed on the monotonic clock, want 1s", got)
	}
	if got, want := after.Sub(wall), time.Second-time.Hour; got != want {
		t.Errorf("%v have passed on the wall clock, want %v", got, want)
	}
}
