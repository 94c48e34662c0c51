package logging

import (
	"log/slog"
	"strings"
	"testing"
)

// TestHandlerLevels verifies that a logger's level determines which entries a node logs,
// including those of loggers with attributes. Each line should contain the name of its component.
func TestHandlerLevels(t *testing.T) {
	var out strings.Builder
	loggers := NewLoggers(slog.LevelInfo)
	log := New(&out, func() {}, loggers)
	with := log.With("dir", "/d")
	f := func(want string, say func(string, ...any)) {
		t.Helper()
		out.Reset()
		say("hello", "n", 1)
		got := out.String()
		if _, rest, ok := strings.Cut(got, "] "); ok {
			got = rest
		}
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f("", log.Debug)
	f("INFO hello n=1 (highwater.cli)\n", log.Info)
	loggers.SetLevel("highwater.cli", "DEBUG")
	f("DEBUG hello n=1 (highwater.cli)\n", log.Debug)
	f("DEBUG hello dir=/d n=1 (highwater.cli)\n", with.Debug)
	loggers.SetLevel("highwater.cli", "ERROR")
	f("", with.Warn)
	f("ERROR hello n=1 (highwater.cli)\n", log.Error)
	loggers.SetLevel("highwater.cli", "")
	loggers.SetLevel("highwater.node", "TRACE") // a different component's logger
	f("", log.Debug)
	f("DEBUG hello dir=/d n=1 (highwater.node)\n", Named(with, Node).Debug)
}
