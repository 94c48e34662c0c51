package console

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A flood of logins is slowed down. It keeps out neither other addresses nor those who are in.
func TestLoginsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := func() (*Target, error) { return &Target{protocol: "SSL", certificate: true}, nil }
		c := New(Options{Target: target, Log: slog.New(slog.DiscardHandler)})
		token := c.sessions.add(identity{name: "user", protocol: "SSL"})
		post := func(call, from string) int {
			r, w := httptest.NewRequest("POST", "http://localhost"+apiPath+call, strings.NewReader("{}")), httptest.NewRecorder()
			r.RemoteAddr, r.Header[sessionHeader] = from, []string{token}
			c.Serve(w, r, false)
			return w.Code
		}
		f := func(call, from string, want int, wait time.Duration) {
			t.Helper()
			begin := time.Now()
			if got := post(call, from); got != want || time.Since(begin) != wait {
				t.Errorf("%s from %s: status %d after %v", call, from, got, time.Since(begin))
			}
		}
		for range loginBurst {
			f("login", "192.0.2.1:1", http.StatusBadRequest, 0)
		}
		f("login", "192.0.2.1:1", http.StatusBadRequest, loginEvery)
		var flood sync.WaitGroup
		defer flood.Wait()
		for i := range 100 {
			flood.Go(func() { post("login", fmt.Sprintf("[2001:db8::%d]:1", i)) })
		}
		synctest.Wait()
		f("login", "[2001:db8::ffff]:1", http.StatusTooManyRequests, 0)
		f("ask", "192.0.2.2:1", http.StatusBadRequest, 0)
		f("login", "192.0.2.2:1", http.StatusBadRequest, (maxLogins/4+1)*loginEvery)
	})
}
