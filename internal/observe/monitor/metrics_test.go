package monitor

import (
	"testing"
	"time"
)

func TestSanitize(t *testing.T) {
	if got := sanitize("CN=a b,O=c@d.e_f-g*~+%é"); got != "CN%3Da%20b%2CO%3Dc%40d.e_f-g%2A%7E%2B%25%C3%A9" {
		t.Error(got)
	}
}

func TestRates(t *testing.T) {
	r := rates{started: time.Now()}
	f := func(second int, total int64, want float64) {
		t.Helper()
		if got := r.perSecond(r.started.Add(time.Duration(second)*time.Second), "a", total); got != want {
			t.Errorf("at %d s: got %v, want %v", second, got, want)
		}
	}
	f(10, 100, 10)
	f(30, 600, 20)
	f(30, 600, 20) // a second reader
	f(60, 600, 0)
	f(70, 640, 1)
	f(80, 0, 0)
}
