package server

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func TestVoluntaryWaits(t *testing.T) {
	at := func(ms time.Duration) time.Time { return epoch.Add(ms * time.Millisecond) }
	var ts traces
	f := func(tr trace, from, until, want time.Duration) {
		t.Helper()
		tr.since = at(from)
		ts.advance(&tr, local, at(until))
		if tr.excused != want*time.Millisecond {
			t.Errorf("%v are excused, want %d ms", tr.excused, want)
		}
	}
	poll := func(deadline time.Time) trace {
		return trace{Trace: rpc.Trace{LongPoll: true}, phase: waiting, deadline: deadline}
	}
	f(trace{phase: waiting, deadline: at(500)}, 0, 300, 0) // for replicas
	f(poll(at(1500)), 1000, 1200, 200)
	f(poll(at(2500)), 2000, 2900, 500)
	f(trace{phase: queued}, 2100, 2900, 400) // behind that one
	f(trace{phase: local}, 2100, 2900, 0)
	f(trace{phase: queued}, 3000, 3900, 0)
	f(poll(time.Time{}), 4000, 9000, 5000)
}

func TestSlowRequests(t *testing.T) {
	const short, forever, throttled = 5, 6, 7
	handlers := map[int16]rpc.Handler{
		short: func(r *rpc.Request) *rpc.Pending {
			r.Trace.WaitsFor = "replicas"
			for i := range int32(6) {
				r.Trace.Touch(rpc.Subject{Kind: "partition", Name: "a\nb", Partition: i})
			}
			return &rpc.Pending{Deadline: time.Now().Add(30 * time.Millisecond), Finish: func(*rpc.Request, bool) { <-time.After(10 * time.Millisecond) }}
		},
		forever: func(*rpc.Request) *rpc.Pending { return &rpc.Pending{} },
		throttled: func(r *rpc.Request) *rpc.Pending {
			r.Response.Throttle = 2 * time.Hour
			return nil
		},
	}
	logs := func(w *world, pattern string) {
		t.Helper()
		wait.Until(t, pattern, func() bool { return regexp.MustCompile(pattern).MatchString(w.log.String()) })
	}
	w := start(t, Config{SlowRequest: time.Nanosecond}, handlers)
	c := w.dial()
	c.send(frame(short, 0, 1, false, nil), frame(echoKey, 0, 2, false, []byte("abc")))
	logs(w, `localMs=\d\d+ waitMs=\d+ waitedFor=replicas .* touched=partition:a\?b-0,.*-3,\+2 client=c principal=User:ANONYMOUS remote=127.0.0.1:.* correlation=1 `)
	logs(w, `api=Metadata .* queueMs=\d\d+ .* waitMs=0 throttleMs=0 .* correlation=2 requestBytes=14 responseBytes=3`)
	c.send(frame(forever, 0, 3, false, nil))
	c.Close()
	logs(w, `unanswered=true .* correlation=3 `)

	w = start(t, Config{SlowRequest: time.Hour}, handlers)
	w.dial().send(frame(echoKey, 0, 1, false, nil), frame(throttled, 0, 2, false, nil))
	logs(w, `throttleMs=7200000 `)
	if strings.Contains(w.log.String(), "correlation=1") {
		t.Errorf("a quick request is in the log:\n%s", w.log)
	}
}
