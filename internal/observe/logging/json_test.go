package logging

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"testing"
	"time"
)

func TestJSON(t *testing.T) {
	var out strings.Builder
	f := func(want string) {
		t.Helper()
		_, got, _ := strings.Cut(out.String(), `",`) // after the time
		if got != want+"\n" || !json.Valid([]byte(out.String())) {
			t.Errorf("%swant %s", &out, want)
		}
		out.Reset()
	}
	type epoch int32
	w := AsJSON(&out, slog.LevelError)
	log := Named(NewJSON(w, func() {}, NewLoggers(slog.LevelInfo)), Node).With("epoch", epoch(3))
	log.Warn("a \"b\"\n", "ok", true, "took", time.Second, "error", errors.New("<x>"), "level", 1.5, "rate", math.Inf(1), "none", nil)
	f(`"level":"WARN","logger":"highwater.node","message":"a \"b\"\n","epoch":3,"ok":true,"took":"1s","error":"<x>","level_":1.5,"rate":"+Inf","none":"<nil>"}`)
	fmt.Fprint(w, "[2026-01-02 03:04:05,678] WARN Exiting (now) (kafka.Kafka$)\njava.lang.Error: x (y)\n")
	f(`"level":"WARN","logger":"kafka.Kafka$","message":"Exiting (now)","error":"java.lang.Error: x (y)"}`)
	fmt.Fprint(w, "one\ntwo\n")
	f(`"level":"ERROR","logger":"highwater.cli","message":"one\ntwo"}`)
}
