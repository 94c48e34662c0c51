package audit

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/security/auth"
)

func TestDenialsAreLimited(t *testing.T) {
	var out strings.Builder
	l := Log{Logger: slog.New(slog.NewTextHandler(&out, nil))}
	now := time.Unix(1, 0)
	for range denialsPerSecond + 7 {
		l.Write(now, auth.Client{}, auth.Action{}, auth.Decision{})
		l.Write(now, auth.Client{}, auth.Action{Quiet: true}, auth.Decision{})
		l.Write(now, auth.Client{}, auth.Action{}, auth.Decision{Allowed: true})
	}
	l.Write(now.Add(time.Second), auth.Client{}, auth.Action{}, auth.Decision{})
	if s := out.String(); strings.Count(s, "\n") != denialsPerSecond+1 || !strings.HasSuffix(s, "suppressed=7\n") {
		t.Error(s)
	}
}
