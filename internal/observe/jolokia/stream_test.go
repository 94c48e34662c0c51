package jolokia

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStreamRates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Stream
		started := time.Now()
		f := func(count int64, want float64) {
			t.Helper()
			<-time.After(10 * time.Second)
			got := map[string]any{}
			s.Begin(started, func(_, attribute string, value any) { got[attribute] = value })
			s.AddMeter("k:name=A", count, "bytes", time.Second)
			if got["OneMinuteRate"] != want || got["Count"] != count {
				t.Errorf("got %v, want the rate %v", got, want)
			}
		}
		f(100, 10)
		f(600, 50)
		f(30, 1) // created again
	})
}
