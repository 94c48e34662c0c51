package standbyagent

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/standby"
)

func TestRewriteRetriesUntilLateFailure(t *testing.T) {
	var w rewrite
	now := time.Unix(1, 0)
	f := func(after time.Duration, problem string, want bool) {
		t.Helper()
		now = now.Add(after)
		w.noteAttempt(now, problem)
		if w.retrying() != want {
			t.Errorf("%+v: retrying is %t", w, !want)
		}
	}
	f(0, "full", true)
	f(standby.CutLimit-time.Second, "full", true)
	f(time.Second, "still full", false)
	f(time.Second, "", false)
	f(time.Hour, "full", true)
	w.failures = maxFailedRewrites
	f(time.Second, "full", false)
}
