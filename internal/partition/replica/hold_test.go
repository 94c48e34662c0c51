package replica

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/log/storage"
)

// The hold has no exit without a higher epoch, so an outage of the controller must not use up the
// request.
func TestHeldLeaderRepeatsUnansweredRequest(t *testing.T) {
	w := newWorld(t)
	w.config.Log.Tier.Mode, w.set.opts.Remote = storage.TierOn, noRemote{}
	r, now := w.led(), t0
	f := func(when string, pause time.Duration, wantRequests int) {
		t.Helper()
		now = now.Add(pause)
		r.Tick(now)
		r.Hold().Refuse("the uploads go on")
		r.PassEpoch(now, r.Hold(), 7)
		if len(w.alters) != wantRequests || w.alters[wantRequests-1].LogEpoch != 7 {
			t.Fatalf("%s: %d requests, want %d", when, len(w.alters), wantRequests)
		}
		if s := appendTo(t, r, 1, batch(t, 1, 1000, -1, 0)); s.err == nil {
			t.Fatalf("%s: it takes a write", when)
		}
	}
	f("at first", 0, 1)
	f("when the wait ends", raiseTimeout, 1)
	f("a minute later", time.Minute, 2)
	r.Altered(now, w.alters[1], ISRResponse{})
	f("after Kafka's controller has ignored it", time.Hour, 2)
	if leads, _ := r.Leads(); !leads {
		t.Error("it doesn't lead")
	}
}
