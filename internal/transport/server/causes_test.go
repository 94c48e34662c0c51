package server

import (
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestCausesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		var l causeLog
		say := func(key int16) {
			l.say(slog.New(slog.NewTextHandler(&out, nil)), netip.AddrPort{}, key, errors.New("why"))
		}
		for _, key := range []int16{0, 0, 0, 1} {
			say(key)
		}
		<-time.After(causePause)
		say(0)
		if got := out.String(); strings.Count(got, "error=why") != 3 || !strings.HasSuffix(got, "suppressed=2\n") {
			t.Error(got)
		}
	})
}
