package audit

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/security/auth"
)

func TestNamesAreQuotedOnce(t *testing.T) {
	var text, json strings.Builder
	levels := logging.NewLoggers(slog.LevelInfo)
	for _, logger := range []*slog.Logger{logging.New(&text, func() {}, levels), logging.NewJSON(&json, func() {}, levels)} {
		l := Log{Logger: logger}
		l.Write(time.Unix(1, 0), auth.Client{Principal: "User:b\"ob\n"}, auth.Action{Name: strings.Repeat("é", 501)}, auth.Decision{})
	}
	f := func(got string, want ...string) {
		t.Helper()
		for _, part := range want {
			if !strings.Contains(got, part) {
				t.Errorf("%s lacks %s", got, part)
			}
		}
	}
	name := `"` + strings.Repeat("é", 500) + `"`
	f(text.String(), ` principal="User:b\"ob\n" `, " resource="+name+" ")
	f(json.String(), `,"principal":"User:b\"ob\n",`, `,"resource":`+name+",")
}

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
