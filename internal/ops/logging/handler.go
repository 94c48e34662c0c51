package logging

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"strings"
	"sync"
)

// New returns a logger that writes to w and obeys the levels in loggers. It calls flush after each
// entry.
func New(w io.Writer, flush func(), loggers *Loggers) *slog.Logger {
	return slog.New(&handler{w: w, flush: flush, loggers: loggers, mu: new(sync.Mutex)})
}

// handler writes a node's log in the format of Kafka's default log4j configuration.
type handler struct {
	mu      *sync.Mutex // guards w; shared with all handlers derived from this one
	w       io.Writer
	flush   func()
	loggers *Loggers
	attrs   string
}

func (l *handler) Enabled(_ context.Context, level slog.Level) bool {
	return l.loggers.Enabled(level)
}

func (l *handler) Handle(_ context.Context, r slog.Record) error {
	pkg := packageOf(r.PC)
	if !l.loggers.Says(pkg, r.Level) {
		return nil
	}
	var b strings.Builder
	fmt.Fprintf(&b, "[%s] %s %s", r.Time.Format("2006-01-02 15:04:05,000"), r.Level, r.Message)
	b.WriteString(l.attrs)
	r.Attrs(func(a slog.Attr) bool {
		fmt.Fprintf(&b, " %s=%v", a.Key, a.Value)
		return true
	})
	b.WriteString(" (highwater." + pkg + ")\n")
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := io.WriteString(l.w, b.String())
	l.flush()
	return err
}

// packageOf returns the name of the package that wrote the log entry.
func packageOf(pc uintptr) string {
	f, _ := runtime.CallersFrames([]uintptr{pc}).Next()
	name := f.Function[strings.LastIndexByte(f.Function, '/')+1:]
	if i := strings.IndexByte(name, '.'); i > 0 {
		name = name[:i]
	}
	return name
}

func (l *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	c := *l
	for _, a := range attrs {
		c.attrs += fmt.Sprintf(" %s=%v", a.Key, a.Value)
	}
	return &c
}

func (l *handler) WithGroup(string) slog.Handler { return l }
