package server

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLimiterCountsSuppressedLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		l := newLimiter(slog.New(slog.NewTextHandler(&out, nil)))
		for range linesPerSecond + 3 {
			l.say(slog.LevelInfo, "flood")
		}
		<-time.After(time.Second)
		l.say(slog.LevelInfo, "later")
		if got := out.String(); strings.Count(got, "flood") != linesPerSecond || !strings.HasSuffix(got, "later suppressed=3\n") {
			t.Error(got)
		}
	})
}
